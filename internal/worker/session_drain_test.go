package worker_test

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// A drain spreads many sessions over the available time, but closes a few immediately.
func TestDrainClosesSessionsGradually(t *testing.T) {
	const within, look = 4 * time.Second, 10 * time.Millisecond
	for _, many := range []int{10, 3000} {
		c := routertest.New(t, 1, 1, 0, session.Limits{GoodbyeTimeout: time.Hour})
		notified := 0
		for range many {
			c.Join("client", 0, 0, wamp.JSON).OnReceive = func(string, []byte) { notified++ }
		}
		c.FeedAllWorkers(worker.Input{Kind: worker.InDrain, On: true, Within: int64(within)})
		elapsed := time.Duration(0)
		most := notified
		for notified < many && elapsed < within {
			before := notified
			elapsed += look
			c.Now += int64(look)
			c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
			most = max(most, notified-before)
		}
		switch {
		case notified != many:
			t.Errorf("%d of %d sessions got GOODBYE within %v", notified, many, within)
		case many < 100 && elapsed > 0:
			t.Errorf("%d sessions leave within %v, and not at once", many, elapsed)
		case many > 100 && (elapsed < within/2 || most > many/50):
			t.Errorf("%d sessions leave within %v, up to %d at a time", many, elapsed, most)
		}
		c.DisconnectAll()
	}
}

// The client's second call delays its GOODBYE. A third one must not, but the client still has to
// discard its testaments.
func TestDrainAllowsMetaCallsUntilGoodbye(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{GoodbyeTimeout: time.Hour})
	caller := c.Join("caller", 0, 0, wamp.JSON)
	callee := c.Join("callee", 1, 0, wamp.JSON)
	var received string
	caller.OnReceive = func(_ string, msg []byte) { received += string(msg) }
	step := func(from *routertest.Client, msg, want string) {
		t.Helper()
		received = ""
		c.SendAndSettle(from, msg)
		c.Now += int64(10 * time.Millisecond)
		c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		if !strings.Contains(received, want) {
			t.Errorf("after %s, the caller gets %s, want %s", msg, received, want)
		}
	}
	step(callee, `[64,1,{},"p"]`, "")
	step(caller, `[48,1,{},"p"]`, "")
	c.Nodes[0].Feed(0, worker.Input{Kind: worker.InDrain, On: true})
	step(caller, `[48,2,{},"p"]`, "")
	step(callee, `[70,1,{}]`, "[50,1,")
	step(caller, `[48,3,{},"p"]`, "shutting down")
	step(caller, `[48,4,{},"wamp.session.flush_testaments"]`, "[50,4,")
	step(caller, `[48,5,{},"unknown"]`, wamp.ErrNoSuchProcedure)
	step(callee, `[70,2,{}]`, wamp.CloseSystemShutdown)
}

// In a new session the callee's count would start over, so a drain waits for its late responses.
func TestDrainWaitsForAbandonedHandlers(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{GoodbyeTimeout: time.Hour})
	caller := c.Join("caller", 0, 0, wamp.JSON)
	callee := c.Join("callee", 0, 0, wamp.JSON)
	c.SendAndSettle(callee, `[64,1,{"concurrency":1,"x_late_response":true},"p.q"]`)
	c.SendAndSettle(caller, `[48,1,{},"p.q"]`, `[49,1,{}]`)
	callee.Received = nil

	c.FeedAllWorkers(worker.Input{Kind: worker.InDrain, On: true})
	if len(callee.Received) != 0 {
		t.Errorf("the callee got %q while its handler was running", callee.Received)
	}

	c.SendAndSettle(callee, `[70,1,{}]`)
	c.Now += int64(time.Second)
	c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	if len(callee.Received) != 1 {
		t.Errorf("the callee got %q, want GOODBYE", callee.Received)
	}
}
