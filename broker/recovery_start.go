package broker

import (
	"cmp"
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// maxKeptCompletionsPerStep is how many pending kept subscriptions one step completes, which takes
// a few milliseconds.
const maxKeptCompletionsPerStep = 1024

// keptStarts holds the kept subscriptions that have not started yet. Each waits for the
// confirmations of the sources, and then until its session may get the position that precedes
// SUBSCRIBED.
type keptStarts struct {
	broker               *Broker
	awaitingConfirmation []keptStart            // oldest first
	awaitingPosition     map[uint64][]keptStart // by session id
	sessionOrder         []uint64               // the keys of awaitingPosition, oldest first
	// earlyCheckedCount is how many of awaitingConfirmation no longer wait for an early start.
	earlyCheckedCount int
	// firstTickets holds, by subscription id, the first confirmation that was requested since the
	// worker began to keep it.
	firstTickets map[uint64]wire.ConfirmationSerial
}

// keptStart stands either for a single SUBSCRIBE, or for all subscriptions that a resume call has
// added.
type keptStart struct {
	session.WaitingRequest
	subscriptionID     uint64
	barrierMillis      uint32
	addedByResume      []eventstore.ResumingSubscription // nil for a SUBSCRIBE
	confirmationTicket wire.ConfirmationSerial
	deadline           int64
	early              earlyState
	movingSession      *resumableSession // set if the SUBSCRIBE is part of a planned move
}

func (s *keptStart) subscriptionIDs(yield func(uint64) bool) {
	if s.addedByResume == nil {
		yield(s.subscriptionID)
	}
	for _, h := range s.addedByResume {
		if !yield(h.ID) {
			return
		}
	}
}

// add begins the wait of s. If the sources have already confirmed its subscriptions to this worker,
// it needs no round trip, and starts with the events that are in transit.
func (k *keptStarts) add(s keptStart) {
	k.awaitEarlyStart(&s)
	if !k.reuseConfirmation(&s) {
		k.requestConfirmation(s)
		return
	}

	k.broker.core.Stats.LocalStarts++
	k.onConfirmed(&s)
	k.broker.core.ScheduleStoreTick(k.broker.core.Now)
}

func (k *keptStarts) reuseConfirmation(s *keptStart) bool {
	r := k.readerOf(s)
	if r == nil || s.NeedsOwnConfirmation {
		return false
	}

	for id := range s.subscriptionIDs {
		ticket, ok := k.firstTickets[id]
		if !ok {
			return false
		}
		s.confirmationTicket = max(s.confirmationTicket, ticket)
	}
	return r.IsLive(s.confirmationTicket)
}

func (k *keptStarts) requestConfirmation(s keptStart) {
	b := k.broker
	s.deadline = b.core.Now + eventstore.SubscriptionStartTimeout
	s.confirmationTicket = b.eventRecovery.store.RequestConfirmations(b.core.Now, s.deadline)

	if k.firstTickets == nil {
		k.firstTickets = map[uint64]wire.ConfirmationSerial{}
	}
	for id := range s.subscriptionIDs {
		if _, ok := k.firstTickets[id]; !ok {
			k.firstTickets[id] = s.confirmationTicket
		}
	}

	k.awaitingConfirmation = append(k.awaitingConfirmation, s)
	if len(k.awaitingConfirmation) == 1 {
		b.core.Timers.Add(session.Timer{DueAt: max(b.core.Now, 1), Kind: session.StoreTimer})
	}
}

// eachSubscribeOf calls f with each waiting SUBSCRIBE of a session.
func (k *keptStarts) eachSubscribeOf(sessionID uint64, f func(*keptStart)) {
	for _, starts := range [...][]keptStart{k.awaitingPosition[sessionID], k.awaitingConfirmation} {
		for i := range starts {
			if s := &starts[i]; s.addedByResume == nil && s.SessionID == sessionID {
				f(s)
			}
		}
	}
}

func (k *keptStarts) stepLimit() int {
	return cmp.Or(k.broker.core.Config.StepLimit, maxKeptCompletionsPerStep)
}

// advance starts the subscriptions that need not wait any longer.
func (k *keptStarts) advance() {
	if len(k.awaitingConfirmation) > 0 {
		k.takeConfirmed()
		k.startOverdueEarly()
	}
	if len(k.sessionOrder) > 0 {
		k.serveSessions()
	}
}

// takeConfirmed passes on the subscriptions that all awaited sources have confirmed, or that have
// timed out.
func (k *keptStarts) takeConfirmed() {
	b := k.broker
	starts := k.awaitingConfirmation
	store := b.eventRecovery.store
	positions := store.NewPositionBudget()

	n := 0
	for ; n < min(len(starts), k.stepLimit()) && !store.HasUsedUp(positions); n++ {
		s := &starts[n]
		sameTicket := n > 0 && s.confirmationTicket == starts[n-1].confirmationTicket &&
			b.core.Now < starts[n-1].deadline
		if !sameTicket && b.core.Now < s.deadline && !store.AwaitedSourcesConfirmed(s.confirmationTicket) {
			break
		}

		if b.core.Now >= s.deadline {
			b.core.Stats.ConfirmationTimeouts++
		}
		k.onConfirmed(s)
	}

	clear(starts[:n])
	k.awaitingConfirmation = starts[n:]
	k.earlyCheckedCount = max(k.earlyCheckedCount-n, 0)
	switch {
	case n == len(starts):
		k.awaitingConfirmation = nil
	case n == k.stepLimit() || store.HasUsedUp(positions):
		b.core.ScheduleStoreTick(b.core.Now)
	default:
		b.core.ScheduleStoreTick(starts[n].deadline)
	}
}

func (k *keptStarts) onConfirmed(s *keptStart) {
	if s.addedByResume != nil {
		k.startAddedByResume(s)
		return
	}

	if k.awaitingPosition == nil {
		k.awaitingPosition = map[uint64][]keptStart{}
	}
	earlier := k.awaitingPosition[s.SessionID]
	if earlier == nil {
		k.sessionOrder = append(k.sessionOrder, s.SessionID)
	}
	k.awaitingPosition[s.SessionID] = append(earlier, *s)
}

// readerOf returns nil if the session has ended or gets no positions.
func (k *keptStarts) readerOf(s *keptStart) *eventstore.SessionReader {
	if !k.broker.core.IsSessionOpen(&s.WaitingRequest) {
		return nil
	}
	return k.broker.storeReaderOf(s.Slot)
}

// serveSessions starts the confirmed subscriptions of the sessions that may get a position.
func (k *keptStarts) serveSessions() {
	b := k.broker
	budget := k.stepLimit()
	positions := b.eventRecovery.store.NewPositionBudget()
	k.sessionOrder = slices.DeleteFunc(k.sessionOrder, func(id uint64) (isDone bool) {
		if budget == 0 {
			return false
		}

		starts := k.awaitingPosition[id]
		r := k.readerOf(&starts[0])
		if r != nil && b.core.Now < r.NextSubscriptionAt() {
			b.core.ScheduleStoreTick(r.NextSubscriptionAt())
			return false
		}

		n := min(len(starts), budget)
		budget -= n
		k.start(r, starts[:n])
		if b.eventRecovery.store.HasUsedUp(positions) {
			budget = 0
		}

		if n < len(starts) {
			k.awaitingPosition[id] = starts[n:]
			return false
		}
		delete(k.awaitingPosition, id)
		return true
	})

	if budget == 0 {
		b.core.ScheduleStoreTick(b.core.Now)
	}
}

// start responds to SUBSCRIBEs of one session, after a position that covers all of them. r may be
// nil.
func (k *keptStarts) start(r *eventstore.SessionReader, starts []keptStart) {
	b := k.broker
	for i := range starts {
		s := &starts[i]
		t := b.subscriptionsByID.get(s.subscriptionID)
		b.host.RefuseRevokedSubscribe(&s.WaitingRequest, t.match, t.topic, s.barrierMillis)
		if r != nil && b.core.IsSessionOpen(&s.WaitingRequest) {
			id := s.subscriptionID
			wasOrdinary := b.subscribers.Has(id, Slot(s.Slot)) && !r.HasSubscription(id)
			k.addToReader(r, s, id, t.eventStoreKey(), wasOrdinary)
		}
	}

	if r != nil {
		r.AnnounceNewSubscriptions()
	}

	for i := range starts {
		s := &starts[i]
		k.endEarlyState(s)
		if b.core.IsSessionOpen(&s.WaitingRequest) {
			b.core.RemovePendingRequest(s.Slot, route.OpSubscribe, s.barrierMillis)
			if s.early.hasResponded && b.isKept(s.Slot, s.subscriptionID) {
				b.respondToSubscribe(s.Slot, s.subscriptionID, subscribeResponse{requestID: s.RequestID})
			} else {
				b.addSubscriber(&s.WaitingRequest, s.subscriptionID)
			}
		}

		b.eventRecovery.keptSubscriptions.removeKeepRef(s.subscriptionID)
		if b.subscribers.Count(s.subscriptionID) == 0 {
			b.releaseSubscription(s.subscriptionID)
		}
	}

	// This comes last, because it may give the session its reader.
	for i := range starts {
		if s := &starts[i]; s.movingSession != nil {
			b.leaveOverlapWait(s.Slot, s.movingSession, s.confirmationTicket)
		}
	}
}

// addToReader starts a kept subscription, which the next position announces.
func (k *keptStarts) addToReader(r *eventstore.SessionReader, s *keptStart, id, key uint64, wasOrdinary bool) {
	b := k.broker
	if wasOrdinary {
		k.inheritFloors(r, id)
	}

	r.AddSubscription(b.core.Now, id, key, s.confirmationTicket)
	if wasOrdinary {
		r.InheritStart(id)
	}
	if s.WantsRetained || s.WantsCorrections || b.retainedValues.followersBySlot[s.Slot][id] != nil {
		r.RecordPastRead(b.core.Now, id)
	}
}

// inheritFloors lets a reader recognize the retries of the events that a subscription got before it
// became kept.
func (k *keptStarts) inheritFloors(r *eventstore.SessionReader, id uint64) {
	x := &k.broker.eventRecovery
	r.InheritFloors(k.broker.core.Now, id, func(sequence uint64) uint64 {
		return x.awaitedRetries.awaitedAfter(x.store, r.SessionSlot, id, sequence)
	})
}

func (k *keptStarts) startAddedByResume(s *keptStart) {
	b := k.broker
	r := k.readerOf(s)
	if r == nil {
		return
	}

	x := b.resumableSessionOf(s.Slot)
	for _, h := range s.addedByResume {
		if b.isKept(s.Slot, h.ID) {
			k.addToReader(r, s, h.ID, h.Key, x.wasOrdinary[h.ID])
		}
	}

	x.wasOrdinary = nil
	x.isAddingSubscriptions = false
	b.core.WakeInbox(s.Slot)
	r.FinishAddingSubscriptions()
	b.sendDeferredRetained(s.Slot)
	r.AnnounceNewSubscriptions()
}
