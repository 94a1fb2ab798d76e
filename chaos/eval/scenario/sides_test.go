package scenario

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// The fault lasts from 2 s to 12 s. The second owner gets the procedure at 5 s, and the first
// answers until 12.5 s.
func TestSidesFigures(t *testing.T) {
	g := sidesLog{cutAt: 2, healedAt: 12}
	add := func(p probe, ms float64, err error) {
		p.finish(ms, err)
		g.probes = append(g.probes, p)
	}
	for tick := range 150 {
		at := float64(tick) / 10
		calls := [2]probe{{side: 0, outcome: calleeNames[0]}, {side: 1, outcome: calleeNames[0]}}
		var errs [2]error
		switch {
		case at >= 12.5:
			calls[0].outcome = calleeNames[1]
			calls[1].outcome = calleeNames[1]
		case at >= 5:
			calls[1].outcome = calleeNames[1]
		case at >= 2:
			errs[1] = context.DeadlineExceeded
		}
		for side, p := range calls {
			p.kind = callRequest
			p.tick = tick
			p.at = at
			add(p, 1, errs[side])
		}
		g.published(1, tick, at)
		g.received(eventKey{1, 1, tick, false}, at+0.01)
		g.received(eventKey{1, 0, tick, true}, max(at, 12.2))
		if at < 2 || at >= 6.5 {
			g.received(eventKey{1, 0, tick, false}, max(at, 12.2))
		}
	}
	add(probe{side: 1, kind: grantNotice, at: 5}, 0, nil)
	add(probe{side: 0, kind: contestedRequest, at: 6}, 1, &client.Error{URI: wamp.ErrUnavailable})
	add(probe{side: 1, kind: contestedRequest, at: 6}, 1, nil)
	for _, err := range []error{
		nil, context.DeadlineExceeded, context.DeadlineExceeded,
		fmt.Errorf("wrapped: %w", &client.Error{URI: wamp.ErrUnavailable}),
	} {
		add(probe{side: 0, kind: subscribeRequest, at: 3}, 5000, err)
	}
	run := raw.Run{Rows: g.rows()}
	for name, want := range map[string]float64{
		"procedure granted again after":                      3,
		"calls that the first owner answered after that":     70,
		"both owners answer":                                 7.5,
		"both owners answer after the heal":                  0.5,
		"new procedure granted on both sides":                0,
		"owner side: call outage":                            0,
		"other side: call outage":                            3,
		"owner side: SUBSCRIBE accepted":                     25,
		"owner side: SUBSCRIBE timeout":                      50,
		"owner side: SUBSCRIBE error":                        25,
		"owner side: SUBSCRIBE error wamp.error.unavailable": 25,
		"owner side: SUBSCRIBE error p50":                    5000,
		"other side: events same side, within 1 s":           100,
		"owner side: events across, within 1 s":              0,
		"owner side: kept events across, by the end":         100,
		"owner side: events cross again after":               0.2,
		"owner side: events across, by the end":              50,
	} {
		if got, ok := run.Figure(name); !ok || math.Abs(got.Value-want) > 1e-9 {
			t.Errorf("%s: %v (present: %v), want %v", name, got.Value, ok, want)
		}
	}
	if err := g.check(); err != nil {
		t.Error(err)
	}
	add(probe{kind: callRequest, at: 0.5}, 1, context.DeadlineExceeded)
	if g.check() == nil {
		t.Error("a run counts although a call failed before the fault")
	}
}

// Every node is on one side, and Raft's quorum is where the majority of the nodes is.
func TestGroups(t *testing.T) {
	splits := []Split{"3/2", "1/6", "1/1/1/4"}
	for nodes := 3; nodes <= 15; nodes++ {
		splits = append(splits, minorityAndMajority(nodes), threeMinorities(nodes))
	}

	for _, split := range splits {
		nodes := split.nodes()
		voters := 3
		if nodes >= 5 {
			voters = 5
		}
		all := make([]int, nodes)
		for node := range all {
			all[node] = node
		}

		for leaderSide := range split.Sizes() {
			groups := split.groups(roles{leader: 0, voters: all[1:voters], nonVoters: all[voters:]}, leaderSide)

			if got := slices.Sorted(slices.Values(slices.Concat(groups...))); !slices.Equal(got, all) {
				t.Errorf("%s: the sides are %v, want each node once", split, groups)
			}
			if leaderSide < 2 && !slices.Contains(groups[leaderSide], 0) {
				t.Errorf("%s: the sides are %v, want the leader on side %d", split, groups, leaderSide)
			}
			for side, group := range groups {
				votes := len(slices.DeleteFunc(slices.Clone(group), func(node int) bool { return node >= voters }))
				if len(group) != split.Sizes()[side] || (2*votes > voters) != (2*len(group) > nodes) {
					t.Errorf("%s: side %v has %d of %d voters", split, group, votes, voters)
				}
			}
		}
	}
}
