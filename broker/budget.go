package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// bytesPerSubscriber is the estimated memory of one session's entry in a subscription's list of
// subscribers.
const bytesPerSubscriber = 48

func (s subscription) tableBytes() int { return route.InterestCost(s.realm.Name, s.match, s.topic) }

func (s subscription) keptTableBytes() int {
	return route.KeptSubscriptionCost(s.realm.Name, s.match, s.topic)
}

// TableBytesOf returns the estimated memory of a session's subscriptions in the routing tables, and
// that of its presence memberships, which outlive the session.
func (b *Broker) TableBytesOf(slot uint32) (subscriptions, memberships int) {
	b.subscribers.EachHeld(Slot(slot), func(id uint64) bool {
		subscriptions += b.subscriptionsByID.get(id).tableBytes()
		return true
	})

	for _, m := range b.presence.bySlot[slot] {
		memberships += m.chargedTableBytes
	}
	return subscriptions, memberships
}

// subscriptionFitsTableBudget reports whether the memory budget of the tables has space for a
// subscription. e is the subscription's entry in the routing table, or nil. A repeated SUBSCRIBE
// needs no memory, unless it waits for a barrier.
func (b *Broker) subscriptionFitsTableBudget(slot uint32, t subscription, e *topics.Entry, keep, barrier bool) bool {
	bytes := 0
	switch {
	case e == nil || e.Workers == 0 || barrier:
		bytes = t.tableBytes()
	case !b.subscribers.Has(e.ID, Slot(slot)):
		bytes = bytesPerSubscriber
	}

	if keep && (e == nil || b.eventRecovery.keptSubscriptions.refCounts[e.ID] == 0) {
		bytes += t.keptTableBytes()
	}
	return bytes == 0 || b.host.MayAddTableEntry(slot, bytes)
}

// keptSubscriptionFitsTableBudget reports whether the memory budget of the tables allows the
// session to mark these subscriptions as kept. It ignores ids that this worker does not hold.
func (b *Broker) keptSubscriptionFitsTableBudget(slot uint32, ids []uint64) bool {
	bytes := 0
	for _, id := range ids {
		if t, held := b.subscriptionsByID.lookup(id); held && b.eventRecovery.keptSubscriptions.refCounts[id] == 0 {
			bytes += t.keptTableBytes()
		}
	}
	return bytes == 0 || b.host.MayAddTableEntry(slot, bytes)
}

// UpdateSubscriberMemoryCharge updates the memory budget of the tables with this worker's current
// number of (session, subscription) pairs. The difference is charged to the realm of the session in
// slot, whose subscriptions have just changed.
func (b *Broker) UpdateSubscriberMemoryCharge(slot uint32) {
	n := b.subscribers.Pairs() + 2*len(b.eventRecovery.keptSubscriptions.storeKeys)
	if n != b.chargedSubscriberCount {
		b.core.Config.Realms.ChargeTables(b.core.Sessions.BySlot[slot].Realm,
			(n-b.chargedSubscriberCount)*bytesPerSubscriber)
		b.chargedSubscriberCount = n
	}
}

// userChargedForRetained returns the user to which a session's retained event is charged, or 0 to
// charge the session itself. The user is charged only while the budget for retained events is
// nearly exhausted. Charging the user prevents a client from getting a fresh share of the budget by
// reconnecting.
func (b *Broker) userChargedForRetained(session uint64) route.UserKey {
	const largestEvent = 64 << 10 // an upper bound that includes the event's filter and bookkeeping
	if !b.core.Config.Realms.Retained.NeedsReserve(largestEvent) {
		return 0
	}

	slot, open := b.core.SessionByID(session)
	if !open {
		return 0
	}

	s := &b.core.Sessions.BySlot[slot]
	login := b.core.LoginOf(s.Realm, s.AuthID, s.AuthSource)
	if login.Anonymous {
		return 0
	}
	return login.User
}

// TestamentTableBytes returns the estimated memory of a session's testaments in the tables.
func (b *Broker) TestamentTableBytes(slot uint32) int { return b.testaments.tableBytes(slot) }
