package session

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// The heap against a sorted list.
func TestTimersFireInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h Timers
		var twin []int64
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			if rapid.IntRange(0, 2).Draw(t, "what") > 0 {
				at := rapid.Int64Range(1, 50).Draw(t, "at")
				h.Add(Timer{DueAt: at})
				twin = append(twin, at)
				slices.Sort(twin)
			} else {
				now := rapid.Int64Range(0, 60).Draw(t, "now")
				for {
					got, ok := h.PopDue(now)
					if want := len(twin) > 0 && twin[0] <= now; ok != want {
						t.Fatalf("due at %d: %v, want %v", now, ok, want)
					}
					if !ok {
						break
					}
					if got.DueAt != twin[0] {
						t.Fatalf("%d, want %d", got.DueAt, twin[0])
					}
					twin = twin[1:]
				}
			}
			next := int64(0)
			if len(twin) > 0 {
				next = twin[0]
			}
			if h.EarliestDeadline() != next {
				t.Fatalf("next is %d, want %d", h.EarliestDeadline(), next)
			}
		}
	})
}

// Pruning frees obsolete timers, and the remaining ones still fire in order.
func TestPrunedTimersFireInOrder(t *testing.T) {
	var h Timers
	var want []int64
	for i := range int64(20 * minTimersToPrune) {
		x := Timer{DueAt: 1 + i*7919%10_007, Key: uint64(i % 10)}
		h.RemoveObsolete(func(x Timer) bool { return x.Key != 0 })
		h.Add(x)
		if x.Key == 0 {
			want = append(want, x.DueAt)
		}
	}
	if len(h.heap) > 2*len(want) {
		t.Errorf("%d timers are kept for %d that count", len(h.heap), len(want))
	}
	var got []int64
	for x, ok := h.PopDue(1 << 62); ok; x, ok = h.PopDue(1 << 62) {
		if x.Key == 0 {
			got = append(got, x.DueAt)
		}
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d timers fired, in order: %v", len(got), len(want), slices.IsSorted(got))
	}
}
