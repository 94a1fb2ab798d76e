package broker

import (
	"crypto/sha512"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// bindMemberToUser makes the token of x_member useless to other users. The bridge needs that
// because its token is part of every event id. The hash function differs from that of
// readMemberOption, so no unbound token gives the same result.
func bindMemberToUser(x *wire.Member, s *session.Session) {
	if x.ClientTokenHash != "" {
		digest := sha512.Sum512([]byte(x.ClientTokenHash + s.IdentityScope(false)))
		x.ClientTokenHash = string(digest[:wire.OwnerTokenHashBytes])
	}
}
