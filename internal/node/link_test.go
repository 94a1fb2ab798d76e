package node

import (
	"testing"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// inAllKinds runs the test with links over TCP, over TLS and over Unix sockets.
func inAllKinds(t *testing.T, f func(t *testing.T, kind string)) {
	for _, kind := range []string{"tcp", "tls", "unix"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f(t, kind)
		})
	}
}

// TestLinkResetsNeitherLoseNorDuplicate resets link connections during a stream of events, which
// discards the data in flight. Each part of the stream is published after the reset in the previous
// part, so it needs a new connection.
func TestLinkResetsNeitherLoseNorDuplicate(t *testing.T) {
	t.Parallel()
	inAllKinds(t, func(t *testing.T, kind string) {
		nodes, net := runBehindProxies(t, kind, 2)
		const cuts = 4
		part := uint64(4_000)
		if reduced() {
			part = 800
		}
		last := part * (cuts + 1)
		sub := join(t, nodes[1])
		pub := join(t, nodes[0])
		sub.subscribe("t.cut", wamp.Exact)
		settle(t, nodes...)
		cut := make(chan struct{}, cuts+1)
		done := collect(sub, 1, last, func(n uint64) {
			if n%part == part/2 && n < last-part {
				net.Refuse(faultproxy.All)()
				cut <- struct{}{}
			}
		})
		for n := uint64(1); n < last; n += part {
			pub.flood("t.cut", n, n+part-1, 100)
			if n < last-part {
				select {
				case <-cut:
				case err := <-done:
					t.Fatalf("the subscriber: %v", err)
				}

				// A connection that is reset before its first acknowledgement never counts as up.
				eventually(t, "the link is up again", func() bool {
					return linkTo(nodes[0], nodes[1]).Ups > n/part+1
				}, nodes...)
			}
		}
		await(t, "the subscriber", done)
		l := linkTo(nodes[0], nodes[1])
		if l.Lost != 0 || l.Dropped != 0 || l.Resets != 0 || l.DataOut < last {
			t.Errorf("after reconnecting, the link has %+v, want every frame sent and no losses, drops or resets", l)
		}
		if l.Ups <= cuts || l.Resumed != l.Ups-1 {
			t.Errorf("the link came up %d times, but resumed %d times", l.Ups, l.Resumed)
		}
		settle(t, nodes...)
	})
}

// TestCallsFailOverWhenLinkIsLost checks that pending calls to an unreachable node fail after the
// call grace, and that new calls go to other callees. When the link returns, the stale invocation
// is interrupted and the node gets calls again.
func TestCallsFailOverWhenLinkIsLost(t *testing.T) {
	t.Parallel()
	outages := map[string]func(*faultproxy.Network, func(faultproxy.Path) bool) func(){
		"cut":   (*faultproxy.Network).Refuse,
		"stall": (*faultproxy.Network).Stall,
	}
	inAllKinds(t, func(t *testing.T, kind string) {
		for name, outage := range outages {
			t.Run(name, func(t *testing.T) {
				testutil.ShortSample(t, "tcp/stall", "tls/cut", "unix/cut")
				t.Parallel()
				nodes, net := runBehindProxies(t, kind, 2)
				// The first callee gets all calls while it is reachable.
				first := join(t, nodes[1])
				second := join(t, nodes[0])
				o := &codec.RegisterOptions{Invoke: wamp.First}
				first.register("t.call", o)
				settle(t, nodes...)
				second.register("t.call", o)
				second.serve(0)
				sub := join(t, nodes[1])
				pub := join(t, nodes[0])
				sub.subscribe("t.event", wamp.Exact)
				settle(t, nodes...)
				caller := join(t, nodes[0])
				caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "t.call", number(1, 0)))
				invocation := first.expect(wamp.Invocation).Request
				before := linkTo(nodes[0], nodes[1]).Suspected
				lift := outage(net, faultproxy.All)
				if m := caller.expect(wamp.Error); string(m.URI) != wamp.ErrCanceled {
					t.Errorf("the call in flight ended with %s", m.URI)
				}
				if got := linkTo(nodes[0], nodes[1]).Suspected; got != before+1 {
					t.Errorf("the node became suspect %d times", got-before)
				}
				if m := caller.call("t.call", 2); m.Type != wamp.Result || numberOf(m) != 2 {
					t.Errorf("the next call got %v %s", m.Type, m.URI)
				}
				for n := range uint64(100) { // queued until the link returns
					pub.publish("t.event", n)
				}
				lift()
				for n := range uint64(100) {
					sub.event(n)
				}
				if m := first.expect(wamp.Interrupt); m.Request != invocation {
					t.Errorf("INTERRUPT of %d", m.Request)
				}
				settle(t, nodes...)
				caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "t.call", number(3, 0)))
				m := first.expect(wamp.Invocation)
				first.send(codec.AppendYield(nil, ser, m.Request, false, number(numberOf(m), 0)))
				if m := caller.expect(wamp.Result); numberOf(m) != 3 {
					t.Errorf("RESULT %d", numberOf(m))
				}
				noRecords(t, nodes...)
				if l := linkTo(nodes[0], nodes[1]); l.Lost != 0 || l.Resets != 0 {
					t.Errorf("after the failover, the link has %+v, want no losses or resets", l)
				}
			})
		}
	})
}
