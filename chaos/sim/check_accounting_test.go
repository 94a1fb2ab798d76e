package sim

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route/procedures"
	core "kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// The frame checker reports a worker that delivers a peer's publication twice, forwards it, or
// produces the wrong number of events.
func TestFramesFindEachFlaw(t *testing.T) {
	good := simnode.Frame{Node: 1, Publication: 7, Owed: 3, Events: 2, Withheld: 1}
	for _, c := range []struct {
		text   string
		change func(f *simnode.Frame)
	}{
		{"", func(f *simnode.Frame) { f.Publication = 8 }},
		{"", func(f *simnode.Frame) { f.Worker = 1 }},
		{"", func(f *simnode.Frame) { f.Node = 0 }},
		{"4 are due", func(f *simnode.Frame) {
			f.Publication = 8
			f.Owed = 4
		}},
		{"sends 3 EVENTs", func(f *simnode.Frame) {
			f.Publication = 8
			f.Events = 3
		}},
		{"twice", func(f *simnode.Frame) {}},
		{"forwards publication 8", func(f *simnode.Frame) {
			f.Publication = 8
			f.PassedOn = 1
		}},
	} {
		w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
		checker := &frameChecker{world: w, process: &process{id: 1, site: w.sites[0]}, seenFrames: map[frameKey]bool{}}
		checker.onFrame(good)

		f := good
		c.change(&f)
		checker.onFrame(f)

		got := strings.Join(w.violations, "\n")
		if c.text == "" && got != "" {
			t.Errorf("the correct frame %+v is reported as %q, want no violation", f, got)
		}
		if !strings.Contains(got, c.text) {
			t.Errorf("the flawed frame %+v is reported as %q, want a violation with %q", f, got, c.text)
		}
	}
}

// Every frame that a lane has sent must be received, still queued or counted as lost, and only one
// of these.
func TestLanesFindEachFlaw(t *testing.T) {
	for _, c := range []struct {
		from, to link.LaneStatus
		text     string
	}{
		{link.LaneStatus{Out: frames(5, 1, 2), Lost: frames(2, 0, 1)}, link.LaneStatus{In: frames(3, 1, 1)}, ""},
		{link.LaneStatus{Out: frames(5, 0, 0), Waiting: 9}, link.LaneStatus{In: frames(4, 0, 0)}, ""},
		{link.LaneStatus{Out: frames(5, 0, 0)}, link.LaneStatus{In: frames(4, 0, 0)}, "of 5 frames (event)"},
		{
			link.LaneStatus{Out: frames(0, 5, 0), Lost: frames(0, 1, 0)}, link.LaneStatus{In: frames(0, 5, 0)},
			"1 are counted as lost",
		},
		{link.LaneStatus{Out: frames(0, 0, 5)}, link.LaneStatus{In: frames(0, 0, 6)}, "6 arrived"},
	} {
		_, list := laneCounterMismatches([]link.LaneStatus{{}, c.from}, []link.LaneStatus{{}, c.to})

		got := strings.Join(list, "\n")
		if c.text == "" && got != "" {
			t.Errorf("the lane from %+v to %+v is reported as %q, want no mismatch", c.from, c.to, got)
		}
		if !strings.Contains(got, c.text) {
			t.Errorf("the lane from %+v to %+v is reported as %q, want a mismatch with %q", c.from, c.to, got, c.text)
		}
	}
}

func frames(events, calls, others uint64) [link.LostKinds]uint64 {
	return [link.LostKinds]uint64{events, calls, others}
}

// A lane may hold back frames for the tables only within its time and size limits.
func TestHoldsTooMuch(t *testing.T) {
	now := int64(time.Minute)
	for _, c := range []struct {
		lane      link.LaneStatus
		resumedAt int64
		text      string
	}{
		{link.LaneStatus{}, 0, ""},
		{link.LaneStatus{HeldBytes: 1 << 20, HeldSince: now - int64(time.Second)}, 0, ""},
		{link.LaneStatus{HeldBytes: 9, HeldSince: now - int64(3*time.Second)}, 0, "for 3s"},
		{link.LaneStatus{HeldBytes: 9, HeldSince: now - int64(3*time.Second)}, now, ""},
		{link.LaneStatus{HeldBytes: 2 << 20, HeldSince: now}, 0, "holds 2097152 bytes"},
	} {
		got := holdLimitViolation(&c.lane, now, c.resumedAt, 1<<19)

		if c.text == "" && got != "" {
			t.Errorf("the lane %+v is reported as %q, want no violation within the limits", c.lane, got)
		}
		if !strings.Contains(got, c.text) {
			t.Errorf("the lane %+v is reported as %q, want a violation with %q", c.lane, got, c.text)
		}
	}
}

// After a clean run, the checker reports a subscription or registration that only the client has,
// and pending calls that only the node has.
func TestClientAndNodeStateAreCompared(t *testing.T) {
	w := NewWorld(Options{Seed: 3, Nodes: 3, Calm: true, Duration: 30 * time.Second})
	w.Run()

	load := w.trafficDriver.(*workload)
	for _, s := range load.ledger.sessions {
		if s.state != sessionOpen {
			continue
		}
		s.subscriptions = append(s.subscriptions,
			&subscription{pattern: pattern{wamp.Exact, "t.nobody"}, session: s, grantedAt: 1})
		s.registrations = append(s.registrations,
			&registration{pattern: pattern{wamp.Exact, "p.nobody"}, session: s, grantedAt: 1})
		load.checkGrantsInOwnSet()
		break
	}

	if len(w.violations) != 2 {
		t.Errorf("two grants that only the client has cause the violations %q, want two", w.violations)
	}
	for _, uri := range []string{"t.nobody", "p.nobody"} {
		if got := strings.Join(w.violations, "\n"); !strings.Contains(got, uri) {
			t.Errorf("the violations are %q, want one that names %s, which only the client has", got, uri)
		}
	}

	if got := excessPendingCalls(worker.Stats{Counters: core.Counters{CallsPending: 2, InvocationsPending: 3}}, 2,
		3); len(got) != 0 {
		t.Errorf("a node with as many calls and invocations as its clients is reported as %q, want no violation", got)
	}
	if got := excessPendingCalls(worker.Stats{Counters: core.Counters{CallsPending: 3, InvocationsPending: 4}}, 2,
		3); len(got) != 2 {
		t.Errorf("a node with an extra call and an extra invocation is reported as %q, want two violations", got)
	}
}

// The checker reports a callee that is only in an OR-Set, and one that is only in the routing
// snapshot.
func TestSetsAndSnapshotsAreCompared(t *testing.T) {
	w := NewWorld(Options{Seed: 3, Nodes: 3, Calm: true, Duration: 30 * time.Second})
	w.Run()
	p := w.sites[0].process
	view := p.simNode.View()
	realm := p.simNode.Realm(simRealms[0])

	w.tablesChecker.checkRoutesMatchSets(p, newSlotTable(p, &view))
	if !view.Settled {
		t.Fatal("the routes have not settled after a run without faults")
	}
	if len(w.violations) > 0 {
		t.Fatalf("the unchanged routes cause the violations %q, want none", w.violations)
	}

	callee := func(remote bool) (*procedures.Registration, *procedures.Callee) {
		for x := range realm.Dealer.All {
			for i := range x.Callees {
				if (x.Callees[i].Node != 0) == remote {
					return x, &x.Callees[i]
				}
			}
		}
		t.Fatalf("the run has left no callee (remote: %v), want one to alter", remote)
		return nil, nil
	}

	// Remove a local callee, and then a remote one, from the snapshot.
	all := realm.Dealer
	for _, remote := range []bool{false, true} {
		w.violations = nil
		x, c := callee(remote)
		realm.Dealer = all.WithoutCallee(x.Key, c.Node, c.Session)
		w.tablesChecker.checkRoutesMatchSets(p, newSlotTable(p, &view))

		if len(w.violations) != 1 {
			t.Errorf("a missing callee (remote: %v) causes the violations %q, want one", remote, w.violations)
		}
		const want = "does not route to 1 callees"
		if got := strings.Join(w.violations, "\n"); !strings.Contains(got, want) {
			t.Errorf("a missing callee (remote: %v) is reported as %q, want a violation with %q", remote, got, want)
		}

		realm.Dealer = all
	}

	// Add a callee to the snapshot alone.
	w.violations = nil
	x, c := callee(true)
	unknown := *c
	unknown.Session++
	realm.Dealer = all.WithCallee(x.Key, x.ID, x.Invoke, unknown)
	w.tablesChecker.checkRoutesMatchSets(p, newSlotTable(p, &view))

	if len(w.violations) != 1 {
		t.Errorf("an unknown callee causes the violations %q, want one", w.violations)
	}
	const want = "that no OR-Set has"
	if got := strings.Join(w.violations, "\n"); !strings.Contains(got, want) {
		t.Errorf("an unknown callee is reported as %q, want a violation with %q", got, want)
	}
}
