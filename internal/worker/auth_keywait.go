package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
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
		conn:             w.core.Sessions.Receivers[slot].Conn,
		isLogin:          true,
		reloadGeneration: w.authorization.reloadRecheck.reloadGeneration,
	}
	x.chargedTo = w.core.Sessions.BySlot[slot].PoolOwner()
	if !w.callouts.admit(x, k.Bytes) {
		w.core.AbortSession(slot, wamp.ErrUnavailable, calloutsFullText)
		return
	}

	w.callouts.addSuspension(slot, x, crossing.ForLogin)
	w.callouts.chargeBytes(x, k.Bytes)

	w.logins.keyWaits[slot] = &issuerKeyWait{
		k, login, x, w.core.Now + int64(min(maxIssuerKeyWait, w.core.Limits.HelloTimeout/2)),
	}
	w.core.Timers.Add(session.Timer{
		DueAt: w.core.Now + issuerKeyPollInterval,
		Kind:  session.IssuerKeyPollTimer,
		Slot:  slot,
		Key:   uint64(x.conn),
	})
}

func (w *Worker) onIssuerKeyTimer(t session.Timer) {
	// If the configuration was reloaded, this aborts the login, so the old configuration cannot
	// accept the token.
	w.applyReload(t.Slot)
	k := w.logins.keyWaits[t.Slot]
	if k == nil {
		return
	}

	o, done := k.Poll()
	if !done && w.core.Now < k.deadline {
		t.DueAt = w.core.Now + issuerKeyPollInterval
		w.core.Timers.Add(t)
		return
	}
	if !done {
		o = k.Failed()
	}

	delete(w.logins.keyWaits, t.Slot)
	if w.callouts.endSuspension(t.Slot, k.suspension) {
		w.applyAuthOutcome(t.Slot, k.login, o)
		w.inboxes.advance(t.Slot)
	}
}
