package node

import (
	"fmt"
	"testing"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// TestCountersTellWhatHappened: what /metrics has a name for is counted.
func TestCountersTellWhatHappened(t *testing.T) {
	nodes := sharedCluster(t, 2)
	n := nodes[0]
	before := n.Counters()
	a, b := join(t, n), join(t, nodes[1])
	b.register("t.counted", nil)
	a.subscribe("t.counted", wamp.Exact)
	settle(t, nodes...)
	if m := a.call("t.nobody", 1); m.Type != wamp.Error {
		t.Fatalf("got %v", m.Type)
	}
	after := n.Counters()
	label := func(counts []admin.Count, label string) uint64 {
		for _, c := range counts {
			if c.Label == label {
				return c.Value
			}
		}
		return 0
	}
	measured := func(h admin.Histogram) (sum uint64) {
		for _, n := range h.Counts {
			sum += n
		}
		return sum
	}
	for _, c := range []struct {
		what          string
		before, after uint64
	}{
		{"HELLOs", label(before.MessagesIn, "hello"), label(after.MessagesIn, "hello")},
		{"CALLs", label(before.MessagesIn, "call"), label(after.MessagesIn, "call")},
		{"messages out", before.MessagesOut, after.MessagesOut},
		{"calls without a procedure", label(before.CallsFailed, "no_such_procedure"), label(after.CallsFailed, "no_such_procedure")},
		{"the time of calls", measured(before.CallTimes), measured(after.CallTimes)},
		{"the time of joins", measured(before.JoinTimes), measured(after.JoinTimes)},
		{"calls in the realm", label(before.RealmCalls, "realm1"), label(after.RealmCalls, "realm1")},
		{"sessions in the realm", 0, label(after.RealmSessions, "realm1")},
		{"deltas out", before.Gossip.DeltasOut, after.Gossip.DeltasOut},
		{"deltas in", before.Gossip.DeltasIn, after.Gossip.DeltasIn},
	} {
		if c.after <= c.before {
			t.Errorf("%s: %d before, %d after", c.what, c.before, c.after)
		}
	}
	if len(after.Lateness) != len(n.executors) {
		t.Errorf("the lateness of %d loops is told, of %d", len(after.Lateness), len(n.executors))
	}
}

// The first realms are counted by their names, the others together, under a name that no realm can have.
func TestRealmsAreCountedToABound(t *testing.T) {
	t.Parallel()
	var configs []route.RealmConfig
	for i := range worker.RealmsCounted + 7 {
		configs = append(configs, route.RealmConfig{Name: fmt.Sprint("realm", i+1)})
	}
	realms, err := route.NewRealms(configs...)
	if err != nil {
		t.Fatal(err)
	}
	var counted [worker.RealmsCounted + 1]worker.RealmStats
	counted[0], counted[worker.RealmsCounted] = worker.RealmStats{Events: 5, Calls: 6}, worker.RealmStats{Events: 7, Calls: 8}
	var c admin.Counters
	countRealms(&c, realms.All(), &counted)
	last := worker.RealmsCounted
	if len(c.RealmSessions) != last+1 || len(c.RealmEvents) != last+1 || len(c.RealmCalls) != last+1 {
		t.Fatalf("%d realms are told, %d with events, %d with calls; want %d", len(c.RealmSessions), len(c.RealmEvents), len(c.RealmCalls), last+1)
	}
	if c.RealmEvents[0] != (admin.Count{Label: "realm1", Value: 5}) || c.RealmCalls[0] != (admin.Count{Label: "realm1", Value: 6}) {
		t.Errorf("the first realm has %v events and %v calls", c.RealmEvents[0], c.RealmCalls[0])
	}
	others := c.RealmEvents[last].Label
	if c.RealmEvents[last].Value != 7 || c.RealmCalls[last].Value != 8 || wamp.ValidURI([]byte(others), wamp.Exact, false) {
		t.Errorf("all others: %v events, %v calls", c.RealmEvents[last], c.RealmCalls[last])
	}
}

// TestLatenessForgets: the worst of a window is shown until the next one is over.
func TestLatenessForgets(t *testing.T) {
	t.Parallel()
	var l lateness
	now := int64(1)
	l.turned(now)
	l.due = now + 5
	now += 12
	l.turned(now)
	l.due = 0
	for _, c := range []struct{ later, worst int64 }{{0, 7}, {latenessWindow, 7}, {latenessWindow, 0}} {
		now += c.later
		if got := int64(l.worst(now)); got != c.worst {
			t.Errorf("%d ns later: %d, want %d", c.later, got, c.worst)
		}
	}
}
