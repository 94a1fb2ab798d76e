package sim

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// A subscriber receives no retained event if it published the latest one itself. Of two concurrent
// events, either may be the latest.
func TestOwnRetainedEvents(t *testing.T) {
	at := func(s int64) int64 { return s * int64(time.Second) }
	for _, c := range []struct {
		name     string
		own      int64 // when the subscriber published its own retained event
		received bool  // it sets exclude_me to false
		want     int
	}{
		{"none of its own", 0, false, 1},
		{"its own long before", at(20), false, 1},
		{"its own at the same time", at(49), false, 0},
		{"its own later", at(60), false, 0},
		{"its own at the same time, which it gets", at(49), true, 1},
	} {
		l := newLedger(func() int64 { return at(200) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		l.processEnded = func(int, int64, int64) bool { return false }

		s := &session{node: 1, state: sessionOpen}
		other := &publication{
			session:    &session{node: 2},
			topic:      "t.a",
			sentAt:     at(50),
			ackedAt:    at(50),
			isRetained: true,
		}
		own := &publication{
			session:    s,
			topic:      "t.a",
			sentAt:     c.own,
			ackedAt:    c.own,
			isRetained: true,
			includeMe:  c.received,
		}
		switch {
		case c.own == 0:
			l.retainedByTopic["t.a"] = []*publication{other}
		case c.own < other.sentAt:
			l.retainedByTopic["t.a"] = []*publication{own, other}
		default:
			l.retainedByTopic["t.a"] = []*publication{other, own}
		}

		sub := &subscription{
			pattern:       pattern{wamp.Exact, "t.a"},
			session:       s,
			requestedAt:   at(100),
			grantedAt:     at(100),
			wantsRetained: true,
		}
		l.checkLatestRetained(sub, "t.a")

		if len(l.violations) != c.want {
			t.Errorf("%s: the missing retained event caused the violations %v, want %d of them",
				c.name, l.violations, c.want)
		}
	}
}

// A node that has not healed may own the retained event of a dead node, so the healed nodes may
// lack that event.
func TestRetainedEventOwnedByBrokenNode(t *testing.T) {
	for _, c := range []struct {
		healed []int
		died   bool
		want   bool
	}{
		{[]int{0, 1}, false, false}, {[]int{0, 1}, true, true}, {[]int{1, 2}, false, true},
		{[]int{0, 1, 2}, true, false},
	} {
		l := newLedger(func() int64 { return 0 })
		l.processEnded = func(int, int64, int64) bool { return c.died }
		x := &randomClients{ledger: l, env: threeNodes{}, healedNodes: c.healed, probedAt: int64(time.Hour)}

		if got := x.mayLackRetained(&publication{session: &session{node: 0}}); got != c.want {
			t.Errorf("healed nodes %v, publisher's node died %v: the event may be missing: %v, want %v",
				c.healed, c.died, got, c.want)
		}
	}
}

// The retained events of a node that has not healed count towards the limit of the nodes that reach
// it, so healed nodes may differ.
func TestRetainedLimitUsedByBrokenNode(t *testing.T) {
	for _, c := range []struct {
		healed []int
		limit  int
		want   int
	}{
		{[]int{0, 1}, 0, 1}, {[]int{0, 1}, 2, 0}, {[]int{0, 1, 2}, 2, 1},
	} {
		l := newLedger(func() int64 { return 0 })
		l.retainedLimit = c.limit
		l.processEnded = func(int, int64, int64) bool { return false }

		x := &randomClients{ledger: l, env: threeNodes{}, healedNodes: c.healed, probedAt: int64(time.Hour)}
		one := map[string]*publication{topicWithOneRetainedEvent: {session: &session{node: 0}}}
		for _, got := range []map[string]*publication{one, nil} {
			x.probeSessions = append(x.probeSessions,
				&session{state: sessionOpen, allSubscriptions: []*subscription{{grantedAt: 1, retainedByTopic: got}}})
		}

		x.checkSameRetained()

		if len(l.violations) != c.want {
			t.Errorf("healed nodes %v, limit %d: unequal retained events caused the violations %v, want %d of them",
				c.healed, c.limit, l.violations, c.want)
		}
	}
}

// TestRetainedLimitExcusesOnlyReportedDrops checks when a low limit explains a missing or outdated
// retained event.
func TestRetainedLimitExcusesOnlyReportedDrops(t *testing.T) {
	at := func(s int64) int64 { return s * int64(time.Second) }
	for _, c := range []struct {
		name                      string
		limit                     int
		reported, outdated, fault bool
		violations                int
	}{
		{name: "missing at the limit", limit: 1, reported: true},
		{name: "missing below the limit", limit: 2, reported: true, violations: 1},
		{name: "missing without a report", limit: 1, violations: 1},
		{name: "outdated without a fault", limit: 1, reported: true, outdated: true, violations: 1},
		{name: "outdated after a fault", limit: 1, reported: true, outdated: true, fault: true},
	} {
		l := newLedger(func() int64 { return at(200) })
		l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
		l.processEnded = func(int, int64, int64) bool { return false }
		l.anyFaultActive = func(int64, int64) bool { return c.fault }
		l.reportedRetainedDrop = func(int64, int64) bool { return c.reported }
		l.retainedLimit = c.limit

		retain := func(topic string, sentAt int64) *publication {
			p := &publication{
				session:    &session{node: 2},
				topic:      topic,
				sentAt:     sentAt,
				ackedAt:    sentAt,
				isRetained: true,
			}
			l.retainedByTopic[topic] = append(l.retainedByTopic[topic], p)
			return p
		}
		retain("t.b", at(10))
		previous := retain("t.a", at(20))
		retain("t.a", at(50))

		sub := &subscription{
			pattern:       pattern{wamp.Exact, "t.a"},
			session:       &session{node: 1, state: sessionOpen},
			requestedAt:   at(100),
			grantedAt:     at(100),
			wantsRetained: true,
		}
		if c.outdated {
			sub.retainedByTopic = map[string]*publication{"t.a": previous}
		}

		l.checkLatestRetained(sub, "t.a")

		if len(l.violations) != c.violations {
			t.Errorf("%s: the check of the retained event found the violations %v, want %d of them",
				c.name, l.violations, c.violations)
		}
	}
}

// threeNodes is a clientEnvironment that implements only nodeCount.
type threeNodes struct{ clientEnvironment }

func (threeNodes) nodeCount() int { return 3 }
