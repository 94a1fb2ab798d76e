//go:build !portable

package node

import (
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Events and calls keep their order while the lanes move to connections of their own, and back.
func TestDetachedLanes(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	for kind, flags := range map[string]func(name string) []string{
		"unix": func(string) []string { return nil },
		"tcp":  func(string) []string { return []string{"--same-host", "tcp"} },
		"tls":  ca.node,
	} {
		var nodes []*Node
		for _, name := range []string{"n1", "n2"} {
			nodes = append(nodes,
				runNext(t, nodes, append(flags(name), "--workers", "2", "--lane-connections", "always")...))
		}
		for _, n := range nodes {
			n.server.ReserveFirstLoop(true) // so that the clients are on the worker with a lane of its own
		}
		callee := join(t, nodes[1])
		sub := join(t, nodes[1])
		caller := join(t, nodes[0])
		callee.register("t.lanes", &codec.RegisterOptions{})
		callee.serve(0)
		sub.subscribe("t.lanes", wamp.Exact)
		settle(t, nodes...)
		number := uint64(0)
		exchange := func() {
			for range 20 {
				number++
				caller.publish("t.lanes", number)
			}
			if m := caller.call("t.lanes", number); m.Type != wamp.Result || numberOf(m) != number {
				t.Fatalf("%s: the call got %v %s", kind, m.Type, m.URI)
			}
			for n := number - 19; n <= number; n++ {
				sub.event(n)
			}
		}
		eventually(t, kind+": a lane connection in each direction", func() bool {
			exchange()
			return linkTo(nodes[0], nodes[1]).Detached == 2
		}, nodes...)
		exchange()
		nodes[1].clusterExecutor.RunLater(nodes[1].cluster.Mesh().StopDetaching)
		eventually(t, kind+": no lane connection", func() bool {
			exchange()
			return linkTo(nodes[0], nodes[1]).Detached == 0
		}, nodes...)
		exchange()
		if l := linkTo(nodes[0], nodes[1]); l.Faults+l.Lost > 0 {
			t.Errorf("%s: after detaching and reattaching the lanes, the link has %+v, want no faults or losses",
				kind, l)
		}
	}
}

// Only the node that dials the link finds out that the advertised Unix socket is in another network
// namespace. The other node must detach its lanes too.
func TestLanesDetachIfTheLinkSocketIsOutOfReach(t *testing.T) {
	t.Parallel()
	elsewhere := embedderSettings{rewriteLinkSocket: func(path string) string { return path + "-elsewhere" }}
	named := func(name string) []string { return []string{"--name", name} }
	nodes := startPair(t, elsewhere, named, "--workers", "2", "--lane-connections", "always")

	var publishers []*client
	for _, n := range nodes {
		n.server.ReserveFirstLoop(true) // so that the clients are on the worker with a lane of its own
		join(t, n).subscribe("t.lanes", wamp.Exact)
		publishers = append(publishers, join(t, n))
	}
	settle(t, nodes...)

	eventually(t, "a lane connection in each direction", func() bool {
		for _, p := range publishers {
			p.publish("t.lanes", 1)
		}
		return linkTo(nodes[0], nodes[1]).Detached == 2
	}, nodes...)
}
