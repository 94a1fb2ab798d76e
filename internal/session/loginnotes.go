package session

import (
	"strings"
	"unique"

	"kleeblatt/internal/auth"
)

// maxAgentBytes is the length to which the agent of a HELLO is truncated.
const maxAgentBytes = 64

// LoginNotes holds, by slot, the facts about each login that only operators see. A list is empty
// until a session needs it.
type LoginNotes struct {
	agents  []unique.Handle[string] // the sessions of one program share their agent's memory
	secrets []auth.SecretID
}

// Begin replaces the notes of a slot by the agent of its HELLO, which may be empty.
func (n *LoginNotes) Begin(slot uint32, agent []byte) {
	var handle unique.Handle[string]
	if len(agent) > maxAgentBytes {
		handle = unique.Make(strings.ToValidUTF8(string(agent[:maxAgentBytes]), "") + "…")
	} else if len(agent) > 0 {
		handle = unique.Make(string(agent))
	}

	setAtSlot(&n.agents, slot, handle)
	setAtSlot(&n.secrets, slot, 0)
}

// SetSecret records the password or ticket with which a configured user has logged in.
func (n *LoginNotes) SetSecret(slot uint32, id auth.SecretID) { setAtSlot(&n.secrets, slot, id) }

// Agent returns the name that the client has given its program, or "".
func (n *LoginNotes) Agent(slot uint32) string {
	if int(slot) >= len(n.agents) || n.agents[slot] == (unique.Handle[string]{}) {
		return ""
	}
	return n.agents[slot].Value()
}

// UsesOldSecret reports whether an open session has logged in with a password or ticket that is no
// longer the first one of its user.
func (t *Table) UsesOldSecret(slot uint32, listener string) bool {
	if int(slot) >= len(t.Notes.secrets) {
		return false
	}

	s := &t.BySlot[slot]
	method := t.Receivers[slot].AuthMethod.String()
	return s.Realm.CurrentAuth().On(listener).IsOldSecret(s.AuthID, method, t.Notes.secrets[slot])
}

// setAtSlot sets an element of a list whose missing elements count as zero.
func setAtSlot[T comparable](list *[]T, slot uint32, value T) {
	var zero T
	if int(slot) >= len(*list) && value == zero {
		return
	}

	for int(slot) >= len(*list) {
		*list = append(*list, zero)
	}
	(*list)[slot] = value
}
