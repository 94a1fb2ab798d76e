package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// A subscription with the option x_keep is kept: every node buffers its events (package
// eventstore). SUBSCRIBED is delayed until every source, that is every worker that can publish, has
// confirmed that it buffers them. The subscription therefore starts at a known sequence number of
// each source.

// keptSubscriptions tracks the kept subscriptions of a worker. The cluster loop is notified when a
// kept subscription gets its first reference, and when it loses its last.
type keptSubscriptions struct {
	broker *Broker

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
func (b *Broker) isSubscriptionPinned(id uint64) bool {
	return b.histories.Records(id) || b.eventRecovery.keptSubscriptions.refCounts[id] > 0
}

func (b *Broker) isKept(slot uint32, id uint64) bool {
	_, kept := b.eventRecovery.keptSubscriptions.storeKeys[slotSubscription{id, slot}]
	return kept
}

// markSubscriptionKept marks a session's subscription as kept. It returns true if this is the
// worker's first reference to that kept subscription.
func (ks *keptSubscriptions) markSubscriptionKept(slot uint32, id uint64) (first bool) {
	b := ks.broker
	if b.isKept(slot, id) {
		return false
	}

	first = ks.addKeepRef(id)
	key := b.subscriptionsByID.get(id).eventStoreKey()
	ks.storeKeys[slotSubscription{id, slot}] = key
	b.UpdateSubscriberMemoryCharge(slot)
	return first
}

// unmarkSubscriptionKept releases the kept state of a subscription that a session has lost. It does
// nothing if the subscription was not kept.
func (ks *keptSubscriptions) unmarkSubscriptionKept(slot uint32, id uint64) {
	b := ks.broker
	if len(ks.storeKeys) == 0 || !b.isKept(slot, id) {
		return
	}

	delete(ks.storeKeys, slotSubscription{id, slot})
	ks.removeKeepRef(id)
	if r := b.storeReaderOf(slot); r != nil {
		r.RemoveSubscription(b.core.Now, id)
	}
}

func (ks *keptSubscriptions) addKeepRef(id uint64) (first bool) {
	b := ks.broker
	if ks.refCounts == nil {
		ks.storeKeys = map[slotSubscription]uint64{}
		ks.refCounts = map[uint64]int{}
	}

	ks.refCounts[id]++
	if ks.refCounts[id] > 1 {
		return false
	}
	b.proposeKeptSubscription(route.OpAddKeptSubscription, b.subscriptionsByID.get(id))
	return true
}

func (ks *keptSubscriptions) removeKeepRef(id uint64) {
	b := ks.broker
	ks.refCounts[id]--
	if ks.refCounts[id] == 0 {
		delete(ks.refCounts, id)
		delete(b.eventRecovery.keptStarts.firstTickets, id)
		b.proposeKeptSubscription(route.OpRemoveKeptSubscription, b.subscriptionsByID.get(id))
	}
}

func (b *Broker) proposeKeptSubscription(kind route.OpKind, t subscription) {
	b.core.NotifyTables(route.Op{Kind: kind, Realm: t.realm.Name, Match: t.match, URI: t.topic})
}

func (s subscription) eventStoreKey() uint64 {
	return eventstore.SubscriptionKey(s.realm.Name, s.match, wamp.UnsafeBytes(s.topic))
}

// removeSubscriber removes a session's subscription and its options. last reports whether the
// session was the subscription's last subscriber on this worker.
func (b *Broker) removeSubscriber(slot uint32, id uint64) (last, removed bool) {
	last, removed = b.subscribers.Remove(id, Slot(slot))
	if removed {
		b.core.ResourceUsage.TableMemory.Add(slot, -b.subscriptionsByID.get(id).tableBytes())
		b.eventRecovery.keptSubscriptions.unmarkSubscriptionKept(slot, id)
		b.newestSubscriptions.clearInterval(slot, id, nil)
		b.UpdateSubscriberMemoryCharge(slot)
		b.retainedReplays.cancel(slot, id)
		b.retainedValues.unfollow(slot, id)
		b.eventRecovery.onSubscriberRemoved(b.resumableSessionOf(slot), slot, id)
	}
	return last, removed
}

// onSubscriberAdded records what a new subscription needs if it becomes kept later. x is nil unless
// the session is resumable.
func (r *recoveryState) onSubscriberAdded(now int64, x *resumableSession, slot uint32, id uint64, isKept bool) {
	if x != nil && isKept {
		return
	}

	r.store.Floors().AddSubscriber(subscriberOf(slot, id))
	r.store.RecordOrdinaryStart(now, subscriberOf(slot, id))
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
// AddPendingRequest.
func (b *Broker) completeSubscribe(q *session.WaitingRequest, id uint64, barrier uint32) {
	x := b.resumableSessionOf(q.Slot)
	if x != nil && q.NeedsOwnConfirmation {
		x.resumeNeedsOwnConfirmation = true
	}

	r := b.storeReaderOf(q.Slot)
	isEarly := r != nil && r.IsEarly(id)
	becomesKept := q.WantsKeep && (!b.isKept(q.Slot, id) || isEarly)
	precedesResume := x != nil && r == nil
	if becomesKept && (!precedesResume || b.joinOverlap(x)) {
		start := keptStart{WaitingRequest: *q, subscriptionID: id, barrierMillis: barrier}
		if precedesResume {
			start.movingSession = x
		}
		b.eventRecovery.keptSubscriptions.addKeepRef(id)
		b.eventRecovery.keptStarts.add(start)
		return
	}

	b.core.RemovePendingRequest(q.Slot, route.OpSubscribe, barrier)
	b.addSubscriber(q, id)
}
