package broker

import "kleeblatt/internal/route/topics"

// Tidy compacts l to release memory if at least three quarters of its peak capacity is unused, and
// reports whether it did so. It preserves the order of subscribers and of subscriptions. Its
// amortized cost is a small multiple of the cost of the removals that freed the capacity. Tidy must
// not be called during an iteration over l.
func (l *Local) Tidy() bool {
	if !topics.MostlyFree(l.listsAllocated, int(l.listsAllocated)-len(l.freeListIndexes)) &&
		!topics.MostlyFree(l.edgesAllocated, l.subscriptionEdgeCount) {
		return false
	}

	old := *l
	*l = Local{subscriptionEdgeCount: old.subscriptionEdgeCount}
	if old.subscriptionEdgeCount == 0 {
		return true
	}

	l.subscribersByID = old.subscribersByID

	// newEdgeIndex maps the old index of each (session, subscription) pair to its new index.
	newEdgeIndex := make([]uint32, old.edgesAllocated+1)
	sessions := make([]Slot, 0, old.subscriptionEdgeCount)
	copyEdge := func(e uint32, id uint64, s Slot) uint32 {
		newEdgeIndex[e] = l.allocEdge(id, s)
		sessions = append(sessions, s)
		return newEdgeIndex[e]
	}

	for i := range l.subscribersByID.Len() {
		id, r := l.subscribersByID.At(i)
		if e := uint32(*r); *r < listRefBase {
			*r = subscribersRef(copyEdge(e, id, old.edgeRings.Value(e).positionOrSlot[0]))
			continue
		}

		oldList := old.subscriberListAt(*r)
		*r = l.allocList()
		for pos, s := range oldList.slots {
			if s != NoSlot {
				l.appendToList(l.subscriberListAt(*r), copyEdge(oldList.edgeIndexes[pos], id, s))
			}
		}
	}

	for _, s := range sessions {
		if h := l.sessionEdges.AtOrAllocate(uint32(s)); h.N == 0 {
			old.edgeRings.ForEach(old.sessionEdges.At(uint32(s)), func(was uint32) bool {
				l.edgeRings.PushBack(h, newEdgeIndex[was])
				return true
			})
		}
	}

	return true
}
