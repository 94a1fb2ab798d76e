package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// If none of the issuer's known keys verifies a login's token, the login waits while the node
// fetches the keys again. The first login after a key rotation therefore succeeds. A waiting login
// counts against the same limits as one that waits for an authenticator.

const (
	issuerKeyPollInterval = int64(25 * time.Millisecond)
	// the longest wait for an issuer's keys; half of the HELLO timeout also limits it
	maxIssuerKeyWait = 5 * time.Second
)

type issuerKeyWait struct {
	*auth.KeyWait
	login      pendingLogin
	suspension *suspendedSession
	deadline   int64
}

func (w *Worker) awaitIssuerKey(slot uint32, login pendingLogin, k *auth.KeyWait) {
	x := &suspendedSession{
		conn:             w.sessions.receivers[slot].conn,
		isLogin:          true,
		reloadGeneration: w.authorization.reloadRecheck.reloadGeneration,
	}
	x.chargedTo = w.sessions.sessions[slot].poolOwner()
	if !w.callouts.admit(x, k.Bytes) {
		w.abortSession(slot, wamp.ErrUnavailable, calloutsFullText)
		return
	}

	w.callouts.addSuspension(slot, x, crossing.ForLogin)
	w.callouts.chargeBytes(x, k.Bytes)

	w.logins.keyWaits[slot] = &issuerKeyWait{k, login, x, w.now + int64(min(maxIssuerKeyWait, w.limits.HelloTimeout/2))}
	w.timers.add(timer{dueAt: w.now + issuerKeyPollInterval, kind: issuerKeyPollTimer, slot: slot, key: uint64(x.conn)})
}

func (w *Worker) onIssuerKeyTimer(t timer) {
	// If the configuration was reloaded, this aborts the login, so the old configuration cannot
	// accept the token.
	w.applyReload(t.slot)
	k := w.logins.keyWaits[t.slot]
	if k == nil {
		return
	}

	o, done := k.Poll()
	if !done && w.now < k.deadline {
		t.dueAt = w.now + issuerKeyPollInterval
		w.timers.add(t)
		return
	}
	if !done {
		o = k.Failed()
	}

	delete(w.logins.keyWaits, t.slot)
	if w.callouts.endSuspension(t.slot, k.suspension) {
		w.applyAuthOutcome(t.slot, k.login, o)
		w.inboxes.advance(t.slot)
	}
}
