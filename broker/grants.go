package broker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// SubscriptionsOf returns the ids of a session's subscriptions, including its presence
// subscriptions and those to the router's topics for positions and large-message notices.
func (b *Broker) SubscriptionsOf(slot uint32) (ids []uint64) {
	b.subscribers.EachHeld(Slot(slot), func(id uint64) bool {
		ids = append(ids, id)
		return true
	})

	for _, m := range b.presence.sortedMemberships(slot) {
		ids = append(ids, m.room.subscriptionID)
	}

	if b.core.Sessions.BySlot[slot].WantsLargeMessageNotice {
		ids = append(ids, session.LargeNoticeSubscriptionID)
	}
	// The position subscription comes last, because ending it releases the events held back for the
	// other subscriptions.
	if b.resumableSessionOf(slot) != nil {
		ids = append(ids, session.PositionSubscriptionID)
	}
	return ids
}

// OnRemoveSubscriber revokes a session's subscription. The client is notified if it has announced
// subscription_revocation (SRV-01, SRV-02).
func (b *Broker) OnRemoveSubscriber(sessionID, id uint64, reason string) {
	if slot, ok := b.core.SessionByID(sessionID); ok {
		b.tailUnsubscribe(slot, id, "revoked by "+wamp.ProcedureRemoveSubscriber, "")
		b.revokeSubscription(slot, id, reason)
	}
}

func (b *Broker) revokeSubscription(slot uint32, id uint64, reason string) {
	last, removed := b.removeSubscriber(slot, id)
	if !removed {
		return
	}

	b.sendSubscriptionRevoked(slot, id, reason)
	b.reportSubscriberChange(route.OpUnsubscribed, slot, id)
	if last {
		b.releaseSubscription(id)
	}
}

func (b *Broker) sendSubscriptionRevoked(slot uint32, id uint64, reason string) {
	if b.core.Sessions.BySlot[slot].WAMPRoles.SubscriberFeatures&wamp.FeatureSubscriptionRevocation != 0 {
		at := len(b.core.Arena)
		b.core.Arena = codec.AppendUnsubscribedRevoked(b.core.Arena, b.core.Sessions.Receivers[slot].Serializer, id,
			reason)
		b.core.Send(slot, at, true)
	}
}

func testamentHolding(element string) session.Holding {
	e, _ := wire.ParseElement(element)
	return session.Holding{Kind: session.HeldTestament, ID: e.TestamentSortKey}
}

func testamentTopic(element string) string {
	e, _ := wire.ParseElement(element)
	var f wire.Frame
	if err := f.Parse(wamp.UnsafeBytes(e.Frame)); err != nil {
		panic("worker: cannot parse a testament that this worker wrote: " + err.Error())
	}
	return wamp.UnsafeString(f.URI)
}

// HeldTopic returns the topic of a subscription or membership, if the session holds it.
func (b *Broker) HeldTopic(slot uint32, id uint64) (k topics.Key, isHeld bool) {
	t, _ := b.topicOf(id)
	isHeld = b.subscribers.Has(id, Slot(slot)) || b.presence.hasMembership(slot, id)
	return topics.Key{Match: t.match, Topic: t.topic}, isHeld
}

// RevokeGrant ends a subscription or membership that the session may no longer hold.
func (b *Broker) RevokeGrant(slot uint32, id uint64) {
	b.tailUnsubscribe(slot, id, "revoked by a recheck or reload", wamp.ErrNotAuthorized)
	if b.unsubscribeSessionTopic(slot, id) {
		b.sendSubscriptionRevoked(slot, id, wamp.ErrNotAuthorized)
		return
	}
	b.revokeSubscription(slot, id, wamp.ErrNotAuthorized)
}

// EachStartingSubscribe calls f for each SUBSCRIBE of a session that waits for the event store.
func (b *Broker) EachStartingSubscribe(sessionID uint64, f func(*session.WaitingRequest, session.Permission)) {
	b.eventRecovery.keptStarts.eachSubscribeOf(sessionID, func(s *keptStart) {
		t := b.subscriptionsByID.get(s.subscriptionID)
		f(&s.WaitingRequest, session.Permission{Action: auth.Subscribe, Match: t.match, URI: t.topic})
	})
}

// EachTestament calls f with the holding and the topic of each testament of a session.
func (b *Broker) EachTestament(slot uint32, f func(h session.Holding, topic string)) {
	for _, element := range b.testaments.elements(slot) {
		f(testamentHolding(element), testamentTopic(element))
	}
}

// DiscardTestamentsIf discards each testament of a session for which discard returns true.
func (b *Broker) DiscardTestamentsIf(slot uint32, discard func(h session.Holding, topic string) bool) {
	b.testaments.discardIf(slot, func(element string) bool {
		return discard(testamentHolding(element), testamentTopic(element))
	})
}

// DiscardTestaments discards all testaments of a session.
func (b *Broker) DiscardTestaments(slot uint32) { b.testaments.discardAll(slot) }

// DiscardUnretainedTestaments discards the testaments of a session that have no option retain.
func (b *Broker) DiscardUnretainedTestaments(slot uint32) { b.testaments.discardUnretained(slot) }

// RequestMissedMemberLists sends a session the member lists that a quarantine has withheld.
func (b *Broker) RequestMissedMemberLists(slot uint32) { b.presence.requestMissedMemberLists(slot) }

// ReportMissedEvents sends a gap notice to all kept subscriptions of a session.
func (b *Broker) ReportMissedEvents(slot uint32) {
	if r := b.storeReaderOf(slot); r != nil {
		r.ReportMissedEvents(b.core.Now)
	}
}
