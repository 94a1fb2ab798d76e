package node

import (
	"net"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// joinEachWorker opens at least one new session on each worker.
func joinEachWorker(t *testing.T, n *Node) (clients []*client) {
	for _, h := range n.executors {
		countSessions := func() (sessions int) {
			h.runAndWait(func() { sessions = h.worker.Sessions() })
			return sessions
		}

		before := countSessions()
		eventually(t, "a new session has joined the worker", func() bool {
			clients = append(clients, join(t, n))
			return countSessions() > before
		})
	}
	return clients
}

// TestDrainWaitsForCalls checks that a draining node lets running calls finish, including their
// progressive results, for callers on all nodes. Idle clients get GOODBYE immediately. New calls go
// to other callees, or fail with a retryable error.
func TestDrainWaitsForCalls(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--drain-timeout", patience.String())
	leaving := nodes[1]
	stays := nodes[0]
	callee := join(t, leaving)
	second := join(t, stays)
	callee.register("t.slow", nil)
	callee.register("t.shared", &codec.RegisterOptions{Invoke: wamp.First})
	settle(t, nodes...)
	second.register("t.shared", &codec.RegisterOptions{Invoke: wamp.First})
	second.serve(0)
	settle(t, nodes...)

	idle := joinEachWorker(t, leaving) // their GOODBYEs show that the callee's worker drains too
	near := join(t, leaving)
	far := join(t, stays)
	progress := codec.Dict{{Key: "receive_progress", Value: true}}
	near.sendMessage(wamp.Call, near.next(), progress, "t.slow", []any{1})
	one := callee.expect(wamp.Invocation).Request
	far.sendMessage(wamp.Call, far.next(), progress, "t.slow", []any{2})
	two := callee.expect(wamp.Invocation).Request

	began := time.Now()
	done := make(chan struct{})
	go func() {
		leaving.Drain()
		leaving.Close()
		close(done)
	}()
	for _, c := range idle {
		if m := c.expect(wamp.Goodbye); string(m.URI) != wamp.CloseSystemShutdown {
			t.Errorf("GOODBYE %s", m.URI)
		}
	}
	if s := leaving.Status(); s.Ready {
		t.Error("the draining node is still ready")
	}
	other := join(t, stays)
	if m := other.call("t.shared", 3); m.Type != wamp.Result {
		t.Errorf("a call with another callee available: %v %s", m.Type, m.URI)
	}
	if m := other.call("t.slow", 4); m.Type != wamp.Error || string(m.URI) != wamp.ErrUnavailable {
		t.Errorf("a call with no other callee: %v %s", m.Type, m.URI)
	}
	for _, final := range []bool{false, true} {
		for i, id := range []uint64{one, two} {
			callee.send(codec.AppendYield(nil, ser, id, !final, number(uint64(i+1), 0)))
		}
		for i, c := range []*client{near, far} {
			if m := c.expect(wamp.Result); numberOf(m) != uint64(i+1) || m.Options.Progress == final {
				t.Errorf("caller %d got the result of %d, progress %v", i, numberOf(m), m.Options.Progress)
			}
		}
	}
	callee.expect(wamp.Goodbye)
	near.expect(wamp.Goodbye)
	for _, c := range append(idle, callee, near) {
		c.send(codec.AppendGoodbye(nil, ser, wamp.CloseGoodbyeAndOut, ""))
		c.ended()
	}
	<-done
	if took := time.Since(began); took > leaving.cfg.DrainTimeout {
		t.Errorf("the drain took %v, although the calls had ended", took)
	}
}

// TestContinuousCallsDoNotBlockDrain checks that a client cannot prolong a drain by making new
// calls, which may be refused.
func TestContinuousCallsDoNotBlockDrain(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--drain-timeout", patience.String())
	callee := join(t, nodes[0])
	caller := join(t, nodes[1])
	callee.register("t.quick", nil)
	callee.serve(0)
	settle(t, nodes...)
	call := func() { caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "t.quick", number(1, 0))) }
	for range 8 {
		call()
	}
	caller.expect(wamp.Result)
	began := time.Now()
	done := make(chan struct{})
	go func() {
		nodes[1].Drain()
		nodes[1].Close()
		close(done)
	}()
	for {
		m, err := caller.read()
		if err != nil {
			t.Fatalf("no GOODBYE: %v", err)
		}
		if m.Type == wamp.Goodbye {
			break
		}
		if m.Type == wamp.Error && string(m.URI) != wamp.ErrUnavailable {
			t.Errorf("a call has ended with %s", m.URI)
		}
		call()
	}
	caller.conn.Close()
	<-done
	if took := time.Since(began); took > nodes[1].cfg.DrainTimeout/2 {
		t.Errorf("the drain took %v", took)
	}
}

// TestDrainTimeoutEndsStuckCalls checks that a stuck call delays a drain only until the drain
// timeout.
func TestDrainTimeoutEndsStuckCalls(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--name", "n1", "--drain-timeout", "1s")
	settle(t, n)
	callee := join(t, n)
	caller := join(t, n)
	callee.register("t.hangs", nil)
	caller.sendMessage(wamp.Call, caller.next(), codec.Dict{}, "t.hangs", []any{1})
	callee.expect(wamp.Invocation)
	began := time.Now()
	n.Drain()
	n.Close()
	if took := time.Since(began); took < time.Second || took > 2*time.Second+patience/10 {
		t.Errorf("the drain took %v", took)
	}
	for _, c := range []*client{callee, caller} {
		for {
			m, err := c.read()
			if err != nil {
				t.Fatalf("no GOODBYE: %v", err)
			}
			if m.Type == wamp.Goodbye {
				break
			}
		}
	}
}

// TestDrainDelay checks that a draining node fails readiness probes first, but accepts clients
// until load balancers have had time to notice. The calls of those clients complete.
func TestDrainDelay(t *testing.T) {
	t.Parallel()
	n := runBesideCrashedPeer(t, "--drain-delay", "3s", "--drain-timeout", patience.String())
	settle(t, n)
	callee := join(t, n)
	callee.register("t.slow", nil)
	adminOperator{n}.Drain()
	adminOperator{n}.Drain() // a second request is harmless
	ended := make(chan error, 1)
	go func() { ended <- n.Serve(t.Context()) }()
	eventually(t, "the node is not ready", func() bool { return !n.Status().Ready })
	late := join(t, n)
	late.send(codec.AppendCall(nil, ser, late.next(), nil, "t.slow", number(7, 0)))
	call := callee.expect(wamp.Invocation).Request
	port := strings.Trim(strings.TrimPrefix(n.URLs()[0], "rs://"), "/")
	eventually(t, "the node refuses connections", func() bool {
		c, err := net.Dial("tcp", port)
		if err == nil {
			c.Close()
		}
		return err != nil
	})
	callee.send(codec.AppendYield(nil, ser, call, false, number(8, 0)))
	if m := late.expect(wamp.Result); numberOf(m) != 8 {
		t.Errorf("the result is %d", numberOf(m))
	}
	for _, c := range []*client{callee, late} {
		c.expect(wamp.Goodbye)
		c.send(codec.AppendGoodbye(nil, ser, wamp.CloseGoodbyeAndOut, ""))
		c.ended()
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
