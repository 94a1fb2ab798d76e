package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/route"
)

// Accounting for the budget of the tables. The cluster loop charges the elements of all nodes. A worker adds the
// proposals that are in flight and its sessions' subscriptions, and refuses requests that do not fit.

// subscriberBytes is the memory of a session in a subscription's list.
const subscriberBytes = 48

const tablesFullText = "the cluster's memory for subscriptions, registrations and testaments is exhausted (limits.tables_total); " +
	"release some, or ask the operator to raise the limit"

func (t subscription) cost() int { return route.InterestCost(t.realm.Name, t.match, t.topic) }

func (t subscription) keepCost() int { return route.KeepCost(t.realm.Name, t.match, t.topic) }

func (x *registration) cost(realm *route.Realm) int {
	return route.RegistrationCost(realm.Name, x.match, x.uri)
}

// mayAddEntry reports whether the session may add that many bytes to the tables, and counts a refusal.
func (w *Worker) mayAddEntry(slot uint32, bytes int, lingers bool) bool {
	b := &w.config.Realms.Tables
	if !b.NeedsReserve(bytes) {
		return true
	}
	s, pending := &w.slots.sessions[slot], w.proposals.of[slot]
	r := route.Request{
		Bytes: bytes, Session: w.holding(slot) + pending.all()*bytes, Realm: s.realm.TableBytes(),
		Templated: s.realm.Templated(), Lingers: lingers,
	}
	if l := w.wills[slot]; l != nil {
		r.Session += route.DirectoryCost(l.count(), l.bytes)
	}
	if b.Admits(r) {
		return true
	}
	w.stats.Limited[route.LimitTables]++
	return false
}

// holding returns the estimated memory of a session's subscriptions and registrations. It is tracked only from the first
// time that the session needs the reserve, so other sessions take no memory for it.
func (w *Worker) holding(slot uint32) int {
	bytes, tracked := w.usage.tableBytes[slot]
	if tracked {
		return bytes
	}
	s := &w.slots.sessions[slot]
	w.local.EachHeld(broker.Slot(slot), func(id uint64) bool {
		bytes += w.topics.get(id).cost()
		return true
	})
	for at := s.registrations; at != 0; at = w.registrations.all[at].next {
		bytes += w.registrations.all[at].cost(s.realm)
	}
	for _, m := range w.slots.rooms.of[slot] {
		bytes += m.bytes
	}
	w.usage.tableBytes[slot] = bytes
	return bytes
}

// maySubscribe reports whether the budget has room for a subscription. e is its entry in the index, if any. A repeated
// SUBSCRIBE adds nothing.
func (w *Worker) maySubscribe(slot uint32, t subscription, e *broker.Entry, keep bool) bool {
	bytes, lingers := 0, keep && (e == nil || w.recovery.keeping.count[e.ID] == 0)
	switch {
	case e == nil || e.Workers == 0:
		bytes = t.cost()
	case !w.local.Has(e.ID, broker.Slot(slot)):
		bytes = subscriberBytes
	}
	if lingers {
		bytes += t.keepCost()
	}
	return bytes == 0 || w.mayAddEntry(slot, bytes, lingers)
}

// mayKeep reports whether the session may mark those of the subscriptions as kept that it holds.
func (w *Worker) mayKeep(slot uint32, ids []uint64) bool {
	bytes := 0
	for _, id := range ids {
		if t, held := w.topics.lookup(id); held && w.recovery.keeping.count[id] == 0 {
			bytes += t.keepCost()
		}
	}
	return bytes == 0 || w.mayAddEntry(slot, bytes, true)
}

// chargeSubscribers brings the budget up to date with the number of (session, subscription) pairs of this worker.
func (w *Worker) chargeSubscribers() {
	if n := w.local.Pairs() + 2*len(w.recovery.keeping.by); n != w.usage.subscribers {
		w.config.Realms.Tables.Add((n - w.usage.subscribers) * subscriberBytes)
		w.usage.subscribers = n
	}
}

// refund reduces what the session holds by a subscription that it has given up. A kept subscription stays in the
// tables for resume_grace, so while the reserve is in use it still counts against the session.
func (w *Worker) refund(slot uint32, id uint64) {
	if !w.isKept(slot, id) || !w.config.Realms.Tables.NeedsReserve(w.topics.get(id).cost()+w.topics.get(id).keepCost()) {
		w.usage.addTableBytes(slot, -w.topics.get(id).cost())
	}
}
