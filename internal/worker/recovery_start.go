package worker

import (
	"cmp"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
)

// maxKeptCompletionsPerStep is how many pending kept subscriptions one step completes, which takes
// a few milliseconds.
const maxKeptCompletionsPerStep = 1024

// keptStarts holds the kept subscriptions that have not started yet. Each waits for the
// confirmations of the sources, and then until its session may get the position that precedes
// SUBSCRIBED.
type keptStarts struct {
	worker               *Worker
	awaitingConfirmation []keptStart            // oldest first
	awaitingPosition     map[uint64][]keptStart // by session id
	sessionOrder         []uint64               // the keys of awaitingPosition, oldest first
	// earlyCheckedCount is how many of awaitingConfirmation no longer wait for an early start.
	earlyCheckedCount int
	// firstTickets holds, by subscription id, the first confirmation that was requested since the
	// worker began to keep it.
	firstTickets map[uint64]eventstore.ConfirmationSerial
}

// keptStart stands either for a single SUBSCRIBE, or for all subscriptions that a resume call has
// added.
type keptStart struct {
	waitingRequest
	subscriptionID     uint64
	barrierMillis      uint32
	addedByResume      []eventstore.ResumingSubscription // nil for a SUBSCRIBE
	confirmationTicket eventstore.ConfirmationSerial
	deadline           int64
	early              earlyState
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

	k.worker.stats.LocalStarts++
	k.onConfirmed(&s)
	k.worker.scheduleStoreTick(k.worker.now)
}

func (k *keptStarts) reuseConfirmation(s *keptStart) bool {
	r := k.readerOf(s)
	if r == nil || s.needsOwnConfirmation {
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
	w := k.worker
	s.deadline = w.now + eventstore.SubscriptionStartTimeout
	s.confirmationTicket = w.eventRecovery.store.RequestConfirmations(w.now, s.deadline)

	if k.firstTickets == nil {
		k.firstTickets = map[uint64]eventstore.ConfirmationSerial{}
	}
	for id := range s.subscriptionIDs {
		if _, ok := k.firstTickets[id]; !ok {
			k.firstTickets[id] = s.confirmationTicket
		}
	}

	k.awaitingConfirmation = append(k.awaitingConfirmation, s)
	if len(k.awaitingConfirmation) == 1 {
		w.timers.add(timer{dueAt: max(w.now, 1), kind: storeTimer})
	}
}

// eachSubscribeOf calls f with each waiting SUBSCRIBE of a session.
func (k *keptStarts) eachSubscribeOf(sessionID uint64, f func(*keptStart)) {
	for _, starts := range [...][]keptStart{k.awaitingPosition[sessionID], k.awaitingConfirmation} {
		for i := range starts {
			if s := &starts[i]; s.addedByResume == nil && s.sessionID == sessionID {
				f(s)
			}
		}
	}
}

func (k *keptStarts) stepLimit() int {
	return cmp.Or(k.worker.config.StepLimit, maxKeptCompletionsPerStep)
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
	w := k.worker
	starts := k.awaitingConfirmation
	store := w.eventRecovery.store
	positions := store.NewPositionBudget()

	n := 0
	for ; n < min(len(starts), k.stepLimit()) && !store.HasUsedUp(positions); n++ {
		s := &starts[n]
		sameTicket := n > 0 && s.confirmationTicket == starts[n-1].confirmationTicket && w.now < starts[n-1].deadline
		if !sameTicket && w.now < s.deadline && !store.AwaitedSourcesConfirmed(s.confirmationTicket) {
			break
		}

		if w.now >= s.deadline {
			w.stats.ConfirmationTimeouts++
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
		w.scheduleStoreTick(w.now)
	default:
		w.scheduleStoreTick(starts[n].deadline)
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
	earlier := k.awaitingPosition[s.sessionID]
	if earlier == nil {
		k.sessionOrder = append(k.sessionOrder, s.sessionID)
	}
	k.awaitingPosition[s.sessionID] = append(earlier, *s)
}

// readerOf returns nil if the session has ended or gets no positions.
func (k *keptStarts) readerOf(s *keptStart) *eventstore.SessionReader {
	if !k.worker.isSessionOpen(&s.waitingRequest) {
		return nil
	}
	return k.worker.storeReaderOf(s.slot)
}

// serveSessions starts the confirmed subscriptions of the sessions that may get a position.
func (k *keptStarts) serveSessions() {
	w := k.worker
	budget := k.stepLimit()
	positions := w.eventRecovery.store.NewPositionBudget()
	k.sessionOrder = slices.DeleteFunc(k.sessionOrder, func(id uint64) (isDone bool) {
		if budget == 0 {
			return false
		}

		starts := k.awaitingPosition[id]
		r := k.readerOf(&starts[0])
		if r != nil && w.now < r.NextSubscriptionAt() {
			w.scheduleStoreTick(r.NextSubscriptionAt())
			return false
		}

		n := min(len(starts), budget)
		budget -= n
		k.start(r, starts[:n])
		if w.eventRecovery.store.HasUsedUp(positions) {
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
		w.scheduleStoreTick(w.now)
	}
}

// start responds to SUBSCRIBEs of one session, after a position that covers all of them. r may be
// nil.
func (k *keptStarts) start(r *eventstore.SessionReader, starts []keptStart) {
	w := k.worker
	for i := range starts {
		s := &starts[i]
		t := w.subscriptionsByID.get(s.subscriptionID)
		w.refuseRevokedSubscribe(&s.waitingRequest, t.match, t.topic, s.barrierMillis)
		if r != nil && w.isSessionOpen(&s.waitingRequest) {
			if w.subscribers.Has(s.subscriptionID, broker.Slot(s.slot)) && !r.IsEarly(s.subscriptionID) {
				k.inheritFloors(r, s.subscriptionID)
			}
			r.AddSubscription(w.now, s.subscriptionID, t.eventStoreKey(), s.confirmationTicket)
		}
	}

	if r != nil {
		r.AnnounceNewSubscriptions()
	}

	for i := range starts {
		s := &starts[i]
		k.endEarlyState(s)
		if w.isSessionOpen(&s.waitingRequest) {
			w.removePendingRequest(s.slot, route.OpSubscribe, s.barrierMillis)
			if s.early.hasResponded && w.isKept(s.slot, s.subscriptionID) {
				w.respondToSubscribe(s.slot, s.subscriptionID, subscribeResponse{requestID: s.requestID})
			} else {
				w.addSubscriber(&s.waitingRequest, s.subscriptionID)
			}
		}

		w.removeKeepRef(s.subscriptionID)
		if w.subscribers.Count(s.subscriptionID) == 0 {
			w.releaseSubscription(s.subscriptionID)
		}
	}
}

// inheritFloors lets a reader recognize the retries of the events that a subscription got before it
// became kept.
func (k *keptStarts) inheritFloors(r *eventstore.SessionReader, id uint64) {
	x := &k.worker.eventRecovery
	r.InheritFloors(k.worker.now, id, func(sequence uint64) uint64 {
		return x.awaitedRetries.awaitedAfter(x.store, r.SessionSlot, id, sequence)
	})
}

func (k *keptStarts) startAddedByResume(s *keptStart) {
	w := k.worker
	r := k.readerOf(s)
	if r == nil {
		return
	}

	x := w.resumableSessionOf(s.slot)
	for _, h := range s.addedByResume {
		if w.isKept(s.slot, h.ID) {
			if x.wasOrdinary[h.ID] {
				k.inheritFloors(r, h.ID)
			}
			r.AddSubscription(w.now, h.ID, h.Key, s.confirmationTicket)
		}
	}

	x.wasOrdinary = nil
	x.isAddingSubscriptions = false
	w.inboxes.wake(s.slot)
	r.FinishAddingSubscriptions()
	w.sendDeferredRetained(s.slot)
	r.AnnounceNewSubscriptions()
}
