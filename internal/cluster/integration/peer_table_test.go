package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A cluster whose nodes get a new name at each start does not run out of slots.
func TestSlotsOfDepartedNodesAreReused(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	a := w.Nodes[0]
	sub := w.Join(a, 0)
	sub.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
	const names = 300 // more than gossip remembers, too
	for i := range names {
		n := w.Start(fmt.Sprint("b", i), 1)
		w.SetMember(a, n, true)
		w.SetMember(n, a, true)
		w.Advance(100 * time.Millisecond)
		if p := a.Peer(n.Name()); p == nil || p.State() != gossip.Reachable {
			t.Fatalf("node %d is not reachable", i)
		}
		pub := w.Join(n, 0)
		before := a.Loops[0].Sent
		pub.Send(codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", simtest.Number(1, 0)))
		w.Advance(10 * time.Millisecond)
		if a.Loops[0].Sent != before+1 {
			t.Fatalf("no event from node %d", i)
		}
		w.Isolated[n.Name()] = true
		delete(w.Ports, n.Name())
		w.Loops = w.Loops[:1] // it never returns
		w.Nodes = w.Nodes[:1]
		w.SetMember(a, n, false)
		w.Advance(31 * time.Second)
	}
}

// Only a node that is known to be dead and cannot restart under its name disappears.
func TestDeadNodeWithGeneratedNameDisappears(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "generated-dead", "generated-cut-off", "named")
	for _, n := range w.Nodes[1:] {
		if n.Name() == "generated-cut-off" {
			w.Isolated[n.Name()] = true
		} else {
			w.Kill(n)
		}
		w.SetMember(w.Nodes[0], n, false)
	}
	o := w.Nodes[0].Cluster()
	shown := func() (names []string) {
		for _, l := range w.Nodes[0].Sample().Cluster.Peers {
			names = append(names, l.Name)
		}
		return names
	}
	w.Advance(w.Nodes[0].Config.Cluster.Retain - time.Minute)
	if len(shown()) != 3 {
		t.Errorf("before retain: %v", shown())
	}
	w.Advance(2 * time.Minute)
	if got := fmt.Sprint(shown(), o.Partitioned(), len(o.Report().Parts)); got !=
		"[generated-cut-off named] [generated-cut-off named] 1" {
		t.Errorf("after retain: %s", got)
	}
}

// An operator has to see why a node that membership knows is not routed to.
func TestStatusListsMemberWithoutLink(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	a := w.Nodes[0]
	b := w.Start("b", 1)
	w.Isolated["b"] = true
	w.SetMember(a, b, true)
	w.Advance(time.Second)
	p := a.Peer("b")
	if s := a.Sample().Status().Members[0]; s.State != "hidden" || s.Link != "none" {
		t.Errorf("it is %s, its link %s", s.State, s.Link)
	}
	if p.Absent() {
		t.Error("it counts as absent, so its slot may be reused")
	}
}
