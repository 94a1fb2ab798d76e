package worker

import (
	"crypto/sha512"

	"kleeblatt/internal/router/wire"
)

// bridgeSessions marks, by slot, the sessions that the HTTP bridge has opened. Any client can claim that in its HELLO, so the mark
// must grant no rights. The list is empty while the bridge is not used.
type bridgeSessions []bool

func (b *bridgeSessions) has(slot uint32) bool { return int(slot) < len(*b) && (*b)[slot] }

func (b *bridgeSessions) set(slot uint32, isBridge bool) {
	if isBridge == b.has(slot) {
		return
	}
	for int(slot) >= len(*b) {
		*b = append(*b, false)
	}
	(*b)[slot] = isBridge
}

// bindMemberToUser makes the token of x_member useless to other users. The bridge needs that because its token is part of every event id.
// The hash function differs from that of readMemberOption, so no unbound token gives the same result.
func bindMemberToUser(x *wire.Member, s *session) {
	if x.ClientTokenHash != "" {
		digest := sha512.Sum512([]byte(x.ClientTokenHash + s.identityScope(false)))
		x.ClientTokenHash = string(digest[:wire.OwnerTokenHashBytes])
	}
}
