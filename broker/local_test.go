package broker

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"kleeblatt/internal/testing/testutil"

	"pgregory.net/rapid"
)

// localTwin is the reference model of Local: a list of pairs in insertion order.
type localTwin []pair

type pair struct {
	id uint64
	s  Slot
}

func (l localTwin) subscribers(id uint64) (slots []Slot) {
	for _, p := range l {
		if p.id == id {
			slots = append(slots, p.s)
		}
	}
	return slots
}

func (l localTwin) held(s Slot) (ids []uint64) {
	for _, p := range l {
		if p.s == s {
			ids = append(ids, p.id)
		}
	}
	return ids
}

func TestLocalMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var local Local
		var twin localTwin
		slots := rapid.SampledFrom([]int{2, 40, 5000}).Draw(t, "slots")

		for range rapid.IntRange(1, 300).Draw(t, "edits") {
			p := pair{rapid.Uint64Range(1, 12).Draw(t, "id"), Slot(rapid.IntRange(0, slots-1).Draw(t, "slot"))}
			there := slices.Contains(twin, p)

			switch rapid.IntRange(0, 20).Draw(t, "edit") {
			case 0:
				var last []bool
				var ids []uint64
				local.RemoveAll(p.s, func(id uint64, gone bool) {
					ids = append(ids, id)
					last = append(last, gone)
				})
				if want := twin.held(p.s); !slices.Equal(ids, want) {
					t.Fatalf("removing session %v ended the subscriptions %v, want %v", p.s, ids, want)
				}

				twin = slices.DeleteFunc(twin, func(q pair) bool { return q.s == p.s })
				for i, id := range ids {
					if last[i] != (len(twin.subscribers(id)) == 0) {
						t.Fatalf("RemoveAll reported last=%v for subscription %v, want the opposite", last[i], id)
					}
				}

			case 1, 2, 3, 4, 5, 6, 7:
				last, removed := local.Remove(p.id, p.s)
				twin = slices.DeleteFunc(twin, func(q pair) bool { return q == p })
				if removed != there {
					t.Fatalf("removing %v reported removed=%v, want %v", p, removed, there)
				}
				if want := there && len(twin.subscribers(p.id)) == 0; last != want {
					t.Fatalf("removing %v reported last=%v, want %v", p, last, want)
				}

			case 8, 9, 10:
				if got, want := local.Subscribers(p.id), twin.subscribers(p.id); !slices.Equal(got, want) {
					t.Fatalf("subscribers of %d are %v, want %v", p.id, got, want)
				}

			default:
				first, added := local.Add(p.id, p.s)
				if added == there {
					t.Fatalf("adding %v reported added=%v, want %v", p, added, !there)
				}
				if want := len(twin.subscribers(p.id)) == 0; first != want {
					t.Fatalf("adding %v reported first=%v, want %v", p, first, want)
				}

				if !there {
					twin = append(twin, p)
				}
			}

			if got, want := local.Has(p.id, p.s), slices.Contains(twin, p); got != want {
				t.Fatalf("after an edit of %v, Has returned %v, want %v", p, got, want)
			}
			if local.Pairs() != len(twin) {
				t.Fatalf("after an edit of %v, there are %v pairs, want %v", p, local.Pairs(), len(twin))
			}
			if got, want := local.Held(p.s), len(twin.held(p.s)); got != want {
				t.Fatalf("after an edit of %v, the session has %v subscriptions, want %v", p, got, want)
			}
			if got, want := local.Count(p.id), len(twin.subscribers(p.id)); got != want {
				t.Fatalf("after an edit of %v, the subscription has %v subscribers, want %v", p, got, want)
			}
		}

		for s := range Slot(slots) {
			var ids []uint64
			local.EachHeld(s, func(id uint64) bool {
				ids = append(ids, id)
				return true
			})
			if !slices.Equal(ids, twin.held(s)) {
				t.Fatalf("session %v holds the subscriptions %v, want %v", s, ids, twin.held(s))
			}

			local.RemoveAll(s, func(uint64, bool) {})
		}

		if local.Len() != 0 {
			t.Fatalf("%v subscriptions remain after all sessions left, want none", local.Len())
		}
		if local.Pairs() != 0 {
			t.Fatalf("%v pairs remain after all sessions left, want none", local.Pairs())
		}
	})
}

// A session that unsubscribes and subscribes again is routed to (P6).
func TestP6LeaveAndComeBack(t *testing.T) {
	var l Local
	l.Add(1, 7)

	last, _ := l.Remove(1, 7)
	if !last {
		t.Fatal("removing the only subscriber did not report it as the last")
	}

	first, added := l.Add(1, 7)
	if !first {
		t.Fatal("the returning subscriber was not reported as the first")
	}
	if !added {
		t.Fatal("the returning subscriber was not added")
	}
	if got := l.Subscribers(1); len(got) != 1 {
		t.Fatalf("after subscribing again, the subscribers are %v, want one", got)
	}
}

// Removing a session during an iteration leaves a gap and does not move the others.
func TestRemoveDuringAWalk(t *testing.T) {
	var l Local
	for s := range Slot(10) {
		l.Add(1, s)
	}

	var seen []Slot
	for i, s := range l.Subscribers(1) {
		if s == NoSlot {
			continue
		}
		seen = append(seen, s)
		if i == 2 {
			l.Remove(1, 0)
			l.RemoveAll(5, func(uint64, bool) {})
		}
	}

	if want := []Slot{0, 1, 2, 3, 4, 6, 7, 8, 9}; !slices.Equal(seen, want) {
		t.Fatalf("the iteration visited %v, want %v", seen, want)
	}
	if want := []Slot{1, 2, 3, 4, 6, 7, 8, 9}; !slices.Equal(l.Subscribers(1), want) {
		t.Fatalf("after the iteration, the subscribers are %v, want %v", l.Subscribers(1), want)
	}
}

func TestRemoveOfTheOnlySubscriberDuringAWalk(t *testing.T) {
	var l Local
	l.Add(1, 4)
	l.Add(2, 5)

	walk := l.Subscribers(1)
	l.Remove(1, 4)

	if !slices.Equal(walk, []Slot{NoSlot}) {
		t.Fatalf("after the removal, the iteration sees %v, want one gap", walk)
	}
}

func TestChurnAllocatesNothing(t *testing.T) {
	var l Local
	l.Add(1, 3)
	id := uint64(1)
	cycle := func() {
		for s := range Slot(10) {
			l.Add(1, s)
			l.Add(2+id%3, s)
		}
		if len(l.Subscribers(1)) != 10 {
			t.Fatalf("the subscribers are %v, want 10 of them", l.Subscribers(1))
		}

		for s := range Slot(10) {
			l.Remove(1, s)
			l.RemoveAll(s, func(uint64, bool) {})
		}
		id++
	}

	for range 100 {
		cycle()
	}

	if n := testing.AllocsPerRun(1000, cycle); n != 0 {
		t.Fatalf("subscribing and unsubscribing made %v allocations, want none", n)
	}
}

// A million subscribes and unsubscribes on one worker use no more memory than their peak (P10).
func TestP10ChurnStaysFlat(t *testing.T) {
	var l Local
	for i := range 100_000 {
		s := Slot(i % 1000)
		l.RemoveAll(s, func(uint64, bool) {})
		l.Add(uint64(i), s)
		l.Add(uint64(i%7), s)
	}

	if l.listsAllocated > 7+1 {
		t.Fatalf("the churn allocated %v lists, want at most 8", l.listsAllocated)
	}
	if l.Len() > 1000+7 {
		t.Fatalf("the churn left %v subscriptions, want at most 1007", l.Len())
	}
	if l.edgesAllocated > 2*1000 {
		t.Fatalf("the churn allocated %v edges, want at most 2000", l.edgesAllocated)
	}
}

// BenchmarkLocalMemory reports the bytes per session with one subscription.
func BenchmarkLocalMemory(b *testing.B) {
	const sessions = 1_000_000
	for name, topics := range map[string]uint64{"shared": 10, "own": sessions} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				before := testutil.LiveHeap()
				l := new(Local)
				for s := range Slot(sessions) {
					l.Add(1+uint64(s)%topics, s)
				}
				b.ReportMetric(float64(testutil.LiveHeap()-before)/sessions, "B/session")
				runtime.KeepAlive(l)
			}
		})
	}
}

// BenchmarkLeave measures removing and adding one of many subscribers, with and without a
// publication in between.
func BenchmarkLeave(b *testing.B) {
	for _, n := range []int{10, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var l Local
			for s := range Slot(n) {
				l.Add(1, s)
			}

			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				s := Slot(i * 7919 % n)
				l.Remove(1, s)
				l.Add(1, s)
			}
		})
	}
}
