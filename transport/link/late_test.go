package link

import (
	"testing"
	"time"
)

func TestDistantPeerIsOnTime(t *testing.T) {
	for _, oneWay := range []time.Duration{100 * time.Millisecond, 400 * time.Millisecond} {
		s := newSim()
		s.latency = func() int64 { return int64(oneWay) }
		config := testConfig("a", "b")
		config.Inflight = 64 << 10 // so each burst takes eight round trips
		a, b := s.addPair(config, testConfig("b", "a"))
		a.input(Input{Kind: InMember, Alive: true})
		b.input(Input{Kind: InMember, Alive: true})
		s.run(int64(20 * time.Second))

		for range 5 {
			for range 32 {
				a.feed(0, 16<<10, false)
			}
			s.run(int64(20 * oneWay))

			if got := a.m.Punctuality(s.now); got != OnTime {
				t.Fatalf("at a distance of %v, the peer's punctuality is %d, want on time", oneWay, got)
			}
		}
	}
}
