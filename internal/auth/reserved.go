package auth

import "crypto/sha256"

// reservedCredentials holds the names and tickets of configured users, whichever listeners they may
// use. A name identifies a user in the whole realm, so no token or authenticator may use it on any
// listener. The tickets must never reach an authenticator.
type reservedCredentials struct {
	authIDs      map[string]bool
	ticketHashes map[[sha256.Size]byte]bool // hashed, so that the time of a lookup reveals nothing about a ticket
	inherited    *reservedCredentials       // those of the inherited users, or nil
}

func newReservedCredentials(base *reservedCredentials) *reservedCredentials {
	return &reservedCredentials{authIDs: map[string]bool{}, ticketHashes: map[[sha256.Size]byte]bool{}, inherited: base}
}

func (c *reservedCredentials) addUser(u *User) {
	c.authIDs[u.AuthID] = true
	if u.Ticket == "" {
		return
	}
	for _, ticket := range currentAndOld(u.Ticket, u.OldTicket) {
		c.ticketHashes[sha256.Sum256([]byte(ticket))] = true
	}
}

// hasAuthID reports whether a configured user has the authid. It takes the same number of lookups
// for every name.
func (c *reservedCredentials) hasAuthID(authID string) (found bool) {
	for ; c != nil; c = c.inherited {
		found = c.authIDs[authID] || found
	}
	return found
}

// hasTicket reports whether a configured user has the ticket.
func (c *reservedCredentials) hasTicket(ticket string) (found bool) {
	digest := sha256.Sum256([]byte(ticket))
	for ; c != nil; c = c.inherited {
		found = c.ticketHashes[digest] || found
	}
	return found
}
