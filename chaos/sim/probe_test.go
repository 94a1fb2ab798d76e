package sim

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// With the invocation policies first and last, all nodes must route to the same callee.
func TestProbesReachTheSameCallee(t *testing.T) {
	for _, c := range []struct {
		invoke wamp.Invoke
		alike  bool
		want   int
	}{
		{wamp.First, true, 0}, {wamp.First, false, 1}, {wamp.Last, false, 1}, {wamp.Random, false, 0},
	} {
		l := newLedger(func() int64 { return int64(time.Minute) })
		x := &randomClients{ledger: l, env: threeNodes{}, healedNodes: []int{0, 1}}
		p := procedure{pattern{wamp.Exact, "p.first.a"}, wamp.First, 0}

		var callees []*session
		for node := range 2 {
			s := &session{node: node, serialNumber: uint32(node)}
			callees = append(callees, s)
			l.registrations[p.pattern] = append(l.registrations[p.pattern],
				&registration{pattern: p.pattern, session: s, invoke: c.invoke, grantedAt: 1})
		}

		for node := range 2 {
			s := &session{node: node, serialNumber: uint32(10 + node), isProbe: true, state: sessionOpen}
			x.probeSessions = append(x.probeSessions, s)
			callee := callees[0]
			if !c.alike {
				callee = callees[node]
			}
			l.calls = append(l.calls,
				&call{session: s, procedure: p.matchingURI(), invocation: &invocation{session: callee}})
		}

		x.checkProbes()

		if len(l.violations) != c.want {
			t.Errorf("policy %v, same callee %v: the probes caused the violations %v, want %d of them",
				c.invoke, c.alike, l.violations, c.want)
		}
	}
}
