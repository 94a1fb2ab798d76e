package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// credential holds the data that a session got from its token, its key or an authenticator's response. Sessions that logged
// in otherwise have no credential.
type credential struct {
	claimValues       auth.ClaimIndex // the claims, and the template values derived from them
	origin            auth.Origin
	expiresAt         int64 // when the session's token expires, on the worker's clock; 0 means never
	renewBucketFullAt int64 // the time at which the rate limit on token renewals allows a full burst again
}

// credentialOf returns a copy of a session's credential.
func (w *Worker) credentialOf(slot uint32) (c credential) {
	if int(slot) < len(w.reloadRecheck.credentials) {
		c = w.reloadRecheck.credentials[slot]
	}
	return c
}

func (w *Worker) originOf(slot uint32) auth.Origin { return w.credentialOf(slot).origin }

func (w *Worker) claimsOf(slot uint32) auth.Claims { return w.credentialOf(slot).claimValues.Claims }

// setCredential stores the credential of a login or a renewal that was verified in this step.
func (w *Worker) setCredential(slot uint32, p *auth.Principal) {
	if p.Origin == (auth.Origin{}) {
		return
	}
	for int(slot) >= len(w.reloadRecheck.credentials) {
		w.reloadRecheck.credentials = append(w.reloadRecheck.credentials, credential{})
	}
	c := &w.reloadRecheck.credentials[slot]
	c.origin = p.Origin
	if c.claimValues.Claims != p.Claims {
		c.claimValues = auth.ClaimIndex{Claims: p.Claims}
	}
	if p.ValidFor > 0 {
		c.expiresAt = w.now + int64(p.ValidFor)
		w.timers.removeObsolete(w.isTimerObsolete)
		w.timers.add(timer{dueAt: c.expiresAt, kind: tokenExpiryTimer, slot: slot, key: uint64(w.sessions.receivers[slot].conn)})
	}
}

func (w *Worker) dropCredential(slot uint32) {
	if int(slot) < len(w.reloadRecheck.credentials) {
		w.reloadRecheck.credentials[slot] = credential{}
	}
}

// isTimerObsolete reports whether a timer of a login or a token is no longer needed.
func (w *Worker) isTimerObsolete(t timer) bool {
	return w.isHelloTimerObsolete(t) || t.kind == tokenExpiryTimer && w.credentialOf(t.slot).expiresAt != t.dueAt
}

// tokenExpiresInMillis returns the milliseconds after which a session's token expires, at least 1, or 0 if it has no token.
func (w *Worker) tokenExpiresInMillis(slot uint32) uint64 {
	endsAt := w.credentialOf(slot).expiresAt
	if endsAt == 0 {
		return 0
	}
	return uint64(max((endsAt-w.now)/int64(time.Millisecond), 1))
}

const tokenExpiredText = "the token has expired: join again with a new one"

// onTokenExpiry ends a session unless it has renewed its token.
func (w *Worker) onTokenExpiry(t timer) {
	if !w.isTimerObsolete(t) {
		w.onKill(&Input{Session: w.sessions.sessions[t.slot].id, Err: wamp.CloseKilled, Text: tokenExpiredText})
	}
}
