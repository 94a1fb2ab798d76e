package worker

import (
	"strings"

	"kleeblatt/broker"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Accounting for the budget of the tables. The cluster loop charges the elements of all nodes. A worker adds the
// proposals that are in flight and its sessions' subscriptions, and refuses requests that do not fit.

// The memory of an entry besides its strings, on the node where it originates. TestBudgetsCoverMemory in package node
// compares these with the heap.
const (
	interestBytes     = 560
	registrationBytes = 720
	keepBytes         = 256 // the element and the worker's records; the roster reports its own entry
	directoryBytes    = 256 // a session, a testament, or an element beside a registration
	subscriberBytes   = 48  // a session in a subscription's list
	// A wildcard pattern takes a trie node per component, up to a fixed depth.
	prefixBytes    = 160
	componentBytes = 176
	maxComponents  = 64
)

const tablesFullText = "the cluster's memory for subscriptions, registrations and testaments is exhausted (limits.tables_total); " +
	"release some, or ask the operator to raise the limit"

// entryCost estimates the memory of a table entry. The URI is held by the element and by the index.
func entryCost(fixed int, realm string, match wamp.Match, uri string) int {
	n := len(realm) + 2*len(uri)
	n += fixed + n/8 // the allocator rounds up
	switch match {
	case wamp.Prefix:
		n += prefixBytes + len(uri) // the radix tree has a copy
	case wamp.Wildcard:
		n += componentBytes * min(strings.Count(uri, ".")+1, maxComponents)
	}
	return n
}

func directoryCost(element string) int { return directoryBytes + 2*len(element) }

func (t subscription) cost() int { return entryCost(interestBytes, t.realm.Name, t.match, t.topic) }

func (t subscription) keepCost() int { return entryCost(keepBytes, t.realm.Name, t.match, t.topic) }

func (x *registration) cost(realm *Realm) int {
	return entryCost(registrationBytes, realm.Name, x.match, x.uri)
}

// ChargeElement accounts for an element of any node that is added to the tables, or removed. It opens the element's
// realm, which stays open while it has elements. Retained events have a budget of their own.
func (r *Realms) ChargeElement(element string, add bool) {
	if wire.IsRetained(element) || element == "" {
		return
	}
	e, _ := wire.ParseElement(element) // one of a later version still takes memory
	cost := directoryCost(element)
	switch e.Kind {
	case wire.Interest:
		cost = entryCost(interestBytes, e.Realm, e.Match, e.URI)
	case wire.Registration:
		cost = entryCost(registrationBytes, e.Realm, e.Match, e.URI)
	case wire.Keep:
		cost = entryCost(keepBytes, e.Realm, e.Match, e.URI)
	}
	if !add {
		cost = -cost
	}
	r.Tables.Add(cost)
	if realm := r.Open(e.Realm); realm != nil {
		realm.tableBytes.Add(int64(cost))
	}
}

// mayAddEntry reports whether the session may add that many bytes to the tables, and counts a refusal.
func (w *Worker) mayAddEntry(slot uint32, bytes int, lingers bool) bool {
	b := &w.config.Realms.Tables
	if !b.needsReserve(bytes) {
		return true
	}
	s, pending := &w.sessions[slot], w.proposals.of[slot]
	r := Request{
		Bytes: bytes, Session: w.holding(slot) + pending.all()*bytes, Realm: int(s.realm.tableBytes.Load()),
		Templated: s.realm.Templated(), Lingers: lingers,
	}
	if l := w.wills[slot]; l != nil {
		r.Session += l.count()*directoryBytes + 2*l.bytes
	}
	if b.Admits(r) {
		return true
	}
	w.stats.Limited[LimitTables]++
	return false
}

// holding returns the estimated memory of a session's subscriptions and registrations. It is tracked only from the first
// time that the session needs the reserve, so other sessions take no memory for it.
func (w *Worker) holding(slot uint32) int {
	bytes, tracked := w.holdings[slot]
	if tracked {
		return bytes
	}
	s := &w.sessions[slot]
	w.local.EachHeld(broker.Slot(slot), func(id uint64) bool {
		bytes += w.topics[id].cost()
		return true
	})
	for at := s.registrations; at != 0; at = w.registrations.all[at].next {
		bytes += w.registrations.all[at].cost(s.realm)
	}
	if w.holdings == nil {
		w.holdings = map[uint32]int{}
	}
	w.holdings[slot] = bytes
	return bytes
}

func (w *Worker) addHolding(slot uint32, bytes int) {
	if _, tracked := w.holdings[slot]; tracked {
		w.holdings[slot] += bytes
	}
}

// maySubscribe reports whether the budget has room for a subscription. e is its entry in the index, if any. A repeated
// SUBSCRIBE adds nothing.
func (w *Worker) maySubscribe(slot uint32, t subscription, e *broker.Entry, keep bool) bool {
	bytes, lingers := 0, keep && (e == nil || w.keeping.count[e.ID] == 0)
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
		if t, held := w.topics[id]; held && w.keeping.count[id] == 0 {
			bytes += t.keepCost()
		}
	}
	return bytes == 0 || w.mayAddEntry(slot, bytes, true)
}

// chargeSubscribers brings the budget up to date with the number of (session, subscription) pairs of this worker.
func (w *Worker) chargeSubscribers() {
	if n := w.local.Pairs() + 2*len(w.keeping.by); n != w.subscribers {
		w.config.Realms.Tables.Add((n - w.subscribers) * subscriberBytes)
		w.subscribers = n
	}
}

// refund reduces what the session holds by a subscription that it has given up. A kept subscription stays in the
// tables for resume_grace, so while the reserve is in use it still counts against the session.
func (w *Worker) refund(slot uint32, id uint64) {
	if !w.isKept(slot, id) || !w.config.Realms.Tables.needsReserve(w.topics[id].cost()+w.topics[id].keepCost()) {
		w.addHolding(slot, -w.topics[id].cost())
	}
}
