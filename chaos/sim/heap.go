package sim

// scheduledEvent is a function call, a loop iteration or a pipe's next delivery, at a simulated
// time. Events with equal times run in the order in which they were scheduled.
type scheduledEvent struct {
	dueAt    int64
	callback func()
	loop     *loop
	pipe     *pipe
}

// eventHeap is a 4-ary min-heap of simulation events. Only the keys move during heap operations,
// which is cheap because they contain no pointers. The events stay in place in a separate slice.
type eventHeap struct {
	keys               []eventKey
	events             []scheduledEvent
	freeIndexes        []uint32
	lastSequenceNumber uint64
}

type eventKey struct {
	dueAt          int64
	sequenceNumber uint64
	eventIndex     uint32
}

func (k *eventKey) isBefore(o *eventKey) bool {
	return k.dueAt < o.dueAt || (k.dueAt == o.dueAt && k.sequenceNumber < o.sequenceNumber)
}

// nextEventTime returns the time of the next event, or false if there is none.
func (h *eventHeap) nextEventTime() (at int64, ok bool) {
	if len(h.keys) == 0 {
		return 0, false
	}
	return h.keys[0].dueAt, true
}

func (h *eventHeap) push(e scheduledEvent) {
	h.lastSequenceNumber++
	k := eventKey{dueAt: e.dueAt, sequenceNumber: h.lastSequenceNumber}
	if n := len(h.freeIndexes); n > 0 {
		k.eventIndex = h.freeIndexes[n-1]
		h.freeIndexes = h.freeIndexes[:n-1]
		h.events[k.eventIndex] = e
	} else {
		k.eventIndex = uint32(len(h.events))
		h.events = append(h.events, e)
	}

	// Sift the new key up from the end.
	h.keys = append(h.keys, k)
	i := len(h.keys) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !k.isBefore(&h.keys[up]) {
			break
		}
		h.keys[i] = h.keys[up]
		i = up
	}
	h.keys[i] = k
}

// pop removes and returns the next event. The heap must not be empty.
func (h *eventHeap) pop() (e scheduledEvent) {
	eventIndex := h.keys[0].eventIndex
	e = h.events[eventIndex]
	h.events[eventIndex] = scheduledEvent{}
	h.freeIndexes = append(h.freeIndexes, eventIndex)

	last := len(h.keys) - 1
	k := h.keys[last]
	h.keys = h.keys[:last]
	if last == 0 {
		return e
	}

	// Sift the former last key down from the root.
	i := 0
	for {
		firstChild := 4*i + 1
		if firstChild >= last {
			break
		}

		earliestChild := firstChild
		for j := firstChild + 1; j < min(firstChild+4, last); j++ {
			if h.keys[j].isBefore(&h.keys[earliestChild]) {
				earliestChild = j
			}
		}
		if !h.keys[earliestChild].isBefore(&k) {
			break
		}

		h.keys[i] = h.keys[earliestChild]
		i = earliestChild
	}
	h.keys[i] = k

	return e
}
