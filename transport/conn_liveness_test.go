package transport

import (
	"testing"
	"time"
)

// TestCheckLiveness checks that a peer is alive as long as it acknowledges, however slowly. It is
// lost if it has acknowledged nothing for the ping and pong timeouts, despite being probed.
func TestCheckLiveness(t *testing.T) {
	const ping, pong, s = 30 * time.Second, 20 * time.Second, time.Second
	for _, test := range []struct {
		name     string
		news     tcpStatus
		was      bool
		again    time.Duration
		doubtful bool
		lost     bool
	}{
		{"it has just answered", tcpStatus{sinceLastAck: 2 * s}, true, 28 * s, false, false},
		{"it is silent", tcpStatus{sinceLastAck: 30 * s}, false, pong, true, false},
		{"it did not answer", tcpStatus{sinceLastAck: 50 * s}, true, 0, true, true},
		{"it answered after it was asked", tcpStatus{sinceLastAck: 31 * s}, true, pong, true, false},
		{
			"it reads nothing, and its kernel answers the probes, which come ever more seldom",
			tcpStatus{sinceLastAck: 100 * s, zeroWindow: true}, true, ping, false, false,
		},
		{"a probe is on its way", tcpStatus{sinceLastAck: 100 * s}, false, pong, true, false},
	} {
		again, suspect, lost := test.news.checkLiveness(ping, pong, test.was)

		if again != test.again {
			t.Errorf("%s: the next check is in %v, want %v", test.name, again, test.again)
		}
		if suspect != test.doubtful {
			t.Errorf("%s: the peer is suspected: %v, want %v", test.name, suspect, test.doubtful)
		}
		if lost != test.lost {
			t.Errorf("%s: the peer is lost: %v, want %v", test.name, lost, test.lost)
		}
	}
}

// TestKeepAliveIsWithinPingAndPong checks that TCP keepalive detects a dead client as quickly as
// WebSocket pings do.
func TestKeepAliveIsWithinPingAndPong(t *testing.T) {
	for _, test := range []struct{ ping, pong, most time.Duration }{
		{30 * time.Second, 30 * time.Second, time.Minute}, {time.Second, time.Second, 2 * time.Second},
		{300 * time.Millisecond, time.Millisecond, 2 * time.Second},
		{10 * time.Second, 7 * time.Second, 17 * time.Second},
		{-1, time.Second, 2 * time.Minute},
	} {
		k := clientKeepAlive(&Limits{PingInterval: test.ping, PongTimeout: test.pong})

		if all := k.Idle + time.Duration(k.Count)*k.Interval; all > test.most {
			t.Errorf("ping %v, pong %v: keepalive gives up after %v, want at most %v",
				test.ping, test.pong, all, test.most)
		}
		if k.Idle < time.Second {
			t.Errorf("ping %v, pong %v: probes begin after %v, want at least 1s", test.ping, test.pong, k.Idle)
		}
		if k.Interval < time.Second {
			t.Errorf("ping %v, pong %v: probes repeat after %v, want at least 1s", test.ping, test.pong, k.Interval)
		}
		if k.Count < 1 {
			t.Errorf("ping %v, pong %v: keepalive sends %d probes, want at least 1", test.ping, test.pong, k.Count)
		}
	}
}
