package broker

import "kleeblatt/internal/pagedarray"

// NoSlot is an invalid slot. In a slice returned by [Local.Subscribers], it marks a session that
// has since been removed.
const NoSlot = ^Slot(0)

// Local maps between the sessions of one worker and their subscriptions. It is owned by that
// worker. The zero value is empty and ready to use.
//
// Each (session, subscription) pair is an edge, which is stored at a known position in the
// subscription's list and in the session's ring. An edge can therefore be found from either end and
// unlinked without scanning either list.
//
//	subscription 7:  slots  [ 3 | · | 5 | ... ]      · removed: compacted on the next read
//	                 edges  [ a | - | c | ... ]
//	session 5:       first ▶ c ⇄ f ⇄ (c)             in subscription order
//
// A session with one subscription takes 32 bytes if other sessions share the subscription, and
// about 100 more if they do not.
type Local struct {
	ids  map[uint64]uint32 // subscription id → its place in subs; never ranged over
	subs pagedarray.Array[subscription]
	held pagedarray.Array[pagedarray.Ring] // of edges, by Slot
	edge pagedarray.Rings[edge]            // place 0 is never used: it means none

	subsUsed, edgesUsed uint32   // places ever used
	subsFree            []uint32 // places to use again, last first
	edgesFree           uint32   // a list through edge.sub
	pairs               int
}

// subscription is the list of those who hold it. slots and edges are parallel; where someone left, slots has
// NoSlot.
type subscription struct {
	id    uint64
	slots []Slot
	edges []uint32
	left  int // how many left since the list was last closed up
}

// edge: subs.At(sub).edges[place] is this one. Those that are free are a list through sub.
type edge struct{ sub, place uint32 }

// keepCap is up to which capacity the lists of a subscription that went are kept for the next: enough for
// small ones that come and go not to allocate.
const keepCap = 16

// Add subscribes s to the subscription id. added is false if s was already subscribed. first
// reports whether s is the first subscriber on this worker.
func (l *Local) Add(id uint64, s Slot) (first, added bool) {
	i, known := l.ids[id]
	if !known {
		i = l.openSub(id)
	} else if l.find(i, s) != 0 {
		return false, false
	}
	sub := l.subs.At(i)
	if sub.left > 0 && len(sub.slots) == cap(sub.slots) {
		l.closeUp(sub)
	}
	e := l.openEdge()
	*l.edge.Value(e) = edge{sub: i, place: uint32(len(sub.slots))}
	sub.slots = append(sub.slots, s)
	sub.edges = append(sub.edges, e)
	l.edge.PushBack(l.held.Make(uint32(s)), e)
	l.pairs++
	return !known, true
}

// Remove unsubscribes s from the subscription id. removed is false if s was not subscribed. last
// reports whether s was the last subscriber on this worker.
func (l *Local) Remove(id uint64, s Slot) (last, removed bool) {
	i, known := l.ids[id]
	if !known {
		return false, false
	}
	e := l.find(i, s)
	if e == 0 {
		return false, false
	}
	return l.remove(e, s), true
}

// RemoveAll removes all subscriptions of s, in subscription order. For each one it calls each, with
// last set if s was the last subscriber on this worker. each must not modify l.
func (l *Local) RemoveAll(s Slot, each func(id uint64, last bool)) {
	h := l.held.MaybeAt(uint32(s))
	for h != nil && h.First != 0 {
		id := l.subs.At(l.edge.Value(h.First).sub).id
		each(id, l.remove(h.First, s))
	}
}

// Subscribers returns the subscribers of id in subscription order. The slice belongs to l and is
// valid until the next call of Add or Subscribers. A Remove in the meantime replaces the removed
// session with [NoSlot].
func (l *Local) Subscribers(id uint64) []Slot {
	i, known := l.ids[id]
	if !known {
		return nil
	}
	sub := l.subs.At(i)
	if sub.left > 0 {
		l.closeUp(sub) // never dearer than the walk over the list for which it was asked
	}
	return sub.slots
}

// Count returns the number of subscribers of id.
func (l *Local) Count(id uint64) int {
	i, known := l.ids[id]
	if !known {
		return 0
	}
	sub := l.subs.At(i)
	return len(sub.slots) - sub.left
}

// Has reports whether s is subscribed to id.
func (l *Local) Has(id uint64, s Slot) bool {
	i, known := l.ids[id]
	return known && l.find(i, s) != 0
}

// Held returns the number of subscriptions of s.
func (l *Local) Held(s Slot) int {
	if h := l.held.MaybeAt(uint32(s)); h != nil {
		return int(h.N)
	}
	return 0
}

// EachHeld iterates over the subscriptions of s in subscription order. yield must not modify l.
func (l *Local) EachHeld(s Slot, yield func(id uint64) bool) {
	h := l.held.MaybeAt(uint32(s))
	if h == nil {
		return
	}
	e := h.First
	for range h.N {
		if !yield(l.subs.At(l.edge.Value(e).sub).id) {
			return
		}
		e = l.edge.Next(e)
	}
}

// Len returns the number of subscriptions that have at least one subscriber.
func (l *Local) Len() int { return len(l.ids) }

// Pairs returns the number of (session, subscription) pairs.
func (l *Local) Pairs() int { return l.pairs }

// scanFactor is how many places of a subscription's list are scanned in the time of one step along a
// session's ring.
const scanFactor = 8

// find is the edge between the subscription at i and s, 0 if there is none. It walks the shorter of the two
// lists, which over all m pairs has at most √2m steps on average.
func (l *Local) find(i uint32, s Slot) uint32 {
	h := l.held.MaybeAt(uint32(s))
	if h == nil || h.N == 0 {
		return 0
	}
	sub := l.subs.At(i)
	if len(sub.slots) <= scanFactor*int(h.N) {
		for place, other := range sub.slots {
			if other == s {
				return sub.edges[place]
			}
		}
		return 0
	}
	e := h.First
	for range h.N {
		if l.edge.Value(e).sub == i {
			return e
		}
		e = l.edge.Next(e)
	}
	return 0
}

// remove takes the edge of s out of both its lists and reports whether its subscription went with it.
func (l *Local) remove(e uint32, s Slot) (last bool) {
	x := *l.edge.Value(e)
	l.edge.Remove(l.held.At(uint32(s)), e)
	l.closeEdge(e)
	l.pairs--
	sub := l.subs.At(x.sub)
	sub.slots[x.place] = NoSlot
	sub.left++
	if last = sub.left == len(sub.slots); last {
		l.closeSub(x.sub)
	}
	return last
}

// closeUp takes the gaps out of the list and gives memory back when three quarters of it are unused.
func (l *Local) closeUp(sub *subscription) {
	n := 0
	for place, s := range sub.slots {
		if s != NoSlot {
			e := sub.edges[place]
			l.edge.Value(e).place = uint32(n)
			sub.slots[n], sub.edges[n] = s, e
			n++
		}
	}
	sub.slots, sub.edges, sub.left = sub.slots[:n], sub.edges[:n], 0
	if cap(sub.slots) > keepCap && n < cap(sub.slots)/4 {
		sub.slots = append(make([]Slot, 0, 2*n), sub.slots...)
		sub.edges = append(make([]uint32, 0, 2*n), sub.edges...)
	}
}

func (l *Local) openSub(id uint64) uint32 {
	if l.ids == nil {
		l.ids = make(map[uint64]uint32)
	}
	var i uint32
	if n := len(l.subsFree); n > 0 {
		i, l.subsFree = l.subsFree[n-1], l.subsFree[:n-1]
	} else {
		i = l.subsUsed
		l.subsUsed++
	}
	l.subs.Make(i).id = id
	l.ids[id] = i
	return i
}

func (l *Local) closeSub(i uint32) {
	sub := l.subs.At(i)
	delete(l.ids, sub.id)
	if cap(sub.slots) > keepCap {
		*sub = subscription{}
	} else {
		*sub = subscription{slots: sub.slots[:0], edges: sub.edges[:0]}
	}
	l.subsFree = append(l.subsFree, i)
}

func (l *Local) openEdge() uint32 {
	e := l.edgesFree
	if e != 0 {
		l.edgesFree = l.edge.Value(e).sub
		return e
	}
	l.edgesUsed++
	l.edge.Make(l.edgesUsed)
	return l.edgesUsed
}

func (l *Local) closeEdge(e uint32) {
	*l.edge.Value(e) = edge{sub: l.edgesFree}
	l.edgesFree = e
}
