package link

import (
	"fmt"
	"testing"
	"time"
)

// slowPair returns two linked nodes on a path of the given speed, and counts how often either
// suspects the other.
func slowPair(t *testing.T, bytesPerSecond int64) (s *sim, a, b *simNode, suspicions *int) {
	s = newSim()
	s.fail = t.Fatalf
	a, b = s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	suspicions = new(int)
	for _, n := range []*simNode{a, b} {
		n.input(Input{Kind: InMember, Alive: true})
		n.onEffect = func(e *Effect) {
			if e.Kind == FxSuspect {
				*suspicions++
			}
		}
	}

	s.run(int64(5 * time.Second))
	s.bytesPerSecond = bytesPerSecond
	return s, a, b, suspicions
}

func TestDataOnSlowPathCausesNoSuspicion(t *testing.T) {
	const frames, size = 64, 16 << 10
	for _, speed := range []int64{20e3, 100e3, 280e3, 1e6} {
		for _, senders := range []string{"a", "b", "ab"} {
			t.Run(fmt.Sprint(speed, senders), func(t *testing.T) {
				s, a, b, suspicions := slowPair(t, speed)

				for _, name := range senders {
					for i := range frames {
						s.nodes[string(name)].feed(uint64(i), size, false)
					}
				}
				s.run(int64(3 * time.Minute))

				if got := a.delivered + b.delivered; got != frames*len(senders) {
					t.Errorf("%d frames were delivered, want %d", got, frames*len(senders))
				}
				if *suspicions != 0 {
					t.Errorf("the slow path caused %d suspicions, want none", *suspicions)
				}
			})
		}
	}
}

func TestFailureOfSlowPathIsDetectedInTime(t *testing.T) {
	for after := 300 * time.Millisecond; after < 4*time.Second; after += 370 * time.Millisecond {
		s, a, b, _ := slowPair(t, 100e3)
		for i := range 64 {
			a.feed(uint64(i), 16<<10, false)
		}
		s.run(int64(after))

		s.hole = true
		s.run(max(a.m.rttEstimator.silenceTimeout(), b.m.rttEstimator.silenceTimeout()) + int64(heartbeatInterval))
		expectState(t, fmt.Sprintf("in an outage that began after %v of data", after), Suspect, a, b)
	}
}

func TestLagIsReportedBeforeTheWindowIsFull(t *testing.T) {
	s, a, _, _ := slowPair(t, 75e3)
	offer := func(bytesPerSecond int) Backlog {
		for range 150 {
			a.feed(0, bytesPerSecond/10, false)
			s.run(int64(100 * time.Millisecond))
		}
		return a.m.Backlog()
	}

	if b := offer(50e3); b.IsLagging {
		t.Errorf("a path that keeps up counts as lagging: %+v", b)
	}

	backlog := offer(100e3)
	if !backlog.IsLagging {
		t.Errorf("a path that is too slow does not count as lagging: %+v", backlog)
	}
	if speed := backlog.BytesPerSecond; speed < 60e3 || speed > 90e3 {
		t.Errorf("the path is measured at %v bytes per second, want about 75000", speed)
	}
	if a.m.Paused(a.m.LaneOf(0)) {
		t.Error("the lane is already paused, want the lag reported before that")
	}

	if b := offer(1e3); b.IsLagging {
		t.Errorf("a path that has caught up still counts as lagging: %+v", b)
	}

	s.hole = true
	a.feed(0, 100, false)
	for range 100 {
		s.run(int64(100 * time.Millisecond))
		if a.m.Backlog().IsLagging {
			t.Fatal("an outage counts as lag")
		}
	}
}

func TestRequestOvertakesTheBacklogOfAThinPath(t *testing.T) {
	const lineRate, eventBytes, feedLane, requestLane = 250_000, 10_000, 0, 1
	s, a, b, _ := slowPair(t, lineRate)
	bytesByLane := map[uint8]int{}
	b.got = func(lane uint8, frame []byte) { bytesByLane[lane] += len(frame) }

	const events = 2000
	for range events {
		a.feed(feedLane, eventBytes, false)
	}
	s.run(int64(12 * time.Second))

	const requests = 20
	feedBytes := func() int { return bytesByLane[a.m.LaneOf(feedLane)] }
	before := feedBytes()
	for n := 1; n <= requests; n++ {
		a.feed(requestLane, 100, false)
		s.run(int64(500 * time.Millisecond))

		if bytesByLane[a.m.LaneOf(requestLane)] != n*100 {
			t.Fatalf("request %d has not arrived within half a second", n)
		}
	}
	if rate := (feedBytes() - before) / (requests / 2); rate < lineRate*8/10 {
		t.Errorf("the feed gets %d bytes per second of a line that carries %d", rate, lineRate)
	}

	s.bytesPerSecond = 0
	s.run(int64(10 * time.Second))
	if feedBytes() != events*eventBytes {
		t.Errorf("10 s after the line has recovered, %d of %d bytes have arrived", feedBytes(), events*eventBytes)
	}
}
