package session

import (
	"time"

	"kleeblatt/internal/auth"
)

// Credential holds the data that a session got from its token, its key or an authenticator's
// response. Sessions that logged in otherwise have no credential.
type Credential struct {
	ClaimValues       auth.ClaimIndex // the claims, and the template values derived from them
	Origin            auth.Origin
	ExpiresAt         int64 // when the session's token expires, on the worker's clock; 0 means never
	renewBucketFullAt int64 // the time at which the rate limit on token renewals allows a full burst again
}

// CredentialTable holds the credentials of a worker's sessions.
type CredentialTable struct {
	core     *Core
	sessions *Table
	bySlot   []Credential // grows only for sessions that have a credential
}

// Get returns a copy of a session's credential.
func (t *CredentialTable) Get(slot uint32) (c Credential) {
	if int(slot) < len(t.bySlot) {
		c = t.bySlot[slot]
	}
	return c
}

func (t *CredentialTable) OriginOf(slot uint32) auth.Origin { return t.Get(slot).Origin }

func (t *CredentialTable) ClaimsOf(slot uint32) auth.Claims { return t.Get(slot).ClaimValues.Claims }

// Set stores the credential of a login or a renewal that was verified in this step.
func (t *CredentialTable) Set(now int64, slot uint32, p *auth.Principal) {
	if p.Origin == (auth.Origin{}) {
		return
	}
	for int(slot) >= len(t.bySlot) {
		t.bySlot = append(t.bySlot, Credential{})
	}

	c := &t.bySlot[slot]
	c.Origin = p.Origin
	if c.ClaimValues.Claims != p.Claims {
		c.ClaimValues = auth.ClaimIndex{Claims: p.Claims}
	}
	if p.ValidFor > 0 {
		c.ExpiresAt = now + int64(p.ValidFor)
		t.setExpiryTimer(slot, c.ExpiresAt)
	}
}

func (t *CredentialTable) Drop(slot uint32) {
	if int(slot) < len(t.bySlot) {
		t.bySlot[slot] = Credential{}
	}
}

// TokenExpiresInMillis returns the milliseconds after which a session's token expires, at least 1,
// or 0 if it has no token.
func (t *CredentialTable) TokenExpiresInMillis(now int64, slot uint32) uint64 {
	endsAt := t.Get(slot).ExpiresAt
	if endsAt == 0 {
		return 0
	}
	return uint64(max((endsAt-now)/int64(time.Millisecond), 1))
}

// SubjectOf returns the session's authid, realm and claims, which fill the placeholders in the URI
// templates of rules.
func (t *CredentialTable) SubjectOf(slot uint32) auth.Subject {
	s := &t.sessions.BySlot[slot]
	subject := auth.Subject{AuthID: s.AuthID, Realm: s.Realm.Name}
	if int(slot) < len(t.bySlot) {
		subject.Values = &t.bySlot[slot].ClaimValues
	}
	return subject
}

const (
	// tokenRenewalsPerSecond is how many token renewals a session may make per second, and
	// tokenRenewalBurst how many it may make at once. They are limited because each renewal
	// verifies a signature on the event loop.
	tokenRenewalsPerSecond = 10
	tokenRenewalBurst      = 20
)

// TryConsumeRenewalQuota reports whether the session's rate limit allows another token renewal, and
// counts the renewal if so.
func (t *CredentialTable) TryConsumeRenewalQuota(now int64, slot uint32) bool {
	const cost = int64(time.Second) / tokenRenewalsPerSecond
	c := &t.bySlot[slot]
	newFullAt := max(c.renewBucketFullAt, now) + cost
	if newFullAt-now > tokenRenewalBurst*cost {
		return false
	}
	c.renewBucketFullAt = newFullAt
	return true
}

func (t *CredentialTable) setExpiryTimer(slot uint32, at int64) {
	c := t.core
	c.Timers.RemoveObsolete(c.IsTimerObsolete)
	c.Timers.Add(Timer{DueAt: at, Kind: TokenExpiryTimer, Slot: slot, Key: uint64(c.Sessions.Receivers[slot].Conn)})
}

// IsTimerObsolete reports whether a timer of a login or a token is no longer needed.
func (c *Core) IsTimerObsolete(t Timer) bool {
	return c.isHelloTimerObsolete(t) ||
		(t.Kind == TokenExpiryTimer && c.Credentials.Get(t.Slot).ExpiresAt != t.DueAt)
}

const TokenExpiredText = "the token has expired: join again with a new one"
