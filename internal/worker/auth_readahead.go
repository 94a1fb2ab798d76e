package worker

import (
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// While a session waits for its authorizer, the worker reads ahead into its inbox for three
// purposes: to request the decisions about further SUBSCRIBEs early (auth_early.go), to let pings
// and renewals overtake a slow decision, and to notice at once that a callee has disconnected.

const (
	// authorizerStallTime is how long a request may wait before pings overtake it. Clients also use
	// a ping to wait for their earlier messages, so it must not pass sooner.
	authorizerStallTime = int64(2 * time.Second)
	// pongDelay lets the worker read what follows a ping first. If the client has closed its
	// socket, the response makes it reset the connection, which destroys the unread messages. So no
	// ping passes while reading has stopped at a limit.
	pongDelay = int64(50 * time.Millisecond)
)

const closedSessionText = "it has made no decision for 30 s, and the client has disconnected"

// authorizerWait is the part of an inbox that concerns the authorizer. It outlasts a suspension.
type authorizerWait struct {
	awaitsAuthorizer bool
	waiting          queuedMessage // the request that waits, without its bytes
	waitingSince     int64
	// letsRenewalsPass is set if the timer has found a session with a token waiting. Many short
	// waits must not let it expire either.
	letsRenewalsPass bool
	requestsEarly    bool // decisions may be requested early during the current wait
	lastCallFailed   bool
	hasStallTimer    bool
	hasPongTimer     bool
}

// onWait records that the suspension x waits for an authorizer, on behalf of a request whose turn
// came at the given time.
func (ib *inboxes) onWait(slot uint32, x *suspendedSession, request queuedMessage, since int64) {
	b := ib.bySlot[slot]
	if !b.hasStallTimer {
		b.hasStallTimer = true
		ib.setTimer(session.AuthorizerStallTimer, slot, since+authorizerStallTime)
	}

	b.awaitsAuthorizer = true
	b.waiting = request
	b.waitingSince = since

	// A callee may depend on the order of its calls, or limit their concurrency. In a Crossbar
	// realm it also gets the options.
	b.requestsEarly = request.kind == queuedSubscribe && x.httpCallToken != 0 &&
		!ib.session(slot).Realm.LikeCrossbar && !b.lastCallFailed
	ib.updateReading(slot)
}

// onDecision records the outcome of a call for which a session has waited.
func (ib *inboxes) onDecision(slot uint32, d *authorizerResult) {
	b := ib.bySlot[slot]
	b.lastCallFailed = d.hasFailed
	if !d.hasFailed {
		b.givesUpAt = ib.worker.core.Now + closedSessionTimeout
	}
}

// hasGivenUp reports whether a session's requests fail without a call of the authorizer.
func (ib *inboxes) hasGivenUp(slot uint32) bool {
	b := ib.bySlot[slot]
	return b.postponedClose != nil && ib.worker.core.Now >= b.givesUpAt
}

// wantsMoreForAuthorizer requests early decisions, and reports whether reading ahead is of use.
func (ib *inboxes) wantsMoreForAuthorizer(b *inbox) bool {
	if !b.awaitsAuthorizer {
		return false
	}

	isCallee := ib.session(b.slot).RegistrationCount > 0
	return (b.requestsEarly && ib.early.request(b)) || b.letsRenewalsPass || ib.isStalled(b) || isCallee
}

func (ib *inboxes) isStalled(b *inbox) bool {
	return ib.worker.core.Now-b.waitingSince >= authorizerStallTime
}

// onStallTimer runs at least every authorizerStallTime, until it finds that the session no longer
// waits.
func (ib *inboxes) onStallTimer(slot uint32) {
	w := ib.worker
	w.applyReload(slot)
	b := ib.bySlot[slot]
	switch {
	case b == nil:
		return
	case !ib.session(slot).IsQueuing():
		ib.drop(slot)
		return
	case ib.isStalled(b):
		ib.setTimer(session.AuthorizerStallTimer, slot, w.core.Now+authorizerStallTime)
	default:
		ib.setTimer(session.AuthorizerStallTimer, slot, b.waitingSince+authorizerStallTime)
	}

	b.letsRenewalsPass = ib.session(slot).AuthSource == route.AuthToken
	ib.schedulePongs(b)
	ib.overtake(b, false)
	ib.updateReading(slot)
}

func (ib *inboxes) schedulePongs(b *inbox) {
	if b.awaitsAuthorizer && ib.isStalled(b) && !b.hasPongTimer {
		b.hasPongTimer = true
		ib.setTimer(session.PongTimer, b.slot, ib.worker.core.Now+pongDelay)
	}
}

func (ib *inboxes) onPongTimer(slot uint32) {
	ib.worker.applyReload(slot)
	if b := ib.bySlot[slot]; b != nil {
		b.hasPongTimer = false
		isPingIDTaken := ib.worker.broker.HasSubscription(session.PingSubscriptionID)
		isHeartbeatIDTaken := ib.worker.broker.HasSubscription(session.HeartbeatSubscriptionID)
		ib.overtake(b, ib.isStalled(b) && ib.hasCapacity(b) && !isPingIDTaken && !isHeartbeatIDTaken)
	}
}

// overtake handles the queued pings and renewals that need not wait any longer. Renewals keep their
// order among themselves.
func (ib *inboxes) overtake(b *inbox, pingsPass bool) {
	if !b.awaitsAuthorizer {
		return
	}

	renewalsPass := b.letsRenewalsPass && b.waiting.kind != queuedRenewal
	for _, m := range b.messages {
		isPassingPing := m.kind == queuedPing && pingsPass
		isPassingRenewal := m.kind == queuedRenewal && renewalsPass && m.renewal == nil
		if isPassingPing || isPassingRenewal {
			ib.handleOutOfTurn(b, m)
			if ib.bySlot[b.slot] != b {
				return
			}
		}
		renewalsPass = renewalsPass && m.kind != queuedRenewal
	}

	if !ib.session(b.slot).Realm.Strict {
		b.passableCount = 0
		b.messages = slices.DeleteFunc(b.messages, func(m *queuedMessage) bool {
			if m.kind == queuedHandled {
				ib.charge(b, -queuedMessageOverhead)
			}
			return m.kind == queuedHandled
		})
	}
}

// tryPostponeRenewal returns a renewal to its place in the inbox if it is ahead of its turn, and
// reports whether it did.
func (ib *inboxes) tryPostponeRenewal(r *tokenRenewal) bool {
	if ib.overtaking != nil {
		ib.overtaking.kind = queuedRenewal
		ib.overtaking.renewal = r
	}
	return ib.overtaking != nil
}

// onRenewal handles a session's new token. The decisions that were requested before it must not
// outlast it.
func (ib *inboxes) onRenewal(slot uint32) {
	if ib.overtaking != nil {
		ib.worker.callouts.suspendedBySlot[slot].wasRenewed = true
		ib.early.discard(ib.bySlot[slot])
	}
}

// discardEarlyDecisions drops the early decisions about the selected users.
func (ib *inboxes) discardEarlyDecisions(selects func(session.User) bool) {
	ib.forEach(func(slot uint32) {
		if s := ib.session(slot); s.State == session.StateOpen && selects(s.User()) {
			ib.early.discard(ib.bySlot[slot])
		}
	})
}
