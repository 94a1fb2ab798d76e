package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The heap returns events by due time, and events with equal times in insertion order, with pushes
// and pops interleaved.
func TestEventsInOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	type planned struct {
		at     int64
		number int
	}
	var h eventHeap
	var sorted []planned
	var popped planned
	number := 0
	now := int64(0)

	for range 20000 {
		if len(sorted) == 0 || rnd.IntN(100) < 52 {
			p := planned{now + rnd.Int64N(20), number}
			number++
			h.push(scheduledEvent{dueAt: p.at, callback: func() { popped = p }})
			at, _ := slices.BinarySearchFunc(sorted, p.at+1, func(x planned, at int64) int { return int(x.at - at) })
			sorted = slices.Insert(sorted, at, p)
			continue
		}

		at, ok := h.nextEventTime()
		e := h.pop()
		e.callback()

		if !ok {
			t.Fatalf("the heap reports no next event, want %+v", sorted[0])
		}
		if at != e.dueAt {
			t.Fatalf("the heap announced the time %d, want %d as in the event that it then popped", at, e.dueAt)
		}
		if popped != sorted[0] {
			t.Fatalf("the heap popped %+v, want the earliest event, %+v", popped, sorted[0])
		}

		now = at
		sorted = sorted[1:]
	}

	for range sorted {
		h.pop()
	}
	if _, ok := h.nextEventTime(); ok {
		t.Error("the heap has a next event after all were popped, want it empty")
	}
}
