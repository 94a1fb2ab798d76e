package worker

import (
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// The slot table against a map.
func TestSlotIndexAgreesWithMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var numbers []uint64 // by slot
		table := slotIndex{keyOfSlot: func(slot uint32) uint64 { return numbers[slot] }}
		twin := map[uint64]uint32{}
		key := rapid.Uint64Range(0, 40)
		if rapid.Bool().Draw(t, "wide") {
			key = rapid.Uint64()
		}
		for range rapid.IntRange(0, 200).Draw(t, "steps") {
			k := key.Draw(t, "key")
			if slot, ok := twin[k]; !ok {
				numbers = append(numbers, k)
				twin[k] = uint32(len(numbers) - 1)
				table.add(twin[k])
			} else if rapid.Bool().Draw(t, "remove") {
				table.remove(slot)
				delete(twin, k)
			}
			for k, slot := range twin {
				if got, ok := table.get(k); !ok || got != slot {
					t.Fatalf("%d is at %d, %v; want %d", k, got, ok, slot)
				}
			}
			if _, ok := table.get(k + 1<<63); ok {
				t.Fatal("found a key that was never inserted")
			}
			if table.entryCount != len(twin) {
				t.Fatalf("%d entries, want %d", table.entryCount, len(twin))
			}
		}
	})
}

// The heap against a sorted list.
func TestTimersFireInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h timers
		var twin []int64
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			if rapid.IntRange(0, 2).Draw(t, "what") > 0 {
				at := rapid.Int64Range(1, 50).Draw(t, "at")
				h.add(timer{dueAt: at})
				twin = append(twin, at)
				slices.Sort(twin)
			} else {
				now := rapid.Int64Range(0, 60).Draw(t, "now")
				for {
					got, ok := h.popDue(now)
					if want := len(twin) > 0 && twin[0] <= now; ok != want {
						t.Fatalf("due at %d: %v, want %v", now, ok, want)
					}
					if !ok {
						break
					}
					if got.dueAt != twin[0] {
						t.Fatalf("%d, want %d", got.dueAt, twin[0])
					}
					twin = twin[1:]
				}
			}
			next := int64(0)
			if len(twin) > 0 {
				next = twin[0]
			}
			if h.earliestDeadline() != next {
				t.Fatalf("next is %d, want %d", h.earliestDeadline(), next)
			}
		}
	})
}

// The match cache against the index itself, while the tables change.
func TestMatchCacheAgreesWithIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		realms, err := route.NewRealms(route.RealmConfig{Name: "r"}, route.RealmConfig{Name: "s"})
		if err != nil {
			t.Fatal(err)
		}
		var c matchCache
		topic := rapid.SampledFrom([]string{"a", "a.b", "a.c", "b.b", "b"})
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			r := realms.At(rapid.IntRange(0, 1).Draw(t, "realm"))
			name := topic.Draw(t, "topic")
			if rapid.IntRange(0, 3).Draw(t, "what") == 0 {
				s := *r.Cell.Load()
				k := topics.Key{Match: wamp.Match(rapid.IntRange(0, 1).Draw(t, "match")), Topic: name}
				s.Broker = s.Broker.WithWorker(k, uint64(len(name)), rapid.IntRange(0, 2).Draw(t, "worker"),
					rapid.Bool().Draw(t, "on"))
				r.Cell.Store(&s)
				continue
			}
			x := c.realmCacheOf(r)
			m := c.cachedMatches(x, []byte(name))
			if m == nil {
				m = c.computeMatches(x, []byte(name))
			}
			want := r.Cell.Load().Broker.Match([]byte(name), nil)
			var workers topics.WorkerSet
			for _, e := range want {
				workers |= e.Workers
			}
			if !slices.Equal(m.entries, want) || m.workers != workers {
				t.Fatalf("%s: %v, want %v", name, m.entries, want)
			}
		}
	})
}

// Pruning frees obsolete timers, and the remaining ones still fire in order.
func TestPrunedTimersFireInOrder(t *testing.T) {
	var h timers
	var want []int64
	for i := range int64(20 * minTimersToPrune) {
		x := timer{dueAt: 1 + i*7919%10_007, key: uint64(i % 10)}
		h.removeObsolete(func(x timer) bool { return x.key != 0 })
		h.add(x)
		if x.key == 0 {
			want = append(want, x.dueAt)
		}
	}
	if len(h.heap) > 2*len(want) {
		t.Errorf("%d timers are kept for %d that count", len(h.heap), len(want))
	}
	var got []int64
	for x, ok := h.popDue(1 << 62); ok; x, ok = h.popDue(1 << 62) {
		if x.key == 0 {
			got = append(got, x.dueAt)
		}
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d timers fired, in order: %v", len(got), len(want), slices.IsSorted(got))
	}
}
