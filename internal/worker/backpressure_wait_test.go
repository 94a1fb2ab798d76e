package worker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// waitScene is a backend on the first of two nodes, and a viewer on either.
type waitScene struct {
	*routertest.Cluster
	backend, viewer *routertest.Client
}

func newWaitScene(t *testing.T, viewerNode, minReadRate int) waitScene {
	c := routertest.New(t, 2, 1, 0, session.Limits{MinReadRate: minReadRate})
	for _, n := range c.Nodes {
		n.Workers[0].SetOutboxBytes(40_000)
	}

	s := waitScene{c, c.Join("backend", 0, 0, wamp.JSON), c.Join("viewer", viewerNode, 0, wamp.JSON)}
	c.SendAndSettle(s.viewer, `[32,1,{},"a.feed"]`)
	return s
}

// publish sends a quarter of an outbox to a topic.
func (s waitScene) publish(topic string) {
	s.SendAndSettle(s.backend, fmt.Sprintf(`[16,1,{},%q,[%q]]`, topic, strings.Repeat("x", 10_000)))
}

func (s waitScene) report(levels ...uint8) {
	for _, level := range levels {
		s.viewer.Node.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: s.viewer.ID, Level: level})
	}
	s.Settle()
}

// pass advances the time, during which the viewer reads slowly or not at all.
func (s waitScene) pass(d time.Duration, reads bool) {
	const step = 50 * time.Millisecond
	for range d / step {
		if reads {
			s.report(session.OutboxDraining)
		}
		s.Now += int64(step)
		s.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		s.Settle()
	}
}

func TestWhoIsWaitedFor(t *testing.T) {
	shareTopic := func(s waitScene) { s.SendAndSettle(s.Join("other", 0, 0, wamp.JSON), `[32,1,{},"a.feed"]`) }
	shareByPattern := func(s waitScene) {
		s.SendAndSettle(s.Join("other", 1, 0, wamp.JSON), `[32,1,{"match":"prefix"},"a."]`)
	}
	serveOtherUser := func(s waitScene) {
		s.SendAndSettle(s.Join("other", 0, 0, wamp.JSON), `[32,1,{},"a.other"]`)
		s.publish("a.other")
	}
	answerCall := func(s waitScene) {
		s.SendAndSettle(s.backend, `[64,1,{},"a.ask"]`)
		s.SendAndSettle(s.Join("other", 0, 0, wamp.JSON), `[48,1,{},"a.ask"]`)
		s.SendAndSettle(s.backend, `[70,1,{}]`)
	}
	publishToNobody := func(s waitScene) { s.publish("a.unheard") }

	keeping := []uint8{session.OutboxKeepingPace}
	lagging := []uint8{session.OutboxLagging}
	laggingInBurst := []uint8{session.OutboxInBurst, session.OutboxLagging}
	for name, c := range map[string]struct {
		minReadRate int
		before      func(waitScene)
		pace        []uint8
		waits       bool
	}{
		"fast enough, on a shared topic":     {before: shareTopic, pace: keeping, waits: true},
		"fast enough, among other users":     {before: serveOtherUser, pace: keeping, waits: true},
		"slow, on a shared topic":            {before: shareTopic, pace: lagging},
		"slow, beside a pattern":             {before: shareByPattern, pace: lagging},
		"slow, among other users":            {before: serveOtherUser, pace: lagging},
		"slow, after an answered call":       {before: answerCall, pace: lagging},
		"slow, and the only subscriber":      {pace: lagging, waits: true},
		"slow, beside an unheard topic":      {before: publishToNobody, pace: lagging, waits: true},
		"slow, in a burst on a shared topic": {before: shareTopic, pace: laggingInBurst, waits: true},
		"slow, in a burst among other users": {before: serveOtherUser, pace: laggingInBurst},
		"slow, with min_read_rate 0": {
			minReadRate: route.ReadRateAny,
			before:      shareTopic,
			pace:        lagging,
			waits:       true,
		},
		"fast enough, but never waited for": {minReadRate: route.ReadRateNever, pace: keeping},
		"in a burst, but never waited for":  {minReadRate: route.ReadRateNever, pace: laggingInBurst},
	} {
		for node := range 2 {
			t.Run(fmt.Sprint(name, ", on node ", node), func(t *testing.T) {
				s := newWaitScene(t, node, c.minReadRate)
				s.publish("a.feed")
				if c.before != nil {
					c.before(s)
				}

				s.report(append(c.pace, session.OutboxHalfFull)...)
				s.SendAndSettle(s.backend, `[16,1,{},"a.feed"]`)
				for elapsed := range 6 {
					if s.backend.Paused != c.waits {
						t.Fatalf("after %d s, the backend is paused: %v", elapsed, s.backend.Paused)
					}
					s.pass(time.Second, true)
				}

				pause := s.Nodes[0].Workers[0].LongestPublisherPause(s.Now)
				if isReported := pause.Duration >= 6*time.Second &&
					pause.SubscriberAuthID != ""; isReported != c.waits {
					t.Errorf("the reported pause is %+v", pause)
				}

				s.report(session.OutboxDrained)
				pause = s.Nodes[0].Workers[0].LongestPublisherPause(s.Now)
				if s.backend.Paused || pause.Publisher != 0 || s.viewer.Node.Workers[0].Stats().SlowSessions != 0 {
					t.Errorf("the viewer has caught up, but is still waited for or counted as slow: %+v", pause)
				}
			})
		}
	}
}

// A reader whose window opens in large steps shows no progress in between.
func TestPauseLastsWhileTheSubscriberHasCredit(t *testing.T) {
	for node := range 2 {
		for _, isTransfer := range []bool{false, true} {
			s := newWaitScene(t, node, 0)
			if isTransfer {
				s.publish("a.feed")
			}
			s.report(session.OutboxKeepingPace, session.OutboxHalfFull)
			s.SendAndSettle(s.backend, `[16,1,{},"a.feed"]`)

			s.pass(2*time.Second, false)
			if !s.backend.Paused {
				t.Errorf("node %d: the backend was resumed although the viewer keeps pace", node)
			}

			s.report(session.OutboxLagging)
			s.pass(900*time.Millisecond, false)
			if s.backend.Paused != isTransfer {
				t.Errorf("node %d, transfer %v: paused is %v after the viewer began to lag",
					node, isTransfer, s.backend.Paused)
			}

			s.pass(200*time.Millisecond, false)
			if s.backend.Paused || s.viewer.Node.Workers[0].Stats().SlowSessions != 1 {
				t.Errorf("node %d: a viewer that is stuck is waited for, or is not counted as slow", node)
			}
		}
	}
}

// A program that reads half a megabyte at a time shows progress only every two seconds.
func TestTransferWaitsBetweenTheStepsOfASlowReader(t *testing.T) {
	for node := range 2 {
		s := newWaitScene(t, node, 0)
		s.publish("a.feed")
		for round := range 3 {
			s.report(session.OutboxLagging, session.OutboxHalfFull)
			s.SendAndSettle(s.backend, `[16,1,{},"a.feed"]`)
			if round > 0 {
				s.pass(2500*time.Millisecond, false)
			}
			if !s.backend.Paused {
				t.Fatalf("node %d, round %d: the transfer does not wait for the next step", node, round)
			}
			s.report(session.OutboxDraining, session.OutboxDrained)
		}

		s.report(session.OutboxLagging, session.OutboxHalfFull)
		s.SendAndSettle(s.backend, `[16,1,{},"a.feed"]`)
		s.pass(3500*time.Millisecond, false)
		if s.backend.Paused {
			t.Errorf("node %d: the transfer waits for a reader that has stopped", node)
		}
	}
}

func TestRoleThatIsNeverWaitedForPausesNoCallerOrCallee(t *testing.T) {
	for rate, waits := range map[int]bool{0: true, route.ReadRateNever: false} {
		s := newWaitScene(t, 1, rate)
		s.SendAndSettle(s.viewer, `[64,2,{},"a.page"]`)
		s.report(session.OutboxKeepingPace, session.OutboxHalfFull)
		s.SendAndSettle(s.backend, `[48,1,{},"a.page"]`)
		if s.backend.Paused != waits {
			t.Errorf("rate %d: the caller is paused: %v", rate, s.backend.Paused)
		}

		s = newWaitScene(t, 1, rate)
		s.SendAndSettle(s.backend, `[64,1,{},"a.export"]`)
		s.SendAndSettle(s.viewer, `[48,2,{"receive_progress":true},"a.export"]`)
		s.report(session.OutboxKeepingPace, session.OutboxHalfFull)
		s.SendAndSettle(s.backend, `[70,1,{"progress":true},[1]]`)
		if s.backend.Paused != waits {
			t.Errorf("rate %d: the callee is paused: %v", rate, s.backend.Paused)
		}
	}
}

func TestPausedBrowserHearsFromItsNode(t *testing.T) {
	s := newWaitScene(t, 1, 0)
	s.SendAndSettle(s.backend, `[32,1,{},"kleeblatt.session.on_large"]`)
	s.report(session.OutboxKeepingPace, session.OutboxHalfFull)
	s.SendAndSettle(s.backend, `[16,2,{},"a.feed"]`)

	countNotices := func(d time.Duration) (count int) {
		s.backend.Received = nil
		s.pass(d, false)
		for _, message := range s.backend.Received {
			if strings.HasPrefix(message, "[36,") && strings.HasSuffix(message, ",[0]]") {
				count++
			}
		}
		return count
	}
	if n := countNotices(5 * time.Second); n != 5 {
		t.Errorf("%d signs of life in 5 s: %q", n, s.backend.Received)
	}

	s.report(session.OutboxDrained)
	if n := countNotices(5 * time.Second); n != 0 {
		t.Errorf("%d signs of life after the pause", n)
	}
}

// The connection of an ended session stays open until the client has read the GOODBYE.
func TestEndedSessionDoesNotCountAsSlow(t *testing.T) {
	s := newWaitScene(t, 0, 0)
	s.FeedAllWorkers(worker.Input{Kind: worker.InDrain})
	s.Settle()
	s.report(session.OutboxLagging)
	s.DisconnectAll()

	if n := s.viewer.Node.Workers[0].Stats().SlowSessions; n != 0 {
		t.Errorf("%d sessions count as slow after all have left", n)
	}
}

// The first viewer pauses a burst, so the second viewer's outbox fills too late to show it.
func TestBurstWaitsForAllOfItsSubscribers(t *testing.T) {
	for name, c := range map[string]struct {
		wasBehind bool
		gap       time.Duration
		waits     bool
	}{
		"the burst continues":     {waits: true},
		"the burst has ended":     {gap: 2 * time.Second},
		"behind before the burst": {wasBehind: true},
	} {
		for _, nodes := range [][2]int{{0, 0}, {0, 1}, {1, 0}, {1, 1}} {
			t.Run(fmt.Sprint(name, nodes), func(t *testing.T) {
				first := newWaitScene(t, nodes[0], 0)
				second := first
				second.viewer = first.Join("second", nodes[1], 0, wamp.JSON)
				first.SendAndSettle(second.viewer, `[32,1,{},"a.feed"]`)
				if c.wasBehind {
					second.report(session.OutboxLagging, session.OutboxHalfFull)
				}

				first.report(session.OutboxInBurst, session.OutboxKeepingPace, session.OutboxHalfFull)
				first.publish("a.feed")
				first.pass(5*time.Second, true)
				first.report(session.OutboxDrained)
				first.pass(c.gap, false)

				second.report(session.OutboxLagging, session.OutboxHalfFull)
				second.publish("a.feed")
				if got := second.backend.Paused; got != c.waits {
					t.Errorf("the backend waits for the second viewer: %t, want %t", got, c.waits)
				}
			})
		}
	}
}
