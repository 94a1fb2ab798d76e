package scenario

import (
	"testing"

	"kleeblatt/chaos/lab/raw"
)

func slowFigures(l *slowLog) map[string]float64 {
	figures := map[string]float64{}
	for _, row := range l.rows() {
		if row.Kind == raw.Figure {
			figures[row.Name] = row.Value
		}
	}
	return figures
}

func TestSlowLeaderHasFiguresFromItsLastDeposition(t *testing.T) {
	l := &slowLog{seconds: 10, probes: []*probe{
		{kind: subscribeRequest, at: 1, ms: 200, ok: true},
		{kind: subscribeRequest, at: 7, ms: 2, ok: true},
		{kind: registerRequest, at: 2, ms: 6000},
		{kind: awaitedRequest, at: 8, ms: 1, ok: true},
		{kind: slowNodeEvent, at: 1, ok: true},
		{kind: slowNodeEvent, at: 7},
		{kind: healthyNodeEvent, at: 7, ok: true},
	}}
	for second, leader := range []int{0, -1, 1, 1, 0, 2, 1} {
		l.sawLeader(leader, float64(second))
	}

	got := slowFigures(l)

	for name, want := range map[string]float64{
		"changes of the leader":                         4,
		"leader deposed after":                          5,
		"SUBSCRIBE max":                                 200,
		"requests failed":                               25,
		"awaited requests per second":                   0.05,
		"events from the slow node missed":              50,
		"new leader: SUBSCRIBE max":                     2,
		"new leader: requests failed":                   0,
		"new leader: awaited requests per second":       0.1,
		"new leader: events from the slow node missed":  100,
		"new leader: events from a healthy node missed": 0,
	} {
		if value, ok := got[name]; !ok || value != want {
			t.Errorf("%s is %v (present: %v), want %v", name, value, ok, want)
		}
	}
	if _, ok := got["REGISTER p50"]; ok {
		t.Error("REGISTER has a latency, although it never succeeded")
	}
}

func TestOnlyASlowLeaderThatStaysReplacedIsDeposed(t *testing.T) {
	for name, leaders := range map[string][]int{
		"it keeps leading":   {0, -1, 0},
		"it is elected anew": {0, 1, 0},
		"it was a follower":  {1, 2},
	} {
		l := &slowLog{seconds: 10, firstLeader: leaders[0]}
		for second, leader := range leaders {
			l.sawLeader(leader, float64(second))
		}

		if at, ok := slowFigures(l)["leader deposed after"]; ok {
			t.Errorf("%s: the slow node counts as deposed after %v s", name, at)
		}
	}
}
