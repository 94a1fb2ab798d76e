package sim

import "testing"

// A second handler reads its past at 11 s. The event was first sent at 10 s.
func TestOnlyACrashExcusesAnEventInAnotherHandlersPast(t *testing.T) {
	exit := []int64{seconds(10) + 1}
	for _, c := range []struct {
		name           string
		source         site
		isInPast, want bool
	}{
		{"its node has crashed", site{exitTimes: exit}, true, true},
		{"its node has crashed, but the past lacks it", site{exitTimes: exit}, false, false},
		{"its node is running", site{}, true, false},
		{"its node has drained", site{exitTimes: exit, gracefulExitTimes: exit}, true, false},
		{"its node crashes later", site{exitTimes: []int64{seconds(20)}}, true, false},
	} {
		e := &historyEvent{firstSentAt: seconds(10), connections: []*clientConn{{site: &c.source}}}
		past := &historyRead{receivedAt: seconds(11)}
		if c.isInPast {
			past.returned = []returnedEvent{{historyEvent: e}}
		}
		f := &follower{handlers: []*pastHandler{{past: &historyRead{}}, {past: past}}}

		if got := f.hasReadFromCrashedNode(e); got != c.want {
			t.Errorf("the first handler may lack an event if %s: %v, want %v", c.name, got, c.want)
		}
	}
}
