package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// routes returns how many topics a node routes to node b.
func routes(a *simtest.Node) (n int) {
	p := a.Peer("b")
	for _, r := range a.Realms().All() {
		for e := range r.Cell.Load().Broker.All {
			if e.Nodes.Has(p.Slot()) {
				n++
			}
		}
	}
	return n
}

func routesTopic(a *simtest.Node, topic string) bool {
	p := a.Peer("b")
	e := a.Realm("realm1").Broker.Get(topics.Key{Topic: topic})
	return e != nil && e.Nodes.Has(p.Slot())
}

// A peer with more entries than one loop iteration handles is hidden, changes its subscriptions and
// returns. No topic loses its route in between, and the changes take effect. When the peer is
// forgotten, nothing of it is left.
func TestLargeTableSurvivesOutage(t *testing.T) {
	t.Parallel()
	const uris = 3 * cluster.MaxSweep
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	s := w.Join(b, 0)
	subscribe := func(i int) {
		s.Send(codec.AppendSubscribe(nil, simtest.Serializer, uint64(i+1), fmt.Sprint("t.", i), wamp.Exact))
	}
	for i := range uris {
		subscribe(i)
	}
	w.Advance(time.Second)
	if n := routes(a); n != uris {
		t.Fatalf("%d topics are routed", n)
	}
	p := a.Peer("b")
	first := b.Realm("realm1").Broker.Get(topics.Key{Topic: "t.0"}).ID

	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	w.SetMember(a, b, false)
	w.Advance(time.Second)
	if n := routes(a); n != uris || !p.Lingers() || p.State() != gossip.Hidden ||
		p.Machine().State() != link.Suspect {
		t.Fatalf("%d topics are routed to b, which is %v, lingers %v", n, p.State(), p.Lingers())
	}
	s.Send(codec.AppendUnsubscribe(nil, simtest.Serializer, uris+1, first))
	subscribe(uris)
	w.Isolated["b"] = false
	w.SetMember(a, b, true)
	for range 10_000 {
		if p.State() == gossip.Reachable && p.Kept() == 0 {
			break
		}
		w.Advance(time.Millisecond)
		if n := routes(a); n < uris-1 {
			t.Fatalf("%d of %d topics are routed on the way back", n, uris)
		}
	}
	w.Advance(time.Second)
	if n := routes(a); n != uris || routesTopic(a, "t.0") || !routesTopic(a, fmt.Sprint("t.", uris)) {
		t.Fatalf("%d of %d topics are routed; t.0 %v, the new one %v",
			n, uris, routesTopic(a, "t.0"), routesTopic(a, fmt.Sprint("t.", uris)))
	}
	if p.Kept() != 0 {
		t.Errorf("%d kept", p.Kept())
	}

	// The peer returns a few times before all its entries are removed, and then stays away until it
	// is forgotten.
	for range 3 {
		w.Isolated["b"] = true
		w.Refusing["b"] = true
		w.Advance(2 * time.Second)
		w.SetMember(a, b, false)
		w.Run()
		w.Isolated["b"] = false
		w.Refusing["b"] = false
		w.SetMember(a, b, true)
		w.Advance(5 * time.Second)
		if n := routes(a); n != uris {
			t.Fatalf("%d of %d topics are routed", n, uris)
		}
	}
	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	w.SetMember(a, b, false)
	w.Advance(time.Minute)
	if p.State() != gossip.Gone || !p.Lingers() {
		t.Errorf("b is %v, lingers %v", p.State(), p.Lingers())
	}
	w.Advance(10 * time.Minute)
	if n := routes(a); n != 0 || p.Kept() != 0 || p.State() != gossip.Purged ||
		len(a.Cluster().Gossip().Parts()) != 0 {
		t.Errorf("%d topics are routed to b, which is %v; %d kept, parts %v",
			n, p.State(), p.Kept(), a.Cluster().Gossip().Parts())
	}
}

func TestLargeTableIsShownAndHiddenInBatches(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const uris = 4 * cluster.MaxSweep
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	w.Isolated["b"] = true
	w.Refusing["b"] = true
	w.Advance(31 * time.Second)
	s := w.Join(b, 0)
	for i := range uris {
		s.Send(codec.AppendSubscribe(nil, simtest.Serializer, uint64(i+1), fmt.Sprint("t.", i), wamp.Exact))
	}
	w.Isolated["b"] = false
	w.Refusing["b"] = false
	loop := a.Loops[0]
	before := routes(a)
	turns := func(what string, want int) {
		t.Helper()
		for range 100_000 {
			if before == want {
				return
			}
			loop.RunIteration()
			now := routes(a)
			if d := max(now-before, before-now); d > 2*cluster.MaxSweep {
				t.Fatalf("%s: %d elements in one turn", what, d)
			}
			before = now
			if now != want {
				w.Now += int64(time.Millisecond)
				for _, l := range w.Loops {
					if l != loop {
						l.RunIteration()
					}
				}
			}
		}
		t.Fatalf("%s: %d of %d", what, before, want)
	}
	w.SetMember(a, b, true)
	turns("showing", uris)
	w.Advance(time.Second)
	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	w.SetMember(a, b, false)
	w.Run()
	w.Kill(b)
	w.Restore(b)
	b = w.Start("b", 1)
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	b.OnMembership(swim.Event{Kind: swim.EvJoined})
	turns("hiding", 0)
}
