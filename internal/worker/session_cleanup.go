package worker

import (
	"cmp"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// A session gets no messages from the moment it ends. But removing each of its subscriptions and
// registrations is a change of the tables, and thousands of them at once would delay all other
// sessions. So the worker proposes these changes in steps, with other work in between. The meta
// event for the session's end follows the last step.

const (
	// maxCleanupOpsPerStep is how many table changes one step of a session's cleanup proposes,
	// which takes a few milliseconds. A session with at most this many subscriptions and
	// registrations is cleaned up at once.
	maxCleanupOpsPerStep = 256
	// cleanupPollInterval is how often the worker checks whether the tables have applied the
	// previous cleanup step. maxCleanupWait bounds the wait for that, because a removal never
	// becomes visible if another session has added the same subscription again.
	cleanupPollInterval = int64(time.Millisecond)
	maxCleanupWait      = 20 * cleanupPollInterval
)

// sessionCleanup lists the entries of an ended session that have yet to be removed from the tables.
type sessionCleanup struct {
	realm         *route.Realm
	session       uint64
	subscriptions []endedSubscription
	unregisterOps []route.Op
}

// endedSubscription is a subscription of an ended session. If the realm has subscribers to meta
// events, the subscription field holds a copy of the topic, because the worker may have forgotten
// the subscription by the time the meta event is published.
type endedSubscription struct {
	subscriptionID uint64
	// wasLastSubscriber is true if no other session of this worker held the subscription.
	wasLastSubscriber bool
	holdsKeepRef      bool // the session's reference in keptSubscriptions.refCounts has yet to be removed
	subscription      *subscription
}

// cleanupQueue holds the ended sessions that are being cleaned up, oldest first.
type cleanupQueue struct {
	queue    []*sessionCleanup
	lastOp   route.Op // the last table change that the previous step proposed; zero if there is none
	lastOpAt int64    // when lastOp was proposed
}

// newestOf returns the cleanup of the session that has just ended, or nil if it needs no steps.
func (q *cleanupQueue) newestOf(session uint64) *sessionCleanup {
	if n := len(q.queue); n > 0 && q.queue[n-1].session == session {
		return q.queue[n-1]
	}
	return nil
}

// startCleanup removes a session's subscriptions and registrations, and reports whether it has
// removed all of them. Otherwise continueCleanup removes them in steps, and the session stays in
// the directory until the last step.
func (w *Worker) startCleanup(slot uint32) (done bool) {
	s := &w.sessions.sessions[slot]
	subscriptionCount := w.subscribers.Held(broker.Slot(slot))
	if subscriptionCount+int(s.registrationCount) <= cmp.Or(w.config.StepLimit, maxCleanupOpsPerStep) {
		w.callbacks.endingSlot = slot
		w.subscribers.RemoveAll(broker.Slot(slot), w.callbacks.subscriptionDropped)
		w.unregisterAll(slot)
		w.releaseUnusedMemory()
		return true
	}

	l := &sessionCleanup{realm: s.realm, session: s.id}
	if subscriptionCount > 0 {
		l.subscriptions = make([]endedSubscription, 0, subscriptionCount)
		hasMetaSubscribers := s.realm.Cell.Load().Watched
		w.subscribers.RemoveAll(broker.Slot(slot), func(id uint64, last bool) {
			h := endedSubscription{
				subscriptionID:    id,
				wasLastSubscriber: last,
				holdsKeepRef:      len(w.eventRecovery.keptSubscriptions.storeKeys) > 0 && w.isKept(slot, id),
			}
			if h.holdsKeepRef {
				delete(w.eventRecovery.keptSubscriptions.storeKeys, slotSubscription{id, slot})
			}
			w.eventRecovery.onSubscriberRemoved(nil, slot, id)
			if hasMetaSubscribers {
				t := w.subscriptionsByID.get(id)
				h.subscription = &t
			}
			l.subscriptions = append(l.subscriptions, h)
		})
	}

	for s.firstRegistrationIndex != 0 {
		removed := w.removeRegistration(s, &w.registrations.byIndex[s.firstRegistrationIndex])
		l.unregisterOps = append(l.unregisterOps, route.Op{
			Kind:    route.OpUnregister,
			Realm:   s.realm.Name,
			Match:   removed.match,
			URI:     removed.uri,
			Session: s.id,
		})
	}

	w.cleanupQueue.queue = append(w.cleanupQueue.queue, l)
	if len(w.cleanupQueue.queue) == 1 {
		w.scheduleCleanup(1)
	}
	return false
}

// scheduleCleanup sets the timer for the next step of removing ended sessions' entries from the
// tables.
func (w *Worker) scheduleCleanup(delay int64) {
	w.timers.add(timer{dueAt: w.now + delay, kind: cleanupTimer})
}

// continueCleanup removes up to maxCleanupOpsPerStep table entries of the session that ended first.
// It removes registrations first, because the client may have reconnected and want to register them
// again.
func (w *Worker) continueCleanup() {
	q := &w.cleanupQueue
	if !w.isOpInSnapshot(&q.lastOp) && w.now-q.lastOpAt < maxCleanupWait {
		w.scheduleCleanup(cleanupPollInterval)
		return
	}

	q.lastOp = route.Op{}
	q.lastOpAt = w.now
	l := q.queue[0]

	for range cmp.Or(w.config.StepLimit, maxCleanupOpsPerStep) {
		if n := len(l.unregisterOps); n > 0 {
			q.lastOp = l.unregisterOps[0]
			l.unregisterOps = l.unregisterOps[1:]
			w.proposeTableChange(q.lastOp, 0)
			continue
		}
		if len(l.subscriptions) == 0 {
			break
		}
		w.cleanUpSubscription(l, &l.subscriptions[0])
		l.subscriptions = l.subscriptions[1:]
	}

	if len(l.unregisterOps)+len(l.subscriptions) == 0 {
		w.notifyTables(route.Op{Kind: route.OpSessionClose, Realm: l.realm.Name, Session: l.session})
		q.queue[0] = nil
		q.queue = q.queue[1:]
		if len(q.queue) == 0 {
			q.queue = nil
			w.releaseUnusedMemory()
			return
		}
	}
	w.scheduleCleanup(1)
}

func (w *Worker) cleanUpSubscription(l *sessionCleanup, h *endedSubscription) {
	if h.subscription != nil && !wamp.IsReservedURI(wamp.UnsafeBytes(h.subscription.topic)) {
		w.notifyTables(route.Op{
			Kind:    route.OpUnsubscribed,
			Realm:   l.realm.Name,
			Match:   h.subscription.match,
			URI:     h.subscription.topic,
			Session: l.session,
		})
	}

	t, known := w.subscriptionsByID.lookup(h.subscriptionID)
	if h.holdsKeepRef {
		w.removeKeepRef(h.subscriptionID)
	}

	// A kept subscription outlives its last subscriber while ended sessions still refer to it. So
	// removing such a reference may free the subscription even if h.wasLastSubscriber is false.
	// The count is positive if other sessions have subscribed since.
	if (!h.wasLastSubscriber && !h.holdsKeepRef) || !known || w.subscribers.Count(h.subscriptionID) > 0 {
		return
	}

	w.releaseSubscription(h.subscriptionID)
	if !w.isSubscriptionPinned(h.subscriptionID) {
		w.cleanupQueue.lastOp = route.Op{Kind: route.OpUnsubscribe, Realm: l.realm.Name, Match: t.match, URI: t.topic}
	}
}

// releaseUnusedMemory shrinks the tables after most subscriptions or registrations have gone,
// because Go's maps never shrink.
func (w *Worker) releaseUnusedMemory() {
	w.subscribers.Tidy()
	if r := &w.registrations; len(r.indexByKey) == 0 && topics.MostlyFree(uint32(len(r.byIndex)), 0) {
		*r = registrations{failing: r.failing}
	}
}

// isOpInSnapshot reports whether the routing snapshot reflects a change that this worker has
// proposed.
func (w *Worker) isOpInSnapshot(op *route.Op) bool {
	realm := w.config.Realms.Get(op.Realm)
	if realm == nil { // the realm has been freed
		return true
	}

	switch op.Kind {
	case route.OpUnsubscribe:
		e := realm.Cell.Load().Broker.Get(topics.Key{Match: op.Match, Topic: op.URI})
		return e == nil || e.Workers&w.selfWorkerSet == 0
	case route.OpUnregister:
		r := realm.Cell.Load().Dealer.Get(procedures.Key{Match: op.Match, Procedure: op.URI})
		return r.Callee(0, op.Session) == nil
	}
	return true
}
