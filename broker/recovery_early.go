package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/session"
)

// A session's requests do not wait for a far or frozen peer, but its kept subscriptions do. The
// events that such a request causes would precede the subscription. With x_early, the subscription
// therefore gets events while it waits, and the client gets a first SUBSCRIBED with its id. That
// response waits for the near peers like an ordinary one, and so do the session's requests. The
// second SUBSCRIBED marks the start of the guarantee.
//
// While all peers are near and respond promptly, the router sends only the final response.

// earlyStarts is the part of a resumableSession that concerns x_early.
type earlyStarts struct {
	// awaitedCount is the number of keptStarts that have x_early and get no events yet.
	awaitedCount int
	// heldAndPendingCount is the number of subscriptions that the session holds although their
	// SUBSCRIBE is pending. They count only once towards its limit.
	heldAndPendingCount int
}

// earlyState is the part of a keptStart that concerns x_early.
type earlyState struct {
	session      *earlyStarts // nil without x_early
	isAwaited    bool         // it counts in earlyStarts.awaitedCount
	hasResponded bool         // the first SUBSCRIBED has been sent, so it counts in heldAndPendingCount
}

// awaitEarlyStart makes the session's requests wait until s gets events, if s has x_early.
func (k *keptStarts) awaitEarlyStart(s *keptStart) {
	if !s.StartsEarly || k.readerOf(s) == nil {
		return
	}

	s.early = earlyState{session: &k.broker.resumableSessionOf(s.Slot).early, isAwaited: true}
	s.early.session.awaitedCount++
	k.broker.core.ScheduleStoreTick(k.broker.core.Now)
}

// releaseRequests ends the wait of awaitEarlyStart.
func (k *keptStarts) releaseRequests(s *keptStart) {
	if !s.early.isAwaited {
		return
	}

	s.early.isAwaited = false
	s.early.session.awaitedCount--
	if k.broker.core.IsSessionOpen(&s.WaitingRequest) {
		k.broker.core.WakeInbox(s.Slot)
	}
}

// endEarlyState is called before the final response to s.
func (k *keptStarts) endEarlyState(s *keptStart) {
	k.releaseRequests(s)
	if s.early.hasResponded {
		s.early.session.heldAndPendingCount--
	}
}

// startOverdueEarly delivers the events of the subscriptions with x_early whose confirmation is
// late, or is known to take long.
func (k *keptStarts) startOverdueEarly() {
	b := k.broker
	expectsPromptResponse := b.core.Near.Peers.AwaitsAll()

	for budget := k.stepLimit(); k.earlyCheckedCount < len(k.awaitingConfirmation); k.earlyCheckedCount++ {
		s := &k.awaitingConfirmation[k.earlyCheckedCount]
		if !s.early.isAwaited {
			continue
		}

		overdueAt := s.deadline - eventstore.SubscriptionStartTimeout + session.PromptResponseTime
		if expectsPromptResponse && b.core.Now < overdueAt {
			b.core.ScheduleStoreTick(overdueAt)
			return
		}
		if budget == 0 {
			b.core.ScheduleStoreTick(b.core.Now)
			return
		}

		budget--
		k.startEarly(s)
		k.releaseRequests(s)
	}
}

func (k *keptStarts) startEarly(s *keptStart) {
	b := k.broker
	r := k.readerOf(s)
	if r == nil || !r.MayAddEarlySubscription(b.core.Now) {
		return
	}

	id := s.subscriptionID
	t := b.subscriptionsByID.get(id)
	b.host.RefuseRevokedSubscribe(&s.WaitingRequest, t.match, t.topic, s.barrierMillis)
	if !b.core.IsSessionOpen(&s.WaitingRequest) {
		return
	}

	wasOrdinary := b.subscribers.Has(id, Slot(s.Slot)) && !r.HasSubscription(id)
	if wasOrdinary {
		k.inheritFloors(r, id)
	}
	r.AddEarlySubscription(b.core.Now, id, t.eventStoreKey())
	if wasOrdinary {
		r.InheritStart(id)
	}

	first := s.WaitingRequest
	first.IsEarlyResponse = true
	first.AwaitsNearPeers = s.EarlyAwaitsNearPeers
	b.addSubscriber(&first, id)

	s.early.hasResponded = true
	s.early.session.heldAndPendingCount++
}
