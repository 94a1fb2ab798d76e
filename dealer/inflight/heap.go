package inflight

import "kleeblatt/internal/base/pagedarray"

// deadlineHeap is a binary heap of the calls that have a deadline. It is ordered by deadline and
// then by the call's index, so that equal deadlines have a deterministic order.
type deadlineHeap struct {
	heap []heapEntry
	// for each call, its index in the heap field plus 1, or 0 if it has no deadline
	heapPositionByCall pagedarray.Array[uint32]
}

type heapEntry struct {
	deadline  int64
	callIndex uint32
}

func (h heapEntry) isBefore(e heapEntry) bool {
	return h.deadline < e.deadline || (h.deadline == e.deadline && h.callIndex < e.callIndex)
}

// setDeadline sets the deadline of the call with index i.
func (h *deadlineHeap) setDeadline(i uint32, at int64) {
	w := h.heapPositionByCall.AtOrAllocate(i)
	if *w == 0 {
		h.heap = append(h.heap, heapEntry{})
		*w = uint32(len(h.heap))
	}

	k := int(*w - 1)
	h.heap[k] = heapEntry{at, i}
	h.siftDown(h.siftUp(k))
}

// clearDeadline removes the deadline of the call with index i, if the call has one.
func (h *deadlineHeap) clearDeadline(i uint32) {
	w := h.heapPositionByCall.AtOrNil(i)
	if w == nil || *w == 0 {
		return
	}

	k := int(*w - 1)
	last := len(h.heap) - 1
	*w = 0

	moved := h.heap[last]
	h.heap = h.heap[:last]
	if k < last {
		h.heap[k] = moved
		h.siftDown(h.siftUp(k))
	}
}

func (h *deadlineHeap) siftUp(k int) int {
	d := h.heap[k]
	for k > 0 && d.isBefore(h.heap[(k-1)/2]) {
		h.placeEntry(k, h.heap[(k-1)/2])
		k = (k - 1) / 2
	}
	h.placeEntry(k, d)
	return k
}

func (h *deadlineHeap) siftDown(k int) {
	d := h.heap[k]
	for {
		child := 2*k + 1
		if child >= len(h.heap) {
			break
		}
		if child+1 < len(h.heap) && h.heap[child+1].isBefore(h.heap[child]) {
			child++
		}
		if !h.heap[child].isBefore(d) {
			break
		}

		h.placeEntry(k, h.heap[child])
		k = child
	}
	h.placeEntry(k, d)
}

func (h *deadlineHeap) placeEntry(k int, d heapEntry) {
	h.heap[k] = d
	*h.heapPositionByCall.At(d.callIndex) = uint32(k + 1)
}
