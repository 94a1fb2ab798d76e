package node

import (
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// rows returns the number of entries in n's routing tables that belong to the named node.
func rows(n *Node, name string) (count int) {
	n.executors[0].runAndWait(func() {
		p, known := n.cluster.PeerInfo(name)
		if !known {
			return
		}
		for _, r := range n.realms.All() {
			for e := range r.Cell.Load().Broker.All {
				if e.Nodes.Has(uint8(p.Slot)) {
					count++
				}
			}
			for x := range r.Cell.Load().Dealer.All {
				for i := range x.Callees {
					if x.Callees[i].Node == uint8(p.Slot) {
						count++
					}
				}
			}
		}
	})
	return count
}

// When a killed node returns under another name, no entries of the old name remain in any table,
// and calls go to the live callees. The subscriptions stay for cluster.retain, because the node
// might be behind a firewall.
func TestP3F1KilledAndBackUnderAnotherName(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	nodes := runCluster(t, 3, "--leave-grace", "2s", "--retain", "5s")
	a := nodes[0]
	b := nodes[1]
	c := nodes[2]
	for _, n := range []*Node{b, c} {
		callee := join(t, n)
		callee.register("t.p3", &codec.RegisterOptions{Invoke: wamp.RoundRobin})
		callee.serve(0)
		join(t, n).subscribe("t.p3.topic", wamp.Exact)
	}
	settle(t, nodes...)
	if rows(a, "n2") != 2 || rows(c, "n2") != 2 {
		t.Fatalf("%d and %d rows of n2", rows(a, "n2"), rows(c, "n2"))
	}
	b.Close()
	eventually(t, "the dead node's entries are removed", func() bool {
		return rows(a, "n2") == 0 && rows(c, "n2") == 0
	}, a, c)
	caller := join(t, a)
	for i := range uint64(4) {
		if m := caller.call("t.p3", i); m.Type != wamp.Result || numberOf(m) != i {
			t.Errorf("call %d: %v %s", i, m.Type, m.URI)
		}
	}
	d := runNext(t, []*Node{a, b, c})
	settle(t, a, c, d)
	works(t, a, c, d)
	if n := rows(d, "n2"); n != 0 {
		t.Errorf("the new node has %d entries of the dead one", n)
	}
}
