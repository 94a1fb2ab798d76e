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
		g.received(1, 1, tick, at+0.01)
		if at < 2 || at >= 6.5 {
			g.received(1, 0, tick, 12.2)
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

func TestLayouts(t *testing.T) {
	const leader = 2
	for seed := uint64(1); seed <= 5; seed++ {
		followers := []int{4, 0, 3, 1}
		for _, choose := range []layoutFunc{ownerInMinority, noMajority, leaderLost} {
			if got := slices.Sorted(slices.Values(slices.Concat(choose(leader, followers,
				seed).groups...))); !slices.Equal(got, []int{0, 1, 2, 3, 4}) {
				t.Errorf("seed %d: the groups hold the nodes %v", seed, got)
			}
		}
		minority := ownerInMinority(leader, followers, seed).sides[0]
		if len(minority) != 2 || slices.Contains(minority, leader) != (seed%2 == 1) {
			t.Errorf("seed %d: the minority is %v", seed, minority)
		}
	}
}
