package capacity

import (
	"encoding/binary"
	"fmt"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	realm           = "realm1"
	sessionsPerRoom = 10
	// presenceStateMsgpack is {"name": "Ann"} in MessagePack.
	presenceStateMsgpack = "\x81\xa4name\xa3Ann"
)

// imitatedSessions describes the imitated sessions of one generated peer, which are numbered from
// oldestSession to nextSession-1. Each session is authenticated, has a kept subscription to a topic
// of its own, and is a presence member of a chat room together with sessions of other peers.
type imitatedSessions struct {
	peerIndex, peerCount       int
	oldestSession, nextSession int
}

func inboxTopic(user int) string { return fmt.Sprintf("app.inbox.user-%011d", user) }

// routingElements returns the four routing table entries of a session: its entry in the session
// directory, the subscription to its inbox topic, an entry that declares this subscription kept,
// and its presence in a chat room.
func (s *imitatedSessions) routingElements(session int) [4]string {
	user := session*s.peerCount + s.peerIndex
	// a unique session ID with as many digits as a random one
	id := (uint64(user)+1)*0x9e3779b97f4a7c15%(wamp.MaxID/2) + wamp.MaxID/2
	principal := auth.Principal{
		AuthID:       fmt.Sprintf("user-%011d", user),
		AuthRole:     "member",
		AuthMethod:   "ticket",
		AuthProvider: "jwt",
	}
	client := make([]byte, wire.OwnerTokenHashBytes)
	binary.BigEndian.PutUint64(client, id)
	member := wire.Member{
		Realm: realm, Topic: fmt.Sprintf("app.room.%08d", user/sessionsPerRoom), Session: id, AuthID: principal.AuthID,
		State:           presenceStateMsgpack,
		ClientTokenHash: string(client), JoinCount: 1, ElementRevision: uint64(session) + 1,
		StateSequenceNumber: 1 << 40,
	}
	inbox := inboxTopic(user)
	return [4]string{
		string(wire.AppendSession(nil, realm, id, &principal)),
		string(wire.AppendInterest(nil, realm, wamp.Exact, inbox)),
		string(wire.AppendElementKey(nil, wire.KeptSubscription, realm, wamp.Exact, inbox)),
		member.Encode(),
	}
}

// addSession adds an imitated session, and calls the change callback to add each of its routing
// table entries.
func (s *imitatedSessions) addSession(change func(element string, add bool)) {
	for _, element := range s.routingElements(s.nextSession) {
		change(element, true)
	}
	s.nextSession++
}

// removeOldestSession ends the oldest imitated session, and calls the change callback to remove
// each of its routing table entries.
func (s *imitatedSessions) removeOldestSession(change func(element string, add bool)) {
	for _, element := range s.routingElements(s.oldestSession) {
		change(element, false)
	}
	s.oldestSession++
}
