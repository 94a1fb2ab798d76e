package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// This file enforces the memory budget of the routing tables. The cluster loop charges the budget
// for the table elements of all nodes. Each worker also charges it for pending proposals and for
// the subscriptions of its sessions, and refuses requests that do not fit.

// bytesPerSubscriber is the estimated memory of one session's entry in a subscription's list of
// subscribers.
const bytesPerSubscriber = 48

const tablesFullText = "the cluster's memory for subscriptions, registrations and testaments is exhausted " +
	"(limits.tables_total); release some, or ask the operator to raise the limit"

func (s subscription) tableBytes() int { return route.InterestCost(s.realm.Name, s.match, s.topic) }

func (s subscription) keptTableBytes() int {
	return route.KeptSubscriptionCost(s.realm.Name, s.match, s.topic)
}

func (r *registration) tableBytes(realm *route.Realm) int {
	return route.RegistrationCost(realm.Name, r.match, r.uri)
}

// mayAddTableEntry reports whether the memory budget of the routing tables allows the session to
// add the given number of bytes. If not, it counts the refusal in the statistics.
func (w *Worker) mayAddTableEntry(slot uint32, bytes int) bool {
	budget := &w.config.Realms.Tables
	if !budget.NeedsReserve(bytes) {
		return true
	}

	s := &w.sessions.sessions[slot]
	shares := &w.resourceUsage.tableMemory
	if !shares.isTracked(slot) {
		plain, kept, memberships := w.tableBytesOf(slot)
		shares.startTracking(slot, w.loginOf(s.realm, s.authID, s.authSource), plain+kept+memberships)
	}

	pending := w.proposals.bySlot[slot]
	userBytes := shares.bytesChargedToUser(slot) + pending.totalCount()*bytes
	userBytes += w.testaments.tableBytes(slot)
	request := reserve.Request{
		Amount:     int64(bytes),
		Realm:      int64(s.realm.TableBytes()),
		HeldByUser: int64(userBytes),
		Templated:  s.realm.Templated(),
	}
	if budget.Admits(request) {
		return true
	}

	w.stats.Limited[route.LimitTables]++
	return false
}

// tableBytesOf returns the estimated memory of a session's entries in the routing tables, in three
// parts. The first covers the subscriptions and registrations that end with the session. The others
// cover the kept subscriptions and the presence memberships, which outlive the session.
func (w *Worker) tableBytesOf(slot uint32) (plain, kept, memberships int) {
	s := &w.sessions.sessions[slot]
	w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
		if w.isKept(slot, id) {
			kept += w.subscriptionsByID.get(id).tableBytes()
		} else {
			plain += w.subscriptionsByID.get(id).tableBytes()
		}
		return true
	})

	for at := s.firstRegistrationIndex; at != 0; at = w.registrations.byIndex[at].nextIndexInSession {
		plain += w.registrations.byIndex[at].tableBytes(s.realm)
	}

	for _, m := range w.presence.bySlot[slot] {
		memberships += m.chargedTableBytes
	}
	return plain, kept, memberships
}

// stopTrackingTableMemory stops tracking the table memory of a session that is ending. It must be
// called before the session's entries are removed.
func (w *Worker) stopTrackingTableMemory(slot uint32) {
	if w.resourceUsage.tableMemory.isTracked(slot) {
		plain, _, memberships := w.tableBytesOf(slot)
		w.resourceUsage.tableMemory.stopTracking(slot, plain, memberships, w.now, &w.timers)
	}
}

// subscriptionFitsTableBudget reports whether the memory budget of the tables has space for a
// subscription. e is the subscription's entry in the routing table, or nil. A repeated SUBSCRIBE
// needs no memory, unless it waits for a barrier.
func (w *Worker) subscriptionFitsTableBudget(slot uint32, t subscription, e *topics.Entry, keep, barrier bool) bool {
	bytes := 0
	switch {
	case e == nil || e.Workers == 0 || barrier:
		bytes = t.tableBytes()
	case !w.subscribers.Has(e.ID, broker.Slot(slot)):
		bytes = bytesPerSubscriber
	}

	if keep && (e == nil || w.eventRecovery.keptSubscriptions.refCounts[e.ID] == 0) {
		bytes += t.keptTableBytes()
	}
	return bytes == 0 || w.mayAddTableEntry(slot, bytes)
}

// keptSubscriptionFitsTableBudget reports whether the memory budget of the tables allows the
// session to mark these subscriptions as kept. It ignores ids that this worker does not hold.
func (w *Worker) keptSubscriptionFitsTableBudget(slot uint32, ids []uint64) bool {
	bytes := 0
	for _, id := range ids {
		if t, held := w.subscriptionsByID.lookup(id); held && w.eventRecovery.keptSubscriptions.refCounts[id] == 0 {
			bytes += t.keptTableBytes()
		}
	}
	return bytes == 0 || w.mayAddTableEntry(slot, bytes)
}

// updateSubscriberMemoryCharge updates the memory budget of the tables with this worker's current
// number of (session, subscription) pairs. The difference is charged to the realm of the session in
// slot, whose subscriptions have just changed.
func (w *Worker) updateSubscriberMemoryCharge(slot uint32) {
	n := w.subscribers.Pairs() + 2*len(w.eventRecovery.keptSubscriptions.storeKeys)
	if n != w.resourceUsage.chargedSubscriberCount {
		w.config.Realms.ChargeTables(w.sessions.sessions[slot].realm,
			(n-w.resourceUsage.chargedSubscriberCount)*bytesPerSubscriber)
		w.resourceUsage.chargedSubscriberCount = n
	}
}

// releaseSubscriptionCharge deducts an ended subscription from the table memory that is charged to
// its session. There is one exception: if the subscription is kept and the budget is nearly
// exhausted, the charge remains, because a kept subscription stays in the tables for
// eventstore.SubscriptionKeepDuration.
func (w *Worker) releaseSubscriptionCharge(slot uint32, id uint64) {
	if !w.isKept(slot, id) ||
		!w.config.Realms.Tables.NeedsReserve(w.subscriptionsByID.get(id).tableBytes()+
			w.subscriptionsByID.get(id).keptTableBytes()) {
		w.resourceUsage.tableMemory.add(slot, -w.subscriptionsByID.get(id).tableBytes())
	}
}

// userChargedForRetained returns the user to which a session's retained event is charged, or 0 to
// charge the session itself. The user is charged only while the budget for retained events is
// nearly exhausted. Charging the user prevents a client from getting a fresh share of the budget by
// reconnecting.
func (w *Worker) userChargedForRetained(session uint64) route.UserKey {
	const largestEvent = 64 << 10 // an upper bound that includes the event's filter and bookkeeping
	if !w.config.Realms.Retained.NeedsReserve(largestEvent) {
		return 0
	}

	slot, open := w.sessionByID(session)
	if !open {
		return 0
	}

	s := &w.sessions.sessions[slot]
	login := w.loginOf(s.realm, s.authID, s.authSource)
	if login.Anonymous {
		return 0
	}
	return login.User
}
