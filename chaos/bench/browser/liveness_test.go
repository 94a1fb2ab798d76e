package browser

import "testing"

func TestPingsOfAnIdlePage(t *testing.T) {
	current := dict{
		"roles":    dict{"broker": dict{"features": dict{"x_heartbeat": true}}},
		"x_limits": dict{"grace": int64(30_000)},
	}
	for name, c := range map[string]struct {
		liveness Liveness
		want     int
	}{
		"older node": {NewLiveness(dict{}, true), 30},
		"visible":    {NewLiveness(current, false), 5},
		"hidden":     {NewLiveness(current, true), 6},
	} {
		pings := 0
		for second := 1; second <= 120; second++ {
			if c.liveness.Tick() {
				pings++
				c.liveness.Received()
			}
			if c.liveness.WantsHeartbeats && second%4 == 0 {
				c.liveness.Received()
			}
		}
		if pings != c.want {
			t.Errorf("%s: %d pings in two minutes, want %d", name, pings, c.want)
		}
	}
}
