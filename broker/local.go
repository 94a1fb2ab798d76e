package broker

import "kleeblatt/internal/base/pagedarray"

// Slot is the index of a session in its worker's session table.
type Slot uint32

// NoSlot is an invalid slot. In a slice returned by [Local.Subscribers], it takes the place of a
// session that has unsubscribed since the slice was returned.
const NoSlot = ^Slot(0)

// Local maps between the sessions of one worker and their subscriptions. It is owned by that
// worker. The zero value is empty and ready to use.
//
// Each (session, subscription) pair is an edge, which is stored at a known position in the
// subscription's list of subscribers and in the session's ring (a circular list of its
// subscriptions). An edge can therefore be found from either end and unlinked without scanning
// either list. A subscription has no list until it gets a second subscriber: its only edge holds
// the session.
//
//	subscription 7:  slots  [ 3 | · | 5 | ... ]      · removed: compacted on the next read
//	                 edges  [ a | - | c | ... ]
//	session 5:       first ▶ c ⇄ f ⇄ (c)             in subscription order
//
// A pair takes 28 bytes if other sessions share the subscription, and 40 bytes if they do not.
type Local struct {
	subscribersByID pagedarray.Map[subscribersRef]
	subscriberLists pagedarray.Array[subscriberList]
	sessionEdges    pagedarray.Array[pagedarray.Ring] // for each session's Slot, the ring of its edges
	// the edges of all sessions; index 0 is never used and means no edge
	edgeRings pagedarray.Rings[subscriptionEdge]

	listsAllocated, edgesAllocated uint32   // the numbers of list and edge indexes that have ever been allocated
	freeListIndexes                []uint32 // a stack of the list indexes that can be reused
	// the index of the first unused edge; the id field of each unused edge holds the index of the
	// next unused edge
	firstFreeEdge         uint32
	subscriptionEdgeCount int
}

// subscribersRef locates the subscribers of a subscription. It is the index of the subscription's
// only edge, or listRefBase plus the index of its subscriber list.
type subscribersRef uint32

const listRefBase subscribersRef = 1 << 31

// subscriberList holds the subscribers of a subscription. slots[i] and edgeIndexes[i] describe the
// same subscriber. The slot of a removed subscriber is NoSlot until the list is compacted.
type subscriberList struct {
	slots        []Slot
	edgeIndexes  []uint32
	removedCount int // the number of subscribers removed since the last compaction
}

// subscriptionEdge records that one session holds one subscription.
type subscriptionEdge struct {
	subscriptionID pagedarray.ID // the subscription ID, or in an unused edge the index of the next unused one
	// the session's position in the subscriber list, or its Slot if the subscription has no list
	positionOrSlot [1]Slot
}

// maxReusedListCap is the largest capacity at which an emptied subscriber list is saved for reuse.
// Reuse avoids allocations when subscriptions with few subscribers are created and deleted.
const maxReusedListCap = 16

func (l *Local) subscriberListAt(r subscribersRef) *subscriberList {
	return l.subscriberLists.At(uint32(r - listRefBase))
}

// Add subscribes s to the subscription id. added is false if s was already subscribed. first
// reports whether s is the first subscriber on this worker.
func (l *Local) Add(id uint64, s Slot) (first, added bool) {
	r := l.subscribersByID.Find(id)
	if r != nil && l.findEdge(id, *r, s) != 0 {
		return false, false
	}

	e := l.allocEdge(id, s)
	l.edgeRings.PushBack(l.sessionEdges.AtOrAllocate(uint32(s)), e)
	l.subscriptionEdgeCount++

	if r == nil {
		l.subscribersByID.Put(id, subscribersRef(e))
		return true, true
	}

	if only := *r; only < listRefBase {
		*r = l.allocList()
		l.appendToList(l.subscriberListAt(*r), uint32(only))
	}
	l.appendToList(l.subscriberListAt(*r), e)
	return false, true
}

// appendToList appends the edge (subscriptionEdge) with index e to a subscriber list. In the edge,
// it replaces the session's Slot with the session's position in the list.
func (l *Local) appendToList(sub *subscriberList, e uint32) {
	if sub.removedCount > 0 && len(sub.slots) == cap(sub.slots) {
		l.compactList(sub)
	}

	x := l.edgeRings.Value(e)
	sub.slots = append(sub.slots, x.positionOrSlot[0])
	sub.edgeIndexes = append(sub.edgeIndexes, e)
	x.positionOrSlot[0] = Slot(len(sub.slots) - 1)
}

// Remove unsubscribes s from the subscription id. removed is false if s was not subscribed. last
// reports whether s was the last subscriber on this worker.
func (l *Local) Remove(id uint64, s Slot) (last, removed bool) {
	r := l.subscribersByID.Find(id)
	if r == nil {
		return false, false
	}

	e := l.findEdge(id, *r, s)
	if e == 0 {
		return false, false
	}

	return l.removeEdge(e, s), true
}

// RemoveAll removes all subscriptions of session s, in subscription order. It calls the callback
// once per subscription, with last set if s was the last subscriber on this worker. The callback
// must not modify l.
func (l *Local) RemoveAll(s Slot, each func(id uint64, last bool)) {
	h := l.sessionEdges.AtOrNil(uint32(s))
	for h != nil && h.First != 0 {
		id := l.edgeRings.Value(h.First).subscriptionID.Get()
		each(id, l.removeEdge(h.First, s))
	}
}

// Subscribers returns the subscribers of id in subscription order. The slice belongs to l and is
// valid until the next call of Add or Subscribers. A Remove in the meantime replaces the removed
// session with [NoSlot].
func (l *Local) Subscribers(id uint64) []Slot {
	r := l.subscribersByID.Find(id)
	if r == nil {
		return nil
	}

	if *r < listRefBase {
		return l.edgeRings.Value(uint32(*r)).positionOrSlot[:]
	}

	sub := l.subscriberListAt(*r)
	if sub.removedCount > 0 {
		// Compacting is affordable here, because the calling code is about to iterate over the
		// list.
		l.compactList(sub)
	}
	return sub.slots
}

// Count returns the number of subscribers of id.
func (l *Local) Count(id uint64) int {
	r := l.subscribersByID.Find(id)
	if r == nil {
		return 0
	}

	if *r < listRefBase {
		return 1
	}

	sub := l.subscriberListAt(*r)
	return len(sub.slots) - sub.removedCount
}

// Has reports whether s is subscribed to id.
func (l *Local) Has(id uint64, s Slot) bool {
	r := l.subscribersByID.Find(id)
	return r != nil && l.findEdge(id, *r, s) != 0
}

// Held returns the number of subscriptions of s.
func (l *Local) Held(s Slot) int {
	if h := l.sessionEdges.AtOrNil(uint32(s)); h != nil {
		return int(h.N)
	}
	return 0
}

// EachHeld iterates over the subscriptions of s in subscription order. yield must not modify l.
func (l *Local) EachHeld(s Slot, yield func(id uint64) bool) {
	h := l.sessionEdges.AtOrNil(uint32(s))
	if h == nil {
		return
	}

	e := h.First
	for range h.N {
		if !yield(l.edgeRings.Value(e).subscriptionID.Get()) {
			return
		}
		e = l.edgeRings.Next(e)
	}
}

// Len returns the number of subscriptions that have at least one subscriber.
func (l *Local) Len() int { return l.subscribersByID.Len() }

// Pairs returns the number of (session, subscription) pairs.
func (l *Local) Pairs() int { return l.subscriptionEdgeCount }

// listScanSpeedRatio is the number of entries of a subscriber list that can be scanned in the time
// that it takes to visit one of a session's subscriptions.
const listScanSpeedRatio = 8

// findEdge returns the edge that records session s as a subscriber of subscription id, or 0 if
// there is none. It scans either the subscription's subscribers or the session's subscriptions,
// whichever is faster. If the worker has m (session, subscription) pairs, a search takes at most
// √2m steps on average.
func (l *Local) findEdge(id uint64, r subscribersRef, s Slot) uint32 {
	if r < listRefBase {
		if l.edgeRings.Value(uint32(r)).positionOrSlot[0] == s {
			return uint32(r)
		}
		return 0
	}

	h := l.sessionEdges.AtOrNil(uint32(s))
	if h == nil || h.N == 0 {
		return 0
	}

	sub := l.subscriberListAt(r)
	if len(sub.slots) <= listScanSpeedRatio*int(h.N) {
		for pos, other := range sub.slots {
			if other == s {
				return sub.edgeIndexes[pos]
			}
		}
		return 0
	}

	e := h.First
	for range h.N {
		if l.edgeRings.Value(e).subscriptionID.Get() == id {
			return e
		}
		e = l.edgeRings.Next(e)
	}
	return 0
}

// removeEdge deletes edge e from the subscriptions of s and from the subscription's subscribers. It
// reports whether s was the last subscriber.
func (l *Local) removeEdge(e uint32, s Slot) (last bool) {
	x := *l.edgeRings.Value(e)
	l.edgeRings.Remove(l.sessionEdges.At(uint32(s)), e)
	l.freeEdge(e)
	l.subscriptionEdgeCount--

	id := x.subscriptionID.Get()
	if r := *l.subscribersByID.Find(id); r >= listRefBase {
		sub := l.subscriberListAt(r)
		sub.slots[x.positionOrSlot[0]] = NoSlot
		sub.removedCount++
		if sub.removedCount < len(sub.slots) {
			return false
		}
		l.freeList(r)
	}

	l.subscribersByID.Delete(id)
	return true
}

// compactList removes the NoSlot entries from a subscriber list, and shrinks the list if three
// quarters of its capacity are unused.
func (l *Local) compactList(sub *subscriberList) {
	n := 0
	for pos, s := range sub.slots {
		if s != NoSlot {
			e := sub.edgeIndexes[pos]
			l.edgeRings.Value(e).positionOrSlot[0] = Slot(n)
			sub.slots[n] = s
			sub.edgeIndexes[n] = e
			n++
		}
	}

	sub.slots = sub.slots[:n]
	sub.edgeIndexes = sub.edgeIndexes[:n]
	sub.removedCount = 0

	if cap(sub.slots) > maxReusedListCap && n < cap(sub.slots)/4 {
		sub.slots = append(make([]Slot, 0, 2*n), sub.slots...)
		sub.edgeIndexes = append(make([]uint32, 0, 2*n), sub.edgeIndexes...)
	}
}

func (l *Local) allocList() subscribersRef {
	i := l.listsAllocated
	if n := len(l.freeListIndexes); n > 0 {
		i = l.freeListIndexes[n-1]
		l.freeListIndexes = l.freeListIndexes[:n-1]
	} else {
		l.subscriberLists.AtOrAllocate(i)
		l.listsAllocated++
	}
	return listRefBase + subscribersRef(i)
}

func (l *Local) freeList(r subscribersRef) {
	if sub := l.subscriberListAt(r); cap(sub.slots) > maxReusedListCap {
		*sub = subscriberList{}
	} else {
		*sub = subscriberList{slots: sub.slots[:0], edgeIndexes: sub.edgeIndexes[:0]}
	}
	l.freeListIndexes = append(l.freeListIndexes, uint32(r-listRefBase))
}

// allocEdge allocates an edge for subscription id and session s, and returns its index.
func (l *Local) allocEdge(id uint64, s Slot) uint32 {
	e := l.firstFreeEdge
	if e != 0 {
		l.firstFreeEdge = uint32(l.edgeRings.Value(e).subscriptionID.Get())
	} else {
		l.edgesAllocated++
		e = l.edgesAllocated
		l.edgeRings.Allocate(e)
	}

	x := l.edgeRings.Value(e)
	x.subscriptionID.Set(id)
	x.positionOrSlot[0] = s
	return e
}

func (l *Local) freeEdge(e uint32) {
	x := l.edgeRings.Value(e)
	x.subscriptionID.Set(uint64(l.firstFreeEdge))
	x.positionOrSlot[0] = NoSlot // a slice that Subscribers has returned may still refer to this entry
	l.firstFreeEdge = e
}
