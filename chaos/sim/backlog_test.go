package sim

import (
	"testing"
	"time"
)

func TestStarvedWorkerExcusesOnlyTimeoutOfLast(t *testing.T) {
	const second = int64(time.Second)
	for _, c := range []struct {
		name                                  string
		limit                                 int
		receivedAt, starvedFrom, starvedUntil int64 // in seconds; the read begins at 10
		want                                  bool
	}{
		{"starved throughout", 100, 15, 9, 15, true},
		{"never starved", 100, 15, 0, 0, false},
		{"starved only at the start", 100, 15, 1, 12, false},
		{"starved only at the end", 100, 15, 13, 15, false},
		{"result before the timeout", 100, 14, 9, 14, false},
		{"get_events", 0, 15, 9, 15, false},
	} {
		l := &loop{lastStarvedFrom: c.starvedFrom * second, lastStarvedAt: c.starvedUntil * second}
		w := &World{}
		w.sites = []*site{{}, {process: &process{loops: []*loop{l}}}}

		x := &historyRead{limit: c.limit, sentAt: 10 * second, receivedAt: c.receivedAt * second}
		if got := w.hasTimedOutBehindBacklog(x); got != c.want {
			t.Errorf("%s: excused is %v, want %v", c.name, got, c.want)
		}
	}
}
