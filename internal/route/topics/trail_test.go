package topics

import (
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The replay buffer holds every event from Since onward, regardless of evictions. The reference
// model is the list of all events.
func TestTrailIsCompleteSinceReportedTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		trail := NewTrail()
		var all []*HistoryEvent
		now := int64(1)
		if trail.Since() <= now {
			t.Fatal("an empty buffer claims to be complete")
		}

		for range rapid.IntRange(0, 40).Draw(t, "n") {
			now += rapid.Int64Range(0, 20).Draw(t, "later")
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				trail.Certain(now)
			case 1:
				all = append(all, &HistoryEvent{ID: uint64(len(all) + 1000), At: now}) // too large to be kept
				trail.Missed(now)
			case 2:
				trail.Shrink(now-rapid.Int64Range(0, 100).Draw(t, "age"), rapid.IntRange(0, 6000).Draw(t, "bytes"))
			default:
				e := &HistoryEvent{
					ID:   uint64(len(all) + 1),
					At:   now,
					Body: strings.Repeat("x", rapid.IntRange(0, 900).Draw(t, "size")),
				}
				all = append(all, e)
				trail.Add(e)
			}

			bytes := 0
			for _, e := range trail.events {
				bytes += e.size()
			}
			if trail.Bytes() != bytes {
				t.Fatalf("the buffer counts %v bytes, want %v", trail.Bytes(), bytes)
			}
			if trail.Len() != len(trail.events) {
				t.Fatalf("the buffer counts %v events, want %v", trail.Len(), len(trail.events))
			}

			for _, e := range all {
				if e.At >= trail.Since() && !slices.Contains(trail.From(trail.Since()), e) {
					t.Fatalf("the buffer claims completeness since %d, but lacks event %d at %d",
						trail.Since(), e.ID, e.At)
				}
			}
		}
	})
}

// Merging another replica's earlier events yields the union of both, in order and without
// duplicates.
func TestTrailMergesEarlierEvents(t *testing.T) {
	var all []*HistoryEvent
	old := NewTrail()
	young := NewTrail()
	old.Certain(0)
	young.Certain(50)

	for at := int64(0); at < 100; at += 10 {
		e := &HistoryEvent{ID: uint64(at + 1), At: at}
		all = append(all, e)
		old.Add(e)
		if at >= 50 {
			young.Add(e)
		}
	}
	last := &HistoryEvent{ID: 101, At: 100}
	young.Add(last)

	young.Merge(old.From(0), old.Since())

	if young.Since() != 0 {
		t.Errorf("after the merge, the buffer is complete since %v, want 0", young.Since())
	}
	if want := append(all, last); !slices.Equal(young.From(0), want) {
		t.Errorf("after the merge, the buffer holds [%v], want [%v]", namesOf(young.From(0)), namesOf(want))
	}

	if e := young.Last([]uint64{21, 7, 41}); e == nil || e.ID != 41 {
		t.Errorf("the last of a client's events is %+v, want event 41", e)
	}
	if e := young.Last([]uint64{7}); e != nil {
		t.Errorf("Last returned %+v for an unknown id, want no event", e)
	}
	if e := young.Last(nil); e != nil {
		t.Errorf("Last returned %+v for no ids, want no event", e)
	}
}

// Events that arrived after the other replica's response are ordered after its events, even if the
// two have none in common.
func TestTrailKeepsOrder(t *testing.T) {
	trail := NewTrail()
	trail.Certain(30)
	trail.Add(&HistoryEvent{ID: 3, At: 30})

	trail.Merge([]*HistoryEvent{{ID: 1, At: 31}, {ID: 2, At: 32}}, 0) // timestamps from another clock

	for i, e := range trail.From(0) {
		if e.ID != uint64(i+1) {
			t.Fatalf("after the merge, the order is [%v], want [1 2 3]", namesOf(trail.From(0)))
		}
	}
}

// From omits merged events that are older than the requested time, wherever they are in the buffer.
func TestTrailFromOmitsOlderEvents(t *testing.T) {
	trail := NewTrail()
	trail.Add(&HistoryEvent{ID: 1, At: 50})

	trail.Merge([]*HistoryEvent{{ID: 2, At: 10}, {ID: 1, At: 50}, {ID: 3, At: 20}, {ID: 4, At: 60}}, 0)

	if got := namesOf(trail.From(50)); got != namesOf([]*HistoryEvent{{ID: 1, At: 50}, {ID: 4, At: 60}}) {
		t.Errorf("the events from time 50 are [%v], want [1 4]", got)
	}
}

// A gap that another replica has filled stays closed when old events are evicted.
func TestTrailFillsGaps(t *testing.T) {
	trail := NewTrail()
	trail.Certain(0)
	for at := int64(10); at <= 50; at += 10 {
		trail.Add(&HistoryEvent{ID: uint64(at), At: at})
	}

	trail.Missed(45)
	trail.Merge([]*HistoryEvent{{ID: 40, At: 40}, {ID: 45, At: 45}, {ID: 50, At: 50}}, 5)
	trail.Shrink(15, math.MaxInt)

	if trail.Since() != 11 {
		t.Errorf("after the eviction, the buffer is complete since %v, want 11", trail.Since())
	}
	if trail.Len() != 5 {
		t.Errorf("after the eviction, the buffer has %v events, want 5", trail.Len())
	}
}

func TestFairShare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.IntRange(0, 1000), 1, 20).Draw(t, "sizes")
		total := rapid.IntRange(0, 8000).Draw(t, "total")

		share := FairShare(sizes, total)

		sum := 0
		cut := false
		for _, n := range sizes {
			sum += min(n, share)
			cut = cut || n > share
		}
		if sum > total {
			t.Fatalf("a share of %v uses %v bytes, want at most %v", share, sum, total)
		}
		if cut && sum+len(sizes) < total {
			t.Fatalf("a share of %v truncates a buffer, but uses only %v of %v bytes", share, sum, total)
		}
	})
}
