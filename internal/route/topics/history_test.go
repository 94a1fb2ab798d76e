package topics

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func namesOf(events []*HistoryEvent) string {
	var b strings.Builder
	for _, e := range events {
		fmt.Fprintf(&b, "%d ", e.ID)
	}
	return strings.TrimSpace(b.String())
}

// A history holds the newest events that fit its limits. The reference model is the list of all
// events.
func TestHistoryKeepsTheLatest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := History{
			EventsMax: rapid.IntRange(1, 10).Draw(t, "events"),
			BytesMax:  rapid.IntRange(0, 8000).Draw(t, "bytes"),
		}

		var all []*HistoryEvent
		for range rapid.IntRange(0, 30).Draw(t, "n") {
			e := &HistoryEvent{
				ID:   rapid.Uint64Range(1, 40).Draw(t, "id"),
				Body: strings.Repeat("x", rapid.IntRange(0, 1000).Draw(t, "size")),
			}
			if slices.ContainsFunc(h.Events(), func(x *HistoryEvent) bool { return x.ID == e.ID }) {
				h.Add(e)
				continue
			}

			h.Add(e)
			if e.size() <= h.BytesMax {
				all = append(all, e)
			}
		}

		want := []*HistoryEvent{}
		bytes := 0
		for i := len(all) - 1; i >= 0 && len(want) < h.EventsMax; i-- {
			bytes += all[i].size()
			if bytes > h.BytesMax {
				break
			}
			want = slices.Insert(want, 0, all[i])
		}

		got := slices.DeleteFunc(slices.Clone(h.Events()), func(e *HistoryEvent) bool { return e.IsOmission })
		if !slices.Equal(got, want) {
			t.Fatalf("the history holds [%v], want [%v]", namesOf(got), namesOf(want))
		}
		if len(h.publicationIDs) != len(h.Events()) {
			t.Fatalf("the history indexes %v ids, want %v", len(h.publicationIDs), len(h.Events()))
		}
	})
}

// Merging two replicas that each missed part of a sequence restores its order without duplicates,
// in either direction.
func TestMergedHistoriesKeepTheOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all, a, b []*HistoryEvent
		var either []*HistoryEvent
		for i := range rapid.IntRange(0, 30).Draw(t, "n") {
			e := &HistoryEvent{ID: uint64(i + 1)}
			all = append(all, e)

			targets := rapid.IntRange(0, 7).Draw(t, "who") // both, most of the time
			if targets != 1 {
				a = append(a, e)
			}
			if targets != 2 {
				b = append(b, e)
			}
		}

		for _, merged := range [][]*HistoryEvent{MergeHistories(a, b), MergeHistories(b, a)} {
			ids := map[uint64]bool{}
			for _, e := range merged {
				ids[e.ID] = true
			}
			if len(merged) != len(all) {
				t.Fatalf("the merge returned [%v], want the events [%v]", namesOf(merged), namesOf(all))
			}
			if len(ids) != len(all) {
				t.Fatalf("the merged history [%v] has %v distinct ids, want %v", namesOf(merged), len(ids), len(all))
			}

			for _, part := range [][]*HistoryEvent{a, b} {
				either = slices.DeleteFunc(slices.Clone(merged), func(e *HistoryEvent) bool {
					return !slices.Contains(part, e)
				})
				if !slices.Equal(either, part) {
					t.Fatalf("the merged history [%v] does not keep the order of [%v]", namesOf(merged), namesOf(part))
				}
			}
		}
	})
}

// Merging arbitrary replicas never duplicates an event.
func TestMergedHistoriesOfAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		some := rapid.Custom(func(t *rapid.T) (l []*HistoryEvent) {
			for _, id := range rapid.SliceOfN(rapid.Uint64Range(1, 12), 0, 12).Draw(t, "ids") {
				l = append(l, &HistoryEvent{ID: id})
			}
			return l
		})

		h := History{EventsMax: 100, BytesMax: 1 << 20}
		for _, e := range some.Draw(t, "own") {
			h.Add(e)
		}

		want := map[uint64]bool{}
		for _, e := range h.Events() {
			want[e.ID] = true
		}
		others := some.Draw(t, "others")
		for _, e := range others {
			want[e.ID] = true
		}

		h.Merge(others)

		if len(h.Events()) != len(want) {
			t.Fatalf("after the merge, the history holds [%v], want %v events", namesOf(h.Events()), len(want))
		}
		if len(h.publicationIDs) != len(want) {
			t.Fatalf("after the merge, the history indexes %v ids, want %v", len(h.publicationIDs), len(want))
		}
	})
}

func TestHistoryQueries(t *testing.T) {
	var events []*HistoryEvent
	for i, id := range []uint64{50, 20, 90, 10, 70} { // ids are random, so only their position defines the order
		e := &HistoryEvent{ID: id, At: int64(i+1) * 10, Topic: "odd"}
		if i%2 == 1 {
			e.Topic = "even"
		}
		events = append(events, e)
	}
	events[2].Filter = Filter{Has: HasEligibleAuthRole, EligibleAuthRole: [][]byte{[]byte("admin")}}
	ms := int64(1_000_000)

	for _, c := range []struct {
		q    HistoryQuery
		want string
	}{
		{HistoryQuery{AuthRole: "admin"}, "50 20 90 10 70"},
		{HistoryQuery{}, "50 20 10 70"}, // one event is for admins (EVH-11)
		{HistoryQuery{Reverse: true}, "70 10 20 50"},
		{HistoryQuery{Limit: 2}, "50 20"},
		{HistoryQuery{Limit: 2, Reverse: true}, "70 10"},
		{HistoryQuery{From: 20 * ms}, "20 10 70"},
		{HistoryQuery{After: 20 * ms}, "10 70"},
		{HistoryQuery{Before: 20 * ms}, "50"},
		{HistoryQuery{Until: 20 * ms}, "50 20"},
		{HistoryQuery{Until: 20*ms + 1}, "50 20"},
		{HistoryQuery{From: 20*ms + 1}, "10 70"},
		{HistoryQuery{FromID: 10}, "10 70"},
		{HistoryQuery{AfterID: 10}, "70"},
		{HistoryQuery{BeforeID: 10}, "50 20"},
		{HistoryQuery{UntilID: 10}, "50 20 10"},
		{HistoryQuery{FromID: 20, UntilID: 10}, "20 10"},
		{HistoryQuery{AfterID: 20, BeforeID: 70, AuthRole: "admin"}, "90 10"},
		{HistoryQuery{FromID: 10, UntilID: 20}, ""},
		{HistoryQuery{AfterID: 7}, "50 20 10 70"},
		{HistoryQuery{Topic: "even"}, "20 10"},
		{HistoryQuery{Topic: "even", Limit: 1, Reverse: true, Before: 40 * ms}, "20"},
		{HistoryQuery{Topic: "none"}, ""},
	} {
		if got := namesOf(c.q.Select(events)); got != c.want {
			t.Errorf("the query %+v selected [%v], want [%v]", c.q, got, c.want)
		}
	}
}

func TestMergeKeepsTheNewestEvents(t *testing.T) {
	events := func(ids ...uint64) (list []*HistoryEvent) {
		for _, id := range ids {
			list = append(list, &HistoryEvent{ID: id, At: int64(id)})
		}
		return list
	}

	for _, c := range [][3][]uint64{{{1, 2, 3}, {7, 8, 9}, {7, 8, 9}}, {{1, 4, 6}, {1, 5, 7}, {5, 6, 7}}} {
		for i := range 2 {
			h := History{EventsMax: 3, BytesMax: 1 << 20}
			h.Merge(events(c[i]...))
			h.Merge(events(c[1-i]...))

			if !slices.EqualFunc(h.Events(), c[2], func(e *HistoryEvent, id uint64) bool { return e.ID == id }) {
				t.Errorf("merging %v and %v gave [%v], want %v", c[i], c[1-i], namesOf(h.Events()), c[2])
			}
		}
	}
}

func TestOversizedEventDisplacesNothing(t *testing.T) {
	small := func(id uint64) *HistoryEvent { return &HistoryEvent{ID: id, At: int64(id)} }
	large := &HistoryEvent{ID: 2, At: 2, Body: strings.Repeat("x", 5000)}

	for name, addLarge := range map[string]func(h *History){
		"added":  func(h *History) { h.Add(large) },
		"merged": func(h *History) { h.Merge([]*HistoryEvent{large}) },
		"added under a higher limit": func(h *History) {
			h.BytesMax = 8000
			h.Add(large)
			h.BytesMax = 4000
		},
	} {
		h := History{EventsMax: 10, BytesMax: 4000}
		h.Add(small(1))

		addLarge(&h)
		h.Add(small(3))

		if got := namesOf(h.Events()); got != "1 2 3" || !h.Events()[1].IsOmission {
			t.Errorf("%v: the history has [%v], want the events 1 and 3 around the omission 2", name, got)
		}
	}
}

func TestOmissionsAreBounded(t *testing.T) {
	h := History{EventsMax: 2, BytesMax: 4000}
	h.Add(&HistoryEvent{ID: 1})
	add := func(from, until uint64) {
		for id := from; id < until; id++ {
			h.Add(&HistoryEvent{ID: id, IsOmission: true})
		}
	}

	add(2, 1000)
	if first := h.Events()[0]; first.ID != 1 {
		t.Errorf("998 omissions have displaced the events before %d", first.ID)
	}

	add(1000, 10_000)
	if n := len(h.Events()); n > 2000 {
		t.Errorf("the history holds %d omissions, want at most 2,000", n)
	}
}

func TestReplacedEventKeepsItsPlaceAndSurvivesAMerge(t *testing.T) {
	h := History{EventsMax: 3, BytesMax: 1 << 20}
	for id := range uint64(4) {
		h.Add(&HistoryEvent{ID: id + 1, Filter: Filter{Has: HasExcludeAuthID, ExcludeAuthID: [][]byte{[]byte("bob")}}})
	}
	outdated := append([]*HistoryEvent(nil), h.Events()...)

	for _, id := range []uint64{4, 1, 2} {
		h.Replace(id, func(e *HistoryEvent) *HistoryEvent { return &HistoryEvent{ID: e.ID} })
	}

	for _, merged := range [][]*HistoryEvent{
		MergeHistories(outdated, h.Events()), MergeHistories(h.Events(), outdated),
	} {
		if len(merged) != 3 {
			t.Errorf("the merge returned [%v], want 3 events", namesOf(merged))
		}
		if got := namesOf((&HistoryQuery{AuthID: "bob"}).Select(merged)); got != "2 4" {
			t.Errorf("after the merge, bob reads [%v], want the replaced events [2 4]", got)
		}
	}
}

// A new replica begins to get each publisher's events at another point, and interleaves them in its
// own way. The events have no dates.
func TestMergeKeepsTheOrderOfEachPublisher(t *testing.T) {
	const publishers, eventsEach = 3, 6
	rapid.Check(t, func(t *rapid.T) {
		record := func(next, last [publishers]int) (events []*HistoryEvent) {
			turns := slices.Repeat([]int{0, 1, 2}, eventsEach)
			for at, p := range rapid.Permutation(turns).Draw(t, "arrivals") {
				if next[p] <= last[p] {
					events = append(events,
						&HistoryEvent{ID: uint64(10*(p+1) + next[p]), At: int64(at), Publisher: uint64(p + 1)})
					next[p]++
				}
			}
			return events
		}

		var firstOfNew, lastOfOld [publishers]int
		for p := range publishers {
			firstOfNew[p] = rapid.IntRange(1, eventsEach).Draw(t, "first")
			lastOfOld[p] = rapid.IntRange(firstOfNew[p], eventsEach).Draw(t, "last")
		}
		older := record([...]int{1, 1, 1}, lastOfOld)
		newer := record(firstOfNew, [...]int{eventsEach, eventsEach, eventsEach})

		for _, pair := range [][2][]*HistoryEvent{{older, newer}, {newer, older}} {
			merged := MergeHistories(pair[0], pair[1])
			if want := publishers * eventsEach; len(merged) != want {
				t.Fatalf("merging [%s] and [%s] gave [%s], want %d events",
					namesOf(pair[0]), namesOf(pair[1]), namesOf(merged), want)
			}

			latest := map[uint64]uint64{}
			for _, e := range merged {
				if e.ID <= latest[e.Publisher] {
					t.Fatalf("merging [%v] and [%v] gave [%v], in which %v is out of order",
						namesOf(pair[0]), namesOf(pair[1]), namesOf(merged), e.ID)
				}
				latest[e.Publisher] = e.ID
			}
		}
	})
}

// Replicas that get dated events in any order, live or by a merge, end with the newest ones.
func TestDatedEventsAreSortedInAnyOrderOfArrival(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all []*HistoryEvent
		for i := range rapid.IntRange(1, 20).Draw(t, "n") {
			all = append(all, &HistoryEvent{ID: uint64(i + 1), Date: int64(1 + i/2)}) // with ties
		}
		limit := rapid.IntRange(1, len(all)).Draw(t, "limit")
		want := namesOf(all[len(all)-limit:])

		replicas := [2]History{{EventsMax: limit, BytesMax: 1 << 20}, {EventsMax: limit, BytesMax: 1 << 20}}
		live := History{EventsMax: limit, BytesMax: 1 << 20}
		for _, e := range rapid.Permutation(all).Draw(t, "arrivals") {
			replicas[rapid.IntRange(0, 1).Draw(t, "replica")].Add(e)
			live.Add(e)
		}
		replicas[0].Merge(replicas[1].Events())

		if got := namesOf(live.Events()); got != want {
			t.Errorf("a replica that got all events has [%s], want [%s]", got, want)
		}
		if got := namesOf(replicas[0].Events()); got != want {
			t.Errorf("the merged replicas have [%s], want [%s]", got, want)
		}
	})
}

func TestMergeKeepsTheEarliestDateOfAnEvent(t *testing.T) {
	original := []*HistoryEvent{{ID: 1, Date: 10}}
	for name, other := range map[string][]*HistoryEvent{
		"a late retry":  {{ID: 2, Date: 20}, {ID: 1, Date: 30}},
		"an older node": {{ID: 2, Date: 20}, {ID: 1}},
	} {
		for _, merged := range [][]*HistoryEvent{MergeHistories(original, other), MergeHistories(other, original)} {
			if got := namesOf(merged); got != "1 2" {
				t.Errorf("%s: the merge returned [%s], want [1 2]", name, got)
			}
		}
	}
}
