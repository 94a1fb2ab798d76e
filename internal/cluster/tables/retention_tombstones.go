package tables

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A tombstone is a retained event with Void set. The tombstone of an expired or refused event has
// that event's filter, so the next event with the same filter replaces it.
//
// The tombstone of Clear must hide the topic's older events of every filter, including those that
// only an absent node has. It has a filter of its own that admits every session, so later events do
// not replace it, and nodes of release 0.2 hide the same events.
//
// Tombstones do not count toward the limits for events, so a full realm can be cleared. At their
// own limit, the oldest tombstone of an expired or refused event is dropped, because expiry cannot
// fail. If there is none, Clear fails. The tombstone of a Clear is dropped only if several nodes
// have exceeded the limit together. If the node's budget is exhausted, Clear also drops those of
// closed realms, which would otherwise never make room, as long as they outnumber the tombstones of
// its own realm.

const (
	// defaultMaxTombstones is the default limit on a realm's tombstones, which is enough to clear
	// every topic of a full realm.
	defaultMaxTombstones = defaultMaxRetainedEvents
	// tombstoneBudgetDivisor is the ratio of the node's budget for retained events to its separate
	// budget for tombstones.
	tombstoneBudgetDivisor = 2
	// realmOverheadBytes estimates the memory of a realm that has only tombstones, without the
	// tombstones and the name.
	realmOverheadBytes = 2048
	// clearPlaceholderRole is a placeholder authrole, which the filter of a Clear tombstone
	// excludes so that it differs from the filters of publications.
	clearPlaceholderRole = "\x00"
)

// tombstoneUsage tracks the number and memory of the tombstones of retained events on this node.
type tombstoneUsage struct {
	realms            map[string]*realmTombstones // the tombstones of each realm that has any, by the realm's name
	inClosedRealms    entryHeap                   // the tombstones of expired and refused events in closed realms
	budget            route.Budget
	evictedClearCount uint64
}

type realmTombstones struct {
	realm         *route.Realm // the open realm, or a placeholder
	evictionQueue entryHeap
	bytes         int // the memory of the tombstones, including realmOverhead
}

// realmOverhead returns the bytes that a realm's first tombstone costs in addition.
func realmOverhead(r *route.Realm) int { return realmOverheadBytes + len(r.Name) }

var clearTombstoneFilter = topics.Filter{
	Has:             topics.HasExcludeAuthRole,
	ExcludeAuthRole: [][]byte{[]byte(clearPlaceholderRole)},
}

// isClearTombstone reports whether e is a tombstone written by Clear. Unlike any publication, such
// a tombstone has no publisher.
func isClearTombstone(e *topics.RetainedEvent) bool {
	return e.Void && e.Publisher == 0 && len(e.Filter.ExcludeAuthRole) == 1 &&
		string(e.Filter.ExcludeAuthRole[0]) == clearPlaceholderRole
}

// clearTombstoneOf returns the tombstone of a topic's last Clear, or nil.
func clearTombstoneOf(r *route.Realm, topic string) *topics.RetainedEvent {
	if e := r.Retained().Get(topic, &clearTombstoneFilter); e != nil && isClearTombstone(e) {
		return e
	}
	return nil
}

// hasNewerClearTombstone reports whether the topic has a Clear tombstone that is newer than e.
func hasNewerClearTombstone(r *route.Realm, topic string, e *topics.RetainedEvent) bool {
	tombstone := clearTombstoneOf(r, topic)
	return tombstone != nil && tombstone.Newer(e)
}

// Clear deletes the retained events of a topic. It writes a tombstone even if this node has no such
// events, because another node may have some. The parameter clock is the tombstone's version, and
// newer events stay. If a limit prevents the tombstone, Clear returns that limit and deletes
// nothing.
func (ret *Retention) Clear(realm, topic string, clock uint64, out []Effect) ([]Effect, route.Limit) {
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagRetain | wire.FlagTombstone,
		Realm:      wamp.UnsafeBytes(realm),
		URI:        wamp.UnsafeBytes(topic),
		ID:         topics.Prefers(ret.nodeNameHash, clock)%wamp.MaxID + 1,
		Filter:     clearTombstoneFilter,
		Serializer: wamp.MsgPack,
	}
	x := wire.Element{
		Realm:             realm,
		HybridClock:       clock,
		PublisherNodeName: ret.config.NodeName,
		Frame:             string(wire.AppendFrame(nil, &f)),
	}
	r, e := ret.parseLocalEvent(&x)
	if e == nil {
		return out, route.NoLimit
	}

	if ahead := eventAhead(r, e, e); ahead != nil {
		return ret.replicateWinner(ahead, out), route.NoLimit
	}

	if clearTombstoneOf(r, topic) == nil {
		var fits bool
		out, fits = ret.evictTombstonesToFit(r, 1, estimateEventMemory(e), out)
		if !fits {
			ret.stats.Limited[route.LimitRetainedTombstones]++
			return out, route.LimitRetainedTombstones
		}
	}

	ret.recentPublications.recordPublication(e)
	return ret.storeLocalEvent(r, &x, e, ret.now, out), route.NoLimit
}

// removeClearedEvents discards the events and tombstones that the tombstone of a Clear hides.
func (ret *Retention) removeClearedEvents(r *route.Realm, tombstone *topics.RetainedEvent, out []Effect) []Effect {
	for e := range r.Retained().Of(tombstone.Topic).OldestFirst {
		if !tombstone.Newer(e) {
			break
		}
		out = ret.removeEntry(ret.entries[e], out)
	}
	return out
}

// Fits reports whether a node-wide budget of this size would hold the events and the
// tombstones without its last quarter, which is a reserve.
func (ret *Retention) Fits(budgetBytes int64) bool {
	unreserved := budgetBytes / 4 * 3
	return ret.config.Realms.Retained.Used() <= unreserved &&
		ret.tombstoneUsage.budget.Used() <= unreserved/tombstoneBudgetDivisor
}

// evictTombstonesToFit drops tombstones of expired and refused events until the realm has capacity
// for n more tombstones of the given total size. It reports whether it has freed enough.
func (ret *Retention) evictTombstonesToFit(r *route.Realm, n, bytes int, out []Effect) (_ []Effect, fits bool) {
	budget := &ret.tombstoneUsage.budget
	budget.SetLimit(ret.config.Realms.Retained.Limit() / tombstoneBudgetDivisor)
	for {
		var held realmTombstones
		request := reserve.Request{Amount: int64(bytes), RealmOnly: true, Templated: r.Templated()}
		if x := ret.tombstoneUsage.realms[r.Name]; x != nil {
			held = *x
		} else if n > 0 {
			request.Amount += int64(realmOverhead(r))
		}
		request.Realm = int64(held.bytes)

		isBelowRealmLimit := held.evictionQueue.Len()+n <= ret.config.MaxTombstonesPerRealm
		switch closed := &ret.tombstoneUsage.inClosedRealms; {
		case isBelowRealmLimit && budget.Admits(request):
			return out, true
		case held.evictionQueue.Len() > 0 && !isClearTombstone(held.evictionQueue.peek().event):
			out = ret.evictTombstone(held.evictionQueue.peek(), out)
		case n > 0 && isBelowRealmLimit && closed.Len() > held.evictionQueue.Len():
			out = ret.evictTombstone(closed.peek(), out)
		default:
			return out, false
		}
	}
}

// trimTombstones evicts tombstones until a realm is within its limit, whichever node wrote them.
func (ret *Retention) trimTombstones(r *route.Realm, out []Effect) []Effect {
	x := ret.tombstoneUsage.realms[r.Name]
	if x == nil {
		return out
	}

	out, _ = ret.evictTombstonesToFit(r, 0, 0, out)
	for x.evictionQueue.Len() > ret.config.MaxTombstonesPerRealm {
		out = ret.evictTombstone(x.evictionQueue.peek(), out)
	}
	return out
}

// evictTombstone drops a tombstone early, together with the older events that it has been hiding
// from all subscribers.
func (ret *Retention) evictTombstone(k *retainedEntry, out []Effect) []Effect {
	for e := range k.realm.Retained().Of(k.event.Topic).OldestFirst {
		if k.event.Filter.Has != 0 || !k.event.Newer(e) {
			break
		}
		if !e.Void {
			out = ret.removeEntry(ret.entries[e], out)
		}
	}

	if isClearTombstone(k.event) {
		ret.tombstoneUsage.evictedClearCount++
	}
	ret.stats.Limited[route.LimitRetainedTombstones]++

	out = ret.removeEntry(k, out)
	return append(out,
		Effect{Kind: TxLogNotRetained, Realm: k.realm.Name, Topic: k.event.Topic, Limit: route.LimitRetainedTombstones})
}

// EvictedClearCount returns how many tombstones of Clear were dropped early.
func (ret *Retention) EvictedClearCount() uint64 { return ret.tombstoneUsage.evictedClearCount }

func (ret *Retention) addTombstone(k *retainedEntry) {
	x := ret.tombstoneUsage.realms[k.realm.Name]
	bytes := estimateEventMemory(k.event)
	if x == nil {
		x = &realmTombstones{realm: k.realm, evictionQueue: entryHeap{heapKind: heapByEvictionOrder}}
		ret.tombstoneUsage.realms[k.realm.Name] = x
		bytes += realmOverhead(k.realm)
	}

	x.evictionQueue.add(k)
	ret.indexIfRealmIsClosed(k)
	x.bytes += bytes
	ret.tombstoneUsage.budget.Add(bytes)
	ret.stats.Tombstones++
}

func (ret *Retention) removeTombstone(k *retainedEntry) {
	x := ret.tombstoneUsage.realms[k.realm.Name]
	bytes := estimateEventMemory(k.event)

	ret.tombstoneUsage.inClosedRealms.remove(k)
	x.evictionQueue.remove(k)
	if x.evictionQueue.Len() == 0 {
		delete(ret.tombstoneUsage.realms, k.realm.Name)
		bytes += realmOverhead(k.realm)
	}

	x.bytes -= bytes
	ret.tombstoneUsage.budget.Add(-bytes)
	ret.stats.Tombstones--
}
