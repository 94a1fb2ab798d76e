package topics

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kleeblatt/internal/wamp"
)

// The reference model keeps every retained event, and scans them for the latest of each topic.
func TestRetainedAgainstAListOfAll(t *testing.T) {
	topics := []string{"a", "a.b", "a.b.c", "b", "b.b.c"}
	roles := []string{"user", "admin"}
	users := []string{"ann", "bob"}

	rapid.Check(t, func(t *rapid.T) {
		var retained *Retained
		var all []*RetainedEvent
		for i := range rapid.IntRange(1, 30).Draw(t, "events") {
			e := &RetainedEvent{
				Topic: rapid.SampledFrom(topics).Draw(t, "topic"), ID: uint64(i + 1),
				Publisher: rapid.Uint64Range(1, 3).Draw(t, "publisher"),
				ExcludeMe: rapid.Bool().Draw(t, "exclude me"), Void: rapid.IntRange(0, 4).Draw(t, "void") == 0,
				Clock: rapid.Uint64Range(1, 20).Draw(t, "clock"), Node: fmt.Sprint(i),
			}
			if rapid.Bool().Draw(t, "by role") {
				e.Filter.Has |= HasEligibleAuthRole
				for _, x := range rapid.Permutation(roles).Draw(t, "roles")[:rapid.IntRange(0, 2).Draw(t, "n")] {
					e.Filter.EligibleAuthRole = append(e.Filter.EligibleAuthRole, []byte(x))
				}
			}
			if rapid.Bool().Draw(t, "by id") {
				e.Filter.Has |= HasExclude
				e.Filter.Exclude = rapid.SliceOfN(rapid.Uint64Range(1, 3), 0, 2).Draw(t, "ids")
			}

			if rapid.Bool().Draw(t, "by eligible id") {
				e.Filter.Has |= HasEligible
				e.Filter.Eligible = rapid.SliceOfN(rapid.Uint64Range(1, 3), 0, 2*maxIndexedRecipients).Draw(t, "ids")
			}
			if rapid.Bool().Draw(t, "by authid") {
				e.Filter.Has |= HasEligibleAuthID
				e.Filter.EligibleAuthID = [][]byte{[]byte(rapid.SampledFrom(users).Draw(t, "user"))}
			}

			all = append(all, e)
			if old := retained.Get(e.Topic, &e.Filter); old == nil || e.Newer(old) {
				retained = retained.With(e)
			}
		}

		// latest holds the newest event for each topic and receiver filter.
		latest := map[string]*RetainedEvent{}
		for _, e := range all {
			k := e.Topic + " " + e.Filter.canonicalKey()
			if x := latest[k]; x == nil || e.Newer(x) {
				latest[k] = e
			}
		}
		size := 0
		for _, e := range latest {
			size += e.Size()
		}

		if retained.Len() != len(latest) {
			t.Fatalf("the store counts %v events, want %v", retained.Len(), len(latest))
		}
		if retained.Bytes() != size {
			t.Fatalf("the store counts %v bytes, want %v", retained.Bytes(), size)
		}
		if got := len(slices.Collect(retained.All)); got != len(latest) {
			t.Fatalf("the store lists %v events, want %v", got, len(latest))
		}

		// A new subscriber gets the newest event of each topic that admits it, unless that is void.
		session := rapid.Uint64Range(1, 3).Draw(t, "session")
		user := rapid.SampledFrom(users).Draw(t, "user")
		role := rapid.SampledFrom(roles).Draw(t, "role")
		k := rapid.SampledFrom([]Key{
			{wamp.Exact, "a.b"}, {wamp.Exact, "none"}, {wamp.Prefix, ""}, {wamp.Prefix, "a"}, {wamp.Prefix, "a."},
			{wamp.Wildcard, ".b"}, {wamp.Wildcard, "..c"},
		}).Draw(t, "subscription")
		matches := map[Key]func(string) bool{
			{wamp.Exact, "a.b"}:    func(s string) bool { return s == "a.b" },
			{wamp.Exact, "none"}:   func(string) bool { return false },
			{wamp.Prefix, ""}:      func(string) bool { return true },
			{wamp.Prefix, "a"}:     func(s string) bool { return s[0] == 'a' },
			{wamp.Prefix, "a."}:    func(s string) bool { return strings.HasPrefix(s, "a.") },
			{wamp.Wildcard, ".b"}:  func(s string) bool { return s == "a.b" },
			{wamp.Wildcard, "..c"}: func(s string) bool { return strings.HasSuffix(s, ".c") },
		}[k]

		want := map[string]*RetainedEvent{}
		for _, e := range latest {
			isVisible := matches(e.Topic) && e.Admits(session, user, role)
			if newest := want[e.Topic]; isVisible && (newest == nil || e.Newer(newest)) {
				want[e.Topic] = e
			}
		}
		maps.DeleteFunc(want, func(_ string, e *RetainedEvent) bool { return e.Void })

		got := retained.AppendFor(nil, k, session, user, role)
		if !slices.IsSortedFunc(got, func(a, b *RetainedEvent) int { return strings.Compare(a.Topic, b.Topic) }) {
			t.Fatalf("the events for a subscriber of %v are not sorted by topic", k)
		}
		if len(got) != len(want) {
			t.Fatalf("a subscriber of %v gets %v events, want %v", k, len(got), len(want))
		}
		for _, e := range got {
			if want[e.Topic] != e {
				t.Fatalf("the retained event of %v is %+v, want %+v", e.Topic, e, want[e.Topic])
			}
		}
	})
}

// A subscriber's search examines only the events that are addressed to it, or to everybody.
func TestSearchSkipsTheEventsOfOtherUsers(t *testing.T) {
	const users = 1000
	r := new(Retained).With(&RetainedEvent{Topic: "unread"})
	for i := range uint64(users) {
		filter := Filter{Has: HasEligibleAuthID, EligibleAuthID: [][]byte{fmt.Append(nil, "user", i)}}
		r = r.With(&RetainedEvent{Topic: "unread", ID: i + 1, Clock: i + 1, Filter: filter})
	}

	for authID, want := range map[string]uint64{"user0": 1, "user500": 501, "stranger": 0} {
		examined := 0
		e := r.Of("unread").Find(7, nil, authID, func(e *RetainedEvent) bool {
			examined++
			return e.Admits(7, authID, "")
		})

		if e.ID != want {
			t.Errorf("%s gets the event %d, want %d", authID, e.ID, want)
		}
		if examined > 2 {
			t.Errorf("the search for %s examines %d events, want at most 2", authID, examined)
		}
	}
}

// Nodes of all releases must evict the same events: the last encoded filter first, and tombstones
// only after all values.
func TestEvictionOrderWithinATopic(t *testing.T) {
	var r *Retained
	for _, id := range []uint64{2, 5, 1, 4, 3} {
		filter := Filter{Has: HasEligible, Eligible: []uint64{id}}
		r = r.With(&RetainedEvent{Topic: "t", ID: id, Clock: 10 - id, Void: id == 4, Filter: filter})
	}

	var got []uint64
	for e := r.Last(); e != nil; e = r.Last() {
		got = append(got, e.ID)
		r = r.Without(e)
	}

	if want := []uint64{5, 3, 2, 1, 4}; !slices.Equal(got, want) {
		t.Errorf("the events are evicted in the order %v, want %v", got, want)
	}
}

// An edit does not change the versions that readers hold.
func TestRetainedIsImmutable(t *testing.T) {
	var r *Retained
	for i := range uint64(10) {
		before := slices.Collect(r.All)
		next := r.With(&RetainedEvent{Topic: fmt.Sprint("t", i%3), Clock: i, ID: i})
		if !slices.Equal(before, slices.Collect(r.All)) {
			t.Fatal("an edit changed the previous version")
		}
		r = next
	}

	if r.Len() != 3 {
		t.Errorf("the store holds %v events, want one for each of 3 topics", r.Len())
	}
}

// Keys are spread evenly over the nodes, and removing a node moves only its own keys.
func TestPrefersSpreads(t *testing.T) {
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	best := func(what string, of []string) string {
		return slices.MaxFunc(of, func(a, b string) int {
			if Prefers(Hash(a), Hash(what)) < Prefers(Hash(b), Hash(what)) {
				return -1
			}
			return 1
		})
	}

	share := map[string]int{}
	for i := range 1000 {
		what := fmt.Sprint("com.topic.", i)
		b := best(what, nodes)
		share[b]++

		if now := best(what, nodes[1:]); b != nodes[0] && now != b {
			t.Errorf("removing another node moved %v from %v to %v", what, b, now)
		}
	}

	for _, n := range slices.Sorted(maps.Keys(share)) {
		if share[n] < 140 || share[n] > 260 { // 200 expected, standard deviation 13
			t.Errorf("%v is preferred for %v of 1000 keys, want 140 to 260", n, share[n])
		}
	}
}
