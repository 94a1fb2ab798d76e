package auth

import "crypto/sha256"

// reservedCredentials holds the names and tickets of configured users, whichever listeners they may use. A name identifies a
// user in the whole realm, so no token or authenticator may use it on any listener. The tickets must never reach an
// authenticator.
type reservedCredentials struct {
	authIDs      map[string]bool
	ticketHashes map[[sha256.Size]byte]bool // hashed, so that the time of a lookup reveals nothing about a ticket
	inherited    *reservedCredentials       // those of the inherited users, or nil
}

func newReservedCredentials(base *reservedCredentials) *reservedCredentials {
	return &reservedCredentials{authIDs: map[string]bool{}, ticketHashes: map[[sha256.Size]byte]bool{}, inherited: base}
}

func (v *reservedCredentials) addUser(u *User) {
	v.authIDs[u.AuthID] = true
	if u.Ticket != "" {
		v.ticketHashes[sha256.Sum256([]byte(u.Ticket))] = true
	}
}

// hasAuthID reports whether a configured user has the authid. It takes the same number of lookups for every name.
func (v *reservedCredentials) hasAuthID(authID string) (found bool) {
	for ; v != nil; v = v.inherited {
		found = v.authIDs[authID] || found
	}
	return found
}

// hasTicket reports whether a configured user has the ticket.
func (v *reservedCredentials) hasTicket(ticket string) (found bool) {
	digest := sha256.Sum256([]byte(ticket))
	for ; v != nil; v = v.inherited {
		found = v.ticketHashes[digest] || found
	}
	return found
}
