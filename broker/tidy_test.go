package broker

import (
	"math/rand/v2"
	"slices"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// After most sessions have left, tidying releases their memory. The remaining subscriptions keep
// their order and still work.
func TestTidyPreservesRemainingSubscriptions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var local Local
	before := testutil.LiveHeap()

	const sessions, ids = 5000, 10_000
	for range 100_000 {
		id, s := 1+random.Uint64N(ids), Slot(random.Uint64N(sessions))
		local.Add(id, s)
	}
	full := testutil.LiveHeap() - before

	for s := range Slot(sessions) {
		if s%50 != 0 {
			local.RemoveAll(s, func(uint64, bool) {})
		}
	}

	held := map[Slot][]uint64{}
	subscribers := map[uint64][]Slot{}
	read := func() {
		clear(held)
		clear(subscribers)
		for s := range Slot(sessions) {
			local.EachHeld(s, func(id uint64) bool {
				held[s] = append(held[s], id)
				return true
			})
		}
		for id := range uint64(ids + 1) {
			subscribers[id] = slices.Clone(local.Subscribers(id))
		}
	}

	read()
	wantHeld := held
	wantSubscribers := subscribers
	pairs := local.Pairs()
	held = map[Slot][]uint64{}
	subscribers = map[uint64][]Slot{}

	if !local.Tidy() {
		t.Fatal("the first Tidy found no work, although most sessions have left")
	}
	if local.Tidy() {
		t.Fatal("the second Tidy found work, want none")
	}

	read()
	for s := range Slot(sessions) {
		if !slices.Equal(held[s], wantHeld[s]) {
			t.Fatalf("after Tidy, session %v holds %v, want %v", s, held[s], wantHeld[s])
		}
		if local.Held(s) != len(wantHeld[s]) {
			t.Fatalf("after Tidy, session %v counts %v subscriptions, want %v", s, local.Held(s), len(wantHeld[s]))
		}
	}
	for id := range uint64(ids + 1) {
		if !slices.Equal(subscribers[id], wantSubscribers[id]) {
			t.Fatalf("subscription %d has %v, want %v", id, subscribers[id], wantSubscribers[id])
		}
	}
	if local.Pairs() != pairs {
		t.Errorf("after Tidy, there are %v pairs, want %v", local.Pairs(), pairs)
	}

	// Remove the rest, and drop the test's own copies before measuring the heap.
	for s := range Slot(sessions) {
		for _, id := range wantHeld[s] {
			_, removed := local.Remove(id, s)
			if !removed {
				t.Fatalf("session %d does not hold %d", s, id)
			}
		}
	}
	clear(held)
	clear(subscribers)
	clear(wantHeld)
	clear(wantSubscribers)

	if local.Len() != 0 {
		t.Errorf("%v subscriptions remain after all were removed, want none", local.Len())
	}
	if local.Pairs() != 0 {
		t.Errorf("%v pairs remain after all were removed, want none", local.Pairs())
	}
	if left := testutil.LiveHeap() - before; left > full/4 {
		t.Errorf("%v of %v bytes are still in use, want at most a quarter", left, full)
	}
}
