package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// credential holds the data that a session got from its token, its key or an authenticator's
// response. Sessions that logged in otherwise have no credential.
type credential struct {
	claimValues       auth.ClaimIndex // the claims, and the template values derived from them
	origin            auth.Origin
	expiresAt         int64 // when the session's token expires, on the worker's clock; 0 means never
	renewBucketFullAt int64 // the time at which the rate limit on token renewals allows a full burst again
}

// credentialTable holds the credentials of a worker's sessions.
type credentialTable struct {
	worker   *Worker
	sessions *sessionTable
	bySlot   []credential // grows only for sessions that have a credential
}

// get returns a copy of a session's credential.
func (t *credentialTable) get(slot uint32) (c credential) {
	if int(slot) < len(t.bySlot) {
		c = t.bySlot[slot]
	}
	return c
}

func (t *credentialTable) originOf(slot uint32) auth.Origin { return t.get(slot).origin }

func (t *credentialTable) claimsOf(slot uint32) auth.Claims { return t.get(slot).claimValues.Claims }

// set stores the credential of a login or a renewal that was verified in this step.
func (t *credentialTable) set(now int64, slot uint32, p *auth.Principal) {
	if p.Origin == (auth.Origin{}) {
		return
	}
	for int(slot) >= len(t.bySlot) {
		t.bySlot = append(t.bySlot, credential{})
	}

	c := &t.bySlot[slot]
	c.origin = p.Origin
	if c.claimValues.Claims != p.Claims {
		c.claimValues = auth.ClaimIndex{Claims: p.Claims}
	}
	if p.ValidFor > 0 {
		c.expiresAt = now + int64(p.ValidFor)
		t.setExpiryTimer(slot, c.expiresAt)
	}
}

func (t *credentialTable) drop(slot uint32) {
	if int(slot) < len(t.bySlot) {
		t.bySlot[slot] = credential{}
	}
}

// tokenExpiresInMillis returns the milliseconds after which a session's token expires, at least 1,
// or 0 if it has no token.
func (t *credentialTable) tokenExpiresInMillis(now int64, slot uint32) uint64 {
	endsAt := t.get(slot).expiresAt
	if endsAt == 0 {
		return 0
	}
	return uint64(max((endsAt-now)/int64(time.Millisecond), 1))
}

// subjectOf returns the session's authid, realm and claims, which fill the placeholders in the URI
// templates of rules.
func (t *credentialTable) subjectOf(slot uint32) auth.Subject {
	s := &t.sessions.sessions[slot]
	subject := auth.Subject{AuthID: s.authID, Realm: s.realm.Name}
	if int(slot) < len(t.bySlot) {
		subject.Values = &t.bySlot[slot].claimValues
	}
	return subject
}

// tryConsumeRenewalQuota reports whether the session's rate limit allows another token renewal, and
// counts the renewal if so.
func (t *credentialTable) tryConsumeRenewalQuota(now int64, slot uint32) bool {
	const cost = int64(time.Second) / tokenRenewalsPerSecond
	c := &t.bySlot[slot]
	newFullAt := max(c.renewBucketFullAt, now) + cost
	if newFullAt-now > tokenRenewalBurst*cost {
		return false
	}
	c.renewBucketFullAt = newFullAt
	return true
}

func (t *credentialTable) setExpiryTimer(slot uint32, at int64) {
	w := t.worker
	w.timers.removeObsolete(w.isTimerObsolete)
	w.timers.add(timer{dueAt: at, kind: tokenExpiryTimer, slot: slot, key: uint64(w.sessions.receivers[slot].conn)})
}

// isTimerObsolete reports whether a timer of a login or a token is no longer needed.
func (w *Worker) isTimerObsolete(t timer) bool {
	return w.isHelloTimerObsolete(t) ||
		(t.kind == tokenExpiryTimer && w.authorization.credentials.get(t.slot).expiresAt != t.dueAt)
}

const tokenExpiredText = "the token has expired: join again with a new one"

// onTokenExpiry ends a session unless it has renewed its token.
func (w *Worker) onTokenExpiry(t timer) {
	if !w.isTimerObsolete(t) {
		w.onKill(&Input{Session: w.sessions.sessions[t.slot].id, Err: wamp.CloseKilled, Text: tokenExpiredText})
	}
}
