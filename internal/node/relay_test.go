package node

import (
	"slices"
	"testing"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// linkWith returns the kind of n's link to other, and the relay node if there is one.
func linkWith(n, other *Node) (kind, via string) {
	for _, m := range n.Status().Members {
		if m.Name == other.name {
			return m.Link, m.Via
		}
	}
	return "", ""
}

func relayed(n, other *Node) bool {
	kind, via := linkWith(n, other)
	return kind == "relay" && via != ""
}

// TestRelayDuringPartialPartition checks that events and calls between two nodes continue, in order
// and without duplicates, as their link moves to a relay and back.
func TestRelayDuringPartialPartition(t *testing.T) {
	t.Parallel()
	there := faultproxy.Path{From: "n1", To: "n2"}
	back := faultproxy.Path{From: "n2", To: "n1"}
	cuts := map[string]struct{ stalled, refused []faultproxy.Path }{
		"refused":         {refused: []faultproxy.Path{there}},
		"silent":          {stalled: []faultproxy.Path{there, back}},
		"one way":         {stalled: []faultproxy.Path{there}},
		"the other way":   {stalled: []faultproxy.Path{back}},
		"one, then other": {stalled: []faultproxy.Path{there}, refused: []faultproxy.Path{back}},
	}
	for name, cut := range cuts {
		t.Run(name, func(t *testing.T) {
			testutil.ShortSample(t, "refused", "one way")
			t.Parallel()
			nodes, net := runOverPairNet(t, 3, patience) // a busy machine may be slow to switch paths
			a := nodes[0]
			b := nodes[1]
			c := nodes[2]
			sub := join(t, b)
			pub := join(t, a)
			back := join(t, a)
			answer := join(t, b)
			callee := join(t, b)
			caller := join(t, a)
			sub.subscribe("t.there", wamp.Exact)
			back.subscribe("t.back", wamp.Exact)
			callee.register("t.call", nil)
			callee.serve(0)
			settle(t, nodes...)

			var n uint64
			round := func() {
				t.Helper()
				n++
				pub.publish("t.there", n)
				answer.publish("t.back", n)
				if m := caller.call("t.call", n); m.Type != wamp.Result || numberOf(m) != n {
					t.Fatalf("call %d got %v %s", n, m.Type, m.URI)
				}
				sub.event(n)
				back.event(n)
			}
			round()
			resume := net.Stall(func(p faultproxy.Path) bool { return slices.Contains(cut.stalled, p) })
			admit := net.Refuse(func(p faultproxy.Path) bool { return slices.Contains(cut.refused, p) })
			for !relayed(a, b) || !relayed(b, a) {
				round()
				testutil.Pace()
			}
			for range 300 {
				round()
			}
			if a.Reachable() != 2 || b.Reachable() != 2 {
				t.Errorf("%d and %d nodes are reachable", a.Reachable(), b.Reachable())
			}
			if got := scrape.Sum(c.Metrics(), "kleeblatt_carried_total"); got < 600 {
				t.Errorf("the relay has forwarded only %d frames", got)
			}
			resume()
			admit()
			for relayed(a, b) || relayed(b, a) {
				round()
				testutil.Pace()
			}
			for range 50 {
				round()
			}
			settle(t, nodes...)
			for _, l := range [][2]*Node{{a, b}, {b, a}} {
				if l := linkTo(l[0], l[1]); l.Lost != 0 || l.Resets != 0 || l.Cancelled != 0 || l.RelayPaths == 0 {
					t.Errorf("after the partial partition, the link has %+v, "+
						"want relay paths and nothing lost, reset or cancelled", l)
				}
			}
			noRecords(t, nodes...)
		})
	}
}

// TestRelayFlood changes the path of a link repeatedly during a stream of events.
func TestRelayFlood(t *testing.T) {
	t.Parallel()
	nodes, net := runOverPairNet(t, 4, 0)
	last := uint64(10_000)
	if reduced() {
		last = 2_000
	}
	sub := join(t, nodes[1])
	pub := join(t, nodes[0])
	sub.subscribe("t.flood", wamp.Exact)
	settle(t, nodes...)
	var liftFirst, liftSecond func()
	done := collect(sub, 1, last, func(n uint64) {
		switch n {
		case last / 4:
			liftFirst = net.Refuse(fromTo("n1", "n2"))
		case last / 2:
			liftSecond = net.Refuse(fromTo("n2", "n3"))
		case last * 3 / 4:
			liftSecond()
			liftFirst()
		}
	})
	pub.flood("t.flood", 1, last, 3000)
	await(t, "the subscriber", done)
	if l := linkTo(nodes[0], nodes[1]); l.Lost != 0 || l.Dropped != 0 || l.Resets != 0 {
		t.Errorf("after the relayed flood, the link has %+v, want no losses, drops or resets", l)
	}
	settle(t, nodes...)
	eventually(t, "all links are direct", func() bool {
		return !relayed(nodes[0], nodes[1]) && !relayed(nodes[1], nodes[0])
	}, nodes...)
}

// TestDeadNodeIsNotRelayed checks that a node stops trying to relay to a dead peer once the other
// nodes report that they cannot reach it either.
func TestDeadNodeIsNotRelayed(t *testing.T) {
	t.Parallel()
	nodes, _ := runOverPairNet(t, 3, 0)
	callee := join(t, nodes[1])
	caller := join(t, nodes[0])
	callee.register("t.call", nil)
	settle(t, nodes...)
	caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "t.call", number(1, 0)))
	callee.expect(wamp.Invocation)
	nodes[1].Close()
	if m := caller.expect(wamp.Error); string(m.URI) != wamp.ErrCanceled {
		t.Errorf("the call ended with %s", m.URI)
	}
	eventually(t, "the node is not routed to", func() bool {
		s := stateOf(nodes[0], "n2")
		return s != gossip.Reachable && s != gossip.Suspect
	}, nodes[0])
}
