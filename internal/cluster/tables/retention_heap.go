package tables

import "container/heap"

// The sort orders of an entryHeap. An entry can be in one heap of each order.
const (
	heapByExpiry        = iota // the earliest deadline first
	heapByEvictionOrder        // the oldest tombstone first, except that the tombstones written by Clear come last
	heapOfClosedRealms         // the same order, across realms
	numHeaps
)

// entryHeap is a priority queue of retained events from which any entry can be removed.
type entryHeap struct {
	heapKind int
	entries  []*retainedEntry
}

func (h *entryHeap) peek() *retainedEntry { return h.entries[0] }

func (h *entryHeap) add(k *retainedEntry) { heap.Push(h, k) }

// remove does nothing if k is not in the heap.
func (h *entryHeap) remove(k *retainedEntry) {
	if at := k.heapIndexes[h.heapKind]; at != 0 {
		heap.Remove(h, at-1)
	}
}

func (h *entryHeap) Len() int { return len(h.entries) }

func (h *entryHeap) Less(i, j int) bool {
	a := h.entries[i]
	b := h.entries[j]
	if h.heapKind == heapByExpiry {
		return a.expiresAt < b.expiresAt
	}
	if isClearTombstone(a.event) != isClearTombstone(b.event) {
		return isClearTombstone(b.event)
	}
	return b.event.Newer(a.event)
}

func (h *entryHeap) Swap(i, j int) {
	h.entries[i], h.entries[j] = h.entries[j], h.entries[i]
	h.entries[i].heapIndexes[h.heapKind] = i + 1
	h.entries[j].heapIndexes[h.heapKind] = j + 1
}

func (h *entryHeap) Push(x any) {
	k := x.(*retainedEntry)
	h.entries = append(h.entries, k)
	k.heapIndexes[h.heapKind] = len(h.entries)
}

func (h *entryHeap) Pop() any {
	last := len(h.entries) - 1
	k := h.entries[last]
	h.entries[last] = nil
	h.entries = h.entries[:last]
	k.heapIndexes[h.heapKind] = 0
	return k
}
