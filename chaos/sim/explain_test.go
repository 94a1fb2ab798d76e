package sim

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// A call may go to a callee that explain did not name only if the named callee unregistered at
// about that time.
func TestExplainedCalleeUnregisters(t *testing.T) {
	at := func(s int64) int64 { return s * int64(time.Second) }
	for _, c := range []struct {
		name string
		left int64
		want int
	}{
		{"still registered", 0, 1}, {"unregistered long before", at(20), 1},
		{"unregisters during explain", at(100) - 1, 0}, {"unregisters long after", at(150), 1},
	} {
		l := newLedger(func() int64 { return at(200) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }

		best := &session{id: 1, node: 1, state: sessionOpen}
		next := &session{id: 2, node: 2, state: sessionOpen}
		l.sessionsByID[1] = best
		named := &registration{
			pattern:        pattern{wamp.Prefix, "q.x"},
			session:        best,
			grantedAt:      at(10),
			unregisteredAt: c.left,
		}
		other := &registration{pattern: pattern{wamp.Wildcard, "q..b"}, session: next, grantedAt: at(10)}
		l.registrations[named.pattern] = []*registration{named}
		l.registrations[other.pattern] = []*registration{other}

		x := &call{
			session:            &session{id: 3},
			procedure:          "q.x.b",
			sentAt:             at(100),
			priorExplainResult: &explainResult{requestedAt: at(100), sessions: map[uint64]bool{1: true}},
		}
		x.invocation = &invocation{call: x, session: next, registration: other, receivedAt: at(100) + 1}
		l.calls = append(l.calls, x)

		l.checkExplainResults()

		if len(l.violations) != c.want {
			t.Errorf("%s: the call to an unlisted callee causes the violations %v, want %d",
				c.name, l.violations, c.want)
		}
	}
}
