package worker

import (
	"strings"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// A subscription with the option x_keep is kept: every node buffers its events (package
// eventstore). SUBSCRIBED is delayed until every source, that is every worker that can publish, has
// confirmed that it buffers them. The subscription therefore starts at a known sequence number of
// each source.

// keptSubscriptions tracks the kept subscriptions of a worker. The cluster loop is notified when a
// kept subscription gets its first reference, and when it loses its last.
type keptSubscriptions struct {
	storeKeys map[slotSubscription]uint64 // the event store's key for each session's kept subscription
	// refCounts is the reference count of each kept subscription, by subscription id. It counts the
	// sessions that keep the subscription, including those that are being cleaned up, and the
	// SUBSCRIBEs that wait for the sources' confirmations.
	refCounts map[uint64]int
	// pendingResumes counts the resume calls that wait for the cluster loop to mark their
	// subscriptions as kept.
	pendingResumes int
}

// slotSubscription identifies one session's subscription.
type slotSubscription struct {
	subscriptionID uint64 // the subscription id
	slot           uint32
}

// isSubscriptionPinned reports whether this worker needs a subscription even without a subscriber,
// because the subscription is kept or a history records its events.
func (w *Worker) isSubscriptionPinned(id uint64) bool {
	return w.histories.Records(id) || w.eventRecovery.keptSubscriptions.refCounts[id] > 0
}

func (w *Worker) isKept(slot uint32, id uint64) bool {
	_, kept := w.eventRecovery.keptSubscriptions.storeKeys[slotSubscription{id, slot}]
	return kept
}

// markSubscriptionKept marks a session's subscription as kept. It returns true if this is the
// worker's first reference to that kept subscription.
func (w *Worker) markSubscriptionKept(slot uint32, id uint64) (first bool) {
	if w.isKept(slot, id) {
		return false
	}

	first = w.addKeepRef(id)
	key := w.subscriptionsByID.get(id).eventStoreKey()
	w.eventRecovery.keptSubscriptions.storeKeys[slotSubscription{id, slot}] = key
	w.updateSubscriberMemoryCharge(slot)
	return first
}

// unmarkSubscriptionKept releases the kept state of a subscription that a session has lost. It does
// nothing if the subscription was not kept.
func (w *Worker) unmarkSubscriptionKept(slot uint32, id uint64) {
	if len(w.eventRecovery.keptSubscriptions.storeKeys) == 0 || !w.isKept(slot, id) {
		return
	}

	delete(w.eventRecovery.keptSubscriptions.storeKeys, slotSubscription{id, slot})
	w.removeKeepRef(id)
	if r := w.storeReaderOf(slot); r != nil {
		r.RemoveSubscription(w.now, id)
	}
}

func (w *Worker) addKeepRef(id uint64) (first bool) {
	if w.eventRecovery.keptSubscriptions.refCounts == nil {
		w.eventRecovery.keptSubscriptions.storeKeys = map[slotSubscription]uint64{}
		w.eventRecovery.keptSubscriptions.refCounts = map[uint64]int{}
	}

	w.eventRecovery.keptSubscriptions.refCounts[id]++
	if w.eventRecovery.keptSubscriptions.refCounts[id] > 1 {
		return false
	}
	w.proposeKeptSubscription(route.OpAddKeptSubscription, w.subscriptionsByID.get(id))
	return true
}

func (w *Worker) removeKeepRef(id uint64) {
	w.eventRecovery.keptSubscriptions.refCounts[id]--
	if w.eventRecovery.keptSubscriptions.refCounts[id] == 0 {
		delete(w.eventRecovery.keptSubscriptions.refCounts, id)
		delete(w.eventRecovery.keptStarts.firstTickets, id)
		w.proposeKeptSubscription(route.OpRemoveKeptSubscription, w.subscriptionsByID.get(id))
	}
}

func (w *Worker) proposeKeptSubscription(kind route.OpKind, t subscription) {
	w.notifyTables(route.Op{Kind: kind, Realm: t.realm.Name, Match: t.match, URI: t.topic})
}

func (s subscription) eventStoreKey() uint64 {
	return eventstore.SubscriptionKey(s.realm.Name, s.match, wamp.UnsafeBytes(s.topic))
}

// removeSubscriber removes a session's subscription and its options. last reports whether the
// session was the subscription's last subscriber on this worker.
func (w *Worker) removeSubscriber(slot uint32, id uint64) (last, removed bool) {
	last, removed = w.subscribers.Remove(id, broker.Slot(slot))
	if removed {
		w.releaseSubscriptionCharge(slot, id)
		w.unmarkSubscriptionKept(slot, id)
		w.newestSubscriptions.clearInterval(slot, id, nil)
		w.updateSubscriberMemoryCharge(slot)
		w.retainedReplays.cancel(slot, id)
		w.retainedValues.unfollow(slot, id)
		w.eventRecovery.onSubscriberRemoved(w.resumableSessionOf(slot), slot, id)
	}
	return last, removed
}

// onSubscriberAdded records what a new subscription needs if it becomes kept later. x is nil unless
// the session is resumable.
func (r *recoveryState) onSubscriberAdded(x *resumableSession, slot uint32, id uint64, isKept bool) {
	if x != nil && isKept {
		return
	}
	r.store.Floors().AddSubscriber(subscriberOf(slot, id))
	if x != nil && x.storeReader == nil && x.usesKeepOption {
		x.markAsOrdinary(id)
	}
}

// onSubscriberRemoved forgets which events a subscription has had. x may be nil.
func (r *recoveryState) onSubscriberRemoved(x *resumableSession, slot uint32, id uint64) {
	r.awaitedRetries.remove(slot, id)
	r.store.Floors().RemoveSubscriber(subscriberOf(slot, id))
	if x != nil {
		delete(x.wasOrdinary, id)
	}
}

// completeSubscribe responds to a SUBSCRIBE whose subscription is in the tables. A new kept
// subscription first waits for the sources to confirm it. The request must have been counted by
// addPendingRequest.
func (w *Worker) completeSubscribe(q *waitingRequest, id uint64, barrier uint32) {
	x := w.resumableSessionOf(q.slot)
	if x != nil && q.needsOwnConfirmation {
		x.resumeNeedsOwnConfirmation = true
	}

	r := w.storeReaderOf(q.slot)
	isEarly := r != nil && r.IsEarly(id)
	if q.wantsKeep && (!w.isKept(q.slot, id) || isEarly) && (x == nil || r != nil) {
		w.addKeepRef(id)
		w.eventRecovery.keptStarts.add(keptStart{waitingRequest: *q, subscriptionID: id, barrierMillis: barrier})
		return
	}

	w.removePendingRequest(q.slot, route.OpSubscribe, barrier)
	w.addSubscriber(q, id)
}

// identityScope returns the identity to which a session's positions and sequences are bound. It
// omits the authid of an anonymous session, which changes with each login.
func (s *session) identityScope(withRole bool) string {
	parts := []string{s.realm.Name, "", ""}
	if s.authSource != route.AuthAnonymous {
		parts[1] = s.authID
	}
	if withRole {
		parts[2] = s.authRole
	}
	return strings.Join(parts, "\x00")
}
