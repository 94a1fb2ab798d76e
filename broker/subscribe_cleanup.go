package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// EndedSubscription is a subscription of an ended session. If the realm has subscribers to meta
// events, the subscription field holds a copy of the topic, because the worker may have forgotten
// the subscription by the time the meta event is published.
type EndedSubscription struct {
	subscriptionID uint64
	// wasLastSubscriber is true if no other session of this worker held the subscription.
	wasLastSubscriber bool
	holdsKeepRef      bool // the session's reference in keptSubscriptions.refCounts has yet to be removed
	subscription      *subscription
}

// UnsubscribeAll removes all subscriptions of a session that has ended.
func (b *Broker) UnsubscribeAll(slot uint32) {
	b.endingSlot = slot
	b.subscribers.RemoveAll(Slot(slot), b.subscriptionDropped)
}

// DetachSubscriptions removes an ended session from its subscriptions. Each of them must then be
// passed to CleanUpSubscription.
func (b *Broker) DetachSubscriptions(slot uint32) (ended []EndedSubscription) {
	ended = make([]EndedSubscription, 0, b.HeldCount(slot))
	hasMetaSubscribers := b.core.Sessions.BySlot[slot].Realm.Cell.Load().Watched
	b.subscribers.RemoveAll(Slot(slot), func(id uint64, last bool) {
		h := EndedSubscription{
			subscriptionID:    id,
			wasLastSubscriber: last,
			holdsKeepRef:      len(b.eventRecovery.keptSubscriptions.storeKeys) > 0 && b.isKept(slot, id),
		}
		if h.holdsKeepRef {
			delete(b.eventRecovery.keptSubscriptions.storeKeys, slotSubscription{id, slot})
		}
		b.eventRecovery.onSubscriberRemoved(nil, slot, id)
		if hasMetaSubscribers {
			t := b.subscriptionsByID.get(id)
			h.subscription = &t
		}
		ended = append(ended, h)
	})
	return ended
}

// CleanUpSubscription removes a subscription of an ended session from the tables. It returns the
// change that it has proposed, if any.
func (b *Broker) CleanUpSubscription(
	realm *route.Realm,
	sessionID uint64,
	h *EndedSubscription,
) (op route.Op, ok bool) {
	if h.subscription != nil && !wamp.IsReservedURI(wamp.UnsafeBytes(h.subscription.topic)) {
		b.core.NotifyTables(route.Op{
			Kind:    route.OpUnsubscribed,
			Realm:   realm.Name,
			Match:   h.subscription.match,
			URI:     h.subscription.topic,
			Session: sessionID,
		})
	}

	t, known := b.subscriptionsByID.lookup(h.subscriptionID)
	if h.holdsKeepRef {
		b.eventRecovery.keptSubscriptions.removeKeepRef(h.subscriptionID)
	}

	// A kept subscription outlives its last subscriber while ended sessions still refer to it. So
	// removing such a reference may free the subscription even if h.wasLastSubscriber is false.
	// The count is positive if other sessions have subscribed since.
	if (!h.wasLastSubscriber && !h.holdsKeepRef) || !known || b.subscribers.Count(h.subscriptionID) > 0 {
		return op, false
	}

	b.releaseSubscription(h.subscriptionID)
	op = route.Op{Kind: route.OpUnsubscribe, Realm: realm.Name, Match: t.match, URI: t.topic}
	return op, !b.isSubscriptionPinned(h.subscriptionID)
}

// Tidy shrinks the table of subscribers after most of them have gone.
func (b *Broker) Tidy() { b.subscribers.Tidy() }
