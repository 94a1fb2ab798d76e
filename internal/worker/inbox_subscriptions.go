package worker

import (
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// A PUBLISH or CALL waits in its session's inbox until the earlier subscriptions are in effect, so
// that the session gets the events that the request causes. So do the meta procedures for
// subscriptions, and an UNSUBSCRIBE that may concern one of them.
//
// The waits do not add up, for two reasons. The worker keeps reading the connection, and all
// waiting for subscriptions since a request's arrival counts towards its limit. And a SUBSCRIBE
// passes the waiting requests if that cannot change their result, so many pairs of SUBSCRIBE and
// CALL share a round trip.

// passingPeriod is how long SUBSCRIBEs may pass a waiting request. Each one prolongs its wait.
const passingPeriod = int64(20 * time.Millisecond)

// subscriptionWait is the part of an inbox that concerns the waits for subscriptions.
type subscriptionWait struct {
	isWaiting    bool // the first message waits for subscriptions
	waitingFrom  int64
	waitedBefore int64
	timerAt      int64 // of the earliest session.SubscriptionWaitTimer that is known to be set, or 0

	// A SUBSCRIBE may pass the first passableCount messages until passingEndsAt, unless it matches
	// one of publishedTopics.
	passableCount   int
	passingEndsAt   int64
	publishedTopics map[string]bool
}

// waitedTime returns how long the inbox has waited for subscriptions in all. Suspensions and pauses
// do not count.
func (w *subscriptionWait) waitedTime(now int64) int64 {
	if w.isWaiting {
		return w.waitedBefore + now - w.waitingFrom
	}
	return w.waitedBefore
}

func (w *subscriptionWait) stopWaiting(now int64) (wasWaiting bool) {
	wasWaiting = w.isWaiting
	w.waitedBefore = w.waitedTime(now)
	w.isWaiting = false
	return wasWaiting
}

// endSubscriptionWaits keeps the present messages from waiting for subscriptions.
func (in *inbox) endSubscriptionWaits() {
	for _, m := range in.messages {
		m.waitLimit = 0
	}
}

// dependsOnSubscriptions reports whether the result of a message can depend on the subscriptions
// that its session is starting.
func (ib *inboxes) dependsOnSubscriptions(slot uint32, m *queuedMessage) bool {
	if m.kind == queuedUnsubscribe {
		return !ib.worker.broker.IsSettled(slot, m.entryID)
	}
	return m.kind == queuedCall || m.kind == queuedPublish || m.kind == queuedSubscriptionQuery
}

// hasStartingSubscriptions reports whether a session has subscriptions for which its requests wait.
func (ib *inboxes) hasStartingSubscriptions(slot uint32) bool {
	w := ib.worker
	s := ib.session(slot)
	if s.OrderFlags&session.HasSubscribedFlag == 0 {
		return false
	}

	// A drain is about to end a session that may get no more invocations.
	if (w.core.Shutdown.IsDraining && s.Role.Invocations == 0) || w.core.Near.Peers.IsStopped {
		return false
	}

	pending := w.core.Proposals.BySlot[slot]
	if w.core.Proposals.ByID[pending.LastLocalProposalID] != nil ||
		w.core.Near.Responses.HasClosedGate(w.core.Sessions.Receivers[slot].Conn) {
		return true
	}

	isStartingEarly, isResuming := w.broker.KeptStartsOf(slot)
	if isStartingEarly {
		return true
	}

	// Kept subscriptions and barriers wait for all peers. A far or frozen one must not stall the
	// session's other requests.
	awaitsAllPeers := pending.Subscriptions > 0 || isResuming
	return pending.PresenceJoins > 0 || (awaitsAllPeers && w.core.Near.Peers.AwaitsAll())
}

// beginSubscriptionWait opens the inbox for a message that finds no others waiting, if it has to
// wait itself.
func (ib *inboxes) beginSubscriptionWait(slot uint32, encoded []byte) bool {
	s := ib.session(slot)
	switch {
	case !ib.hasStartingSubscriptions(slot):
		s.OrderFlags &^= session.HasSubscribedFlag
		return false
	case !ib.dependsOnSubscriptions(slot, ib.classify(slot, encoded)):
		return false
	case !ib.bytes.Fits(s.PoolOwner(), int64(len(encoded))):
		ib.worker.core.Stats.NearWaitTimeouts++
		return false
	}

	ib.open(slot, crossing.ForSubscriptions).hasReadAhead = true
	return true
}

func (ib *inboxes) firstMustWait(b *inbox) bool {
	m := b.messages[0]
	if m.waitLimit == 0 {
		return false
	}
	if ib.awaitsRegistrations(b.slot, m, b.waitedBefore < m.waitLimit) {
		return true
	}
	if !ib.dependsOnSubscriptions(b.slot, m) {
		return false
	}

	if ib.hasStartingSubscriptions(b.slot) {
		if b.waitedBefore < m.waitLimit {
			return true
		}
		ib.worker.core.Stats.NearWaitTimeouts++
	}

	// The session's later requests do not wait for these subscriptions again.
	ib.session(b.slot).OrderFlags &^= session.HasSubscribedFlag
	return false
}

// awaitSubscriptions lets the first message wait, and sets the timer for its limit.
func (ib *inboxes) awaitSubscriptions(b *inbox, wasWaiting bool) {
	w := ib.worker
	b.reason = crossing.ForSubscriptions
	b.isWaiting = true
	b.waitingFrom = w.core.Now

	// A wait for a registration can outlast the limit.
	at := w.core.Now + b.messages[0].waitLimit - b.waitedBefore
	if at > w.core.Now && (b.timerAt == 0 || at < b.timerAt) {
		b.timerAt = at
		ib.setTimer(session.SubscriptionWaitTimer, b.slot, at)
	}
	if !wasWaiting {
		w.core.Near.Peers.RequestTableConfirmation()
	}
}

func (ib *inboxes) onSubscriptionWaitTimer(slot uint32) {
	if b := ib.bySlot[slot]; b != nil {
		b.timerAt = 0
		ib.advance(slot)
	}
}

// findPassingSubscribe returns a SUBSCRIBE that may pass the messages before it, or nil.
func (ib *inboxes) findPassingSubscribe(b *inbox) *queuedMessage {
	w := ib.worker
	if b.passableCount == 0 {
		b.passingEndsAt = w.core.Now + passingPeriod
		clear(b.publishedTopics)
	}

	// An authorizer would suspend the session, and its decision may depend on the earlier requests.
	// A reload that has yet to reach the session may add one.
	if w.core.Now >= b.passingEndsAt || ib.session(b.slot).Role.Authorizer != nil ||
		w.authorization.reloadRecheck.isRunning {
		return nil
	}

	for ; b.passableCount < len(b.messages); b.passableCount++ {
		switch m := b.messages[b.passableCount]; {
		case m.kind == queuedCall, m.kind == queuedHandled:
			continue
		case m.kind == queuedPublish:
			if b.publishedTopics == nil {
				b.publishedTopics = map[string]bool{}
			}
			b.publishedTopics[m.permission.URI] = true
		case m.mayPass && m.permission.Match == wamp.Exact && !b.publishedTopics[m.permission.URI],
			m.mayPass && len(b.publishedTopics) == 0:
			return m
		default:
			return nil
		}
	}
	return nil
}
