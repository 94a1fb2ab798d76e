package auth

import (
	"crypto/sha256"
	"encoding/binary"
)

// SecretID tells the passwords and tickets of a configured user apart, so that a session can record
// which one it has used. It never leaves the node. 0 means none.
type SecretID uint32

func secretIDOf(key []byte) SecretID {
	digest := sha256.Sum256(key)
	return SecretID(max(binary.BigEndian.Uint32(digest[:]), 1))
}

// IsOldSecret reports whether a secret with which a configured user has logged in is no longer that
// user's first one. It is then the user's second secret, or has been removed.
func (r *Realm) IsOldSecret(authID, method string, id SecretID) bool {
	if id == 0 {
		return false
	}

	u := r.configuredUser(authID, method)
	switch {
	case u == nil:
		return false
	case method == MethodTicket:
		return id != secretIDOf([]byte(u.Ticket))
	case method == MethodCRA:
		return id != secretIDOf(u.CRA.Key)
	}
	return id != secretIDOf(u.Scram.StoredKey)
}

// currentAndOld returns the two secrets against which a login is verified. A user with only one has
// it verified twice, so that the time of a refusal reveals neither a rotation nor a decoy.
func currentAndOld[T comparable](current, old T) [2]T {
	var none T
	if old == none {
		old = current
	}
	return [2]T{current, old}
}
