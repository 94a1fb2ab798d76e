package wire

import (
	"encoding/binary"
	"math"

	"kleeblatt/internal/wamp"
)

// Member is an element of the kind Presence: one session's membership of a topic. It is not an
// Element, which is copied for every entry of the tables and should stay small.
type Member struct {
	Realm, Topic string
	Session      uint64
	AuthID       string
	State        string // the member's presence state, as a dict in MessagePack
	// ClientTokenHash is the hash of the x_member token, which identifies a client across sessions,
	// or "". JoinCount counts how often that client has joined.
	ClientTokenHash string
	JoinCount       uint64
	// ElementRevision orders the successive elements of one session. StateSequenceNumber sorts the
	// presence states of one user by when they were set.
	ElementRevision, StateSequenceNumber uint64
	// HasLeft is set if the member has left explicitly. Such an element is removed as soon as it
	// has been added, unless IsLeaveMarker is true.
	HasLeft bool
}

// IsLeaveMarker reports whether m is a leave marker: a record that a client has left, which ends
// all memberships with the same ClientTokenHash and a lower JoinCount. A marker stays in its node's
// set for a while. Release 0.3 treats it as an outdated leave, and ignores it.
func (m *Member) IsLeaveMarker() bool { return m.HasLeft && m.ElementRevision == 0 }

// IsMember reports whether an encoded element has the kind Presence.
func IsMember(element string) bool {
	return len(element) > 1 && element[0] == elementFormatVersion && ElementKind(element[1]) == Presence
}

// Encode returns the encoded element.
func (m *Member) Encode() string {
	b := make([]byte, 0, 64+len(m.Realm)+len(m.Topic)+len(m.AuthID)+len(m.State))
	b = append(b, elementFormatVersion, byte(Presence))
	for _, text := range [...]string{m.Realm, m.Topic, m.AuthID, m.State, m.ClientTokenHash} {
		b = appendElementText(b, text)
	}
	for _, n := range [...]uint64{m.Session, m.JoinCount, m.ElementRevision, m.StateSequenceNumber} {
		b = binary.AppendUvarint(b, n)
	}

	if m.HasLeft {
		return string(append(b, 1))
	}
	return string(append(b, 0))
}

// ParseMember decodes exactly what Encode writes. The strings of the result alias the element.
func ParseMember(element string) (m Member, err error) {
	if !IsMember(element) {
		return m, ErrElement
	}

	r := elementReader{unread: element[2:]}
	m.Realm = r.readText()
	m.Topic = r.readText()
	m.AuthID = r.readText()
	m.State = r.readText()
	m.ClientTokenHash = r.readText()
	m.Session = r.readUvarint(wamp.MaxID)
	m.JoinCount = r.readUvarint(math.MaxUint64)
	m.ElementRevision = r.readUvarint(math.MaxUint64)
	m.StateSequenceNumber = r.readUvarint(math.MaxUint64)
	left := r.readByte()
	m.HasLeft = left == 1

	if r.hasFailed || r.unread != "" || left > 1 || m.Session == 0 || m.State == "" {
		return m, ErrElement
	}
	return m, nil
}
