package sim

import (
	"testing"

	"kleeblatt/internal/wamp"
)

// A barrier makes a registration known on all nodes, until its callee sends GOODBYE.
func TestProcedureMayEndBeforeReplyToGoodbye(t *testing.T) {
	for _, c := range []struct {
		name        string
		callee      session
		isExplained bool
	}{
		{"is open", session{state: sessionOpen}, false},
		{"has sent GOODBYE", session{state: sessionLeaving, endStartedAt: seconds(20) - 1}, true},
	} {
		l := newLedger(func() int64 { return seconds(20) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		l.lastLossPeriodEnd = func(int, int, int64) int64 { return 0 }

		p := testProcedures[0].pattern
		l.registrations[p] = []*registration{{
			pattern:     p,
			session:     &c.callee,
			grantedAt:   seconds(11),
			barrierSpan: barrierSpan{from: seconds(10), until: seconds(11)},
		}}
		x := &call{session: &session{node: 1}, procedure: p.uri, sentAt: seconds(20)}

		reason := l.unexplainedFailure(x, wamp.ErrNoSuchProcedure)

		if isExplained := reason == ""; isExplained != c.isExplained {
			t.Errorf("no_such_procedure for a callee that %s is accepted: %v, want %v",
				c.name, isExplained, c.isExplained)
		}
	}
}
