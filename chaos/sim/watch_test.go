package sim

import (
	"slices"
	"testing"
	"time"
)

// An on_leave event for an open session is a violation, unless the session is stalled and may have
// missed its disconnection.
func TestStalledSessionMayHaveLeft(t *testing.T) {
	const now = int64(150 * time.Second)
	for _, c := range []struct {
		name    string
		stalled int64
		want    int
	}{{"reads", 0, 1}, {"does not read", now - int64(6*time.Second), 0}} {
		l := newLedger(func() int64 { return now })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		l.processEnded = func(int, int64, int64) bool { return false }
		w := &session{state: sessionOpen, joinedAt: 1}
		x := &session{node: 1, state: sessionOpen, joinedAt: 1, stalledSince: c.stalled}

		l.checkLastSessionMetaEvent(w, x,
			&sessionMetaEvents{joinTimes: []int64{2}, leaveTimes: []int64{now - int64(5*time.Second)}})

		if len(l.violations) != c.want {
			t.Errorf("on_leave for an open session that %s caused the violations %v, want %d of them",
				c.name, l.violations, c.want)
		}
	}
}

// on_leave may precede the reply to GOODBYE, but only a fault of the node may delay that reply.
func TestLeaveEventMayPrecedeReplyToGoodbye(t *testing.T) {
	leaveAt := seconds(20)
	for _, c := range []struct {
		name      string
		goodbyeAt int64
		node      faultLevel
		want      []string
	}{
		{"after GOODBYE, on a paused node", leaveAt - 1, faultLevelDegraded, nil},
		{"after GOODBYE, on a healthy node", leaveAt - 1, faultLevelHealthy, []string{"one response per request"}},
		{"before GOODBYE, on a paused node", leaveAt + 1, faultLevelDegraded, []string{ruleJoinsAndLeaves}},
	} {
		l := newLedger(func() int64 { return seconds(60) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return c.node }
		watcher := &session{state: sessionOpen, joinedAt: 1}
		x := &session{state: sessionEnded, joinedAt: 1, endStartedAt: c.goodbyeAt, endedAt: seconds(32)}

		l.checkLeaveEventHasCause(watcher, x, 1, leaveAt)

		var rules []string
		for _, v := range l.violations {
			rules = append(rules, v.rule)
		}
		if !slices.Equal(rules, c.want) {
			t.Errorf("on_leave %s violates the rules %q, want %q", c.name, rules, c.want)
		}
	}
}
