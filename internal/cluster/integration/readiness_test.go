package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// joinCluster starts a node that joins the running ones.
func joinCluster(w *simtest.World, name string) *simtest.Node {
	others := w.Nodes
	n := w.Start(name, 1)
	for _, other := range others {
		w.SetMember(other, n, true)
		w.SetMember(n, other, true)
	}
	w.Run()
	return n
}

const slowRows = 6_000

// slowWorld has many subscriptions on its first node, and links so slow that a joining node needs
// longer than the join timeout for them.
func slowWorld(t *testing.T, names ...string) *simtest.World {
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Gossip = func(c *gossip.Config) {
			c.FrameBytes = 1500
			c.LogOps = 100
		}
	}
	w.StartCluster(1, names...)
	sub := w.Join(w.Nodes[0], 0)
	for i := range uint64(slowRows) {
		sub.Send(codec.AppendSubscribe(nil, simtest.Serializer, i+1, fmt.Sprint("t.slow.", i), wamp.Exact))
	}
	w.Latency = 400 * time.Millisecond
	return w
}

// Without the tables the node would lose its clients' publications, so progress extends the join
// timeout.
func TestReadinessWaitsWhileTablesArrive(t *testing.T) {
	t.Parallel()
	w := slowWorld(t, "b")
	a := joinCluster(w, "a")
	took := time.Duration(0)
	for ; !a.Readiness().Ready && took < time.Hour; took += 100 * time.Millisecond {
		w.Advance(100 * time.Millisecond)
	}
	if got := routes(a); got != slowRows || a.Readiness().Reason != cluster.ReasonReady {
		t.Errorf("after %v it serves clients, %q, and routes by %d entries of %d",
			took, a.Readiness().Reason, got, slowRows)
	}
	if took < swim.AloneAfter {
		t.Errorf("all has come within %v: the link is not slow enough for this test", took)
	}
}

func TestReadinessDoesNotWaitForStalledTables(t *testing.T) {
	t.Parallel()
	w := slowWorld(t, "b", "c")
	a := joinCluster(w, "a")
	w.Advance(5 * time.Second)
	if a.Readiness().Ready || a.Cluster().Gossip().Came("b") == 0 {
		t.Fatal("nothing is on its way")
	}
	w.Isolated["b"] = true
	begin := w.Now
	for !a.Readiness().Ready && w.Now < int64(time.Hour) {
		w.Advance(100 * time.Millisecond)
	}
	if took := time.Duration(w.Now - begin); took > 2*swim.AloneAfter || a.Readiness().Reason != cluster.ReasonPartial {
		t.Errorf("%v after b has fallen silent it serves clients: %q", took, a.Readiness().Reason)
	}
	if s := a.Peer("c").State(); s != gossip.Reachable {
		t.Errorf("c is %v", s)
	}
}

// A joining node takes the list of members from a single seed. That list is complete only if a
// restarted node does not become ready before SWIM has reported it to every peer.
func TestRestartedNodeIsReadyOnlyWhenEveryPeerListsIt(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1)
	w.StartCluster(1, "a", "b", "c")
	w.Advance(time.Second)
	old := w.Nodes[0]
	informed := w.Nodes[1]
	uninformed := w.Nodes[2]
	w.Kill(old)
	w.SetMember(informed, old, false)
	w.SetMember(uninformed, old, false)
	w.Advance(time.Second)

	w.Configure = func(c *simnode.Config) { c.Incarnation.Epoch = 2 }
	restarted := w.Start("a", 1)
	w.Restore(restarted)
	w.SetMember(restarted, informed, true)
	w.SetMember(restarted, uninformed, true)
	w.SetMember(informed, restarted, true)
	w.Advance(2 * time.Second)
	if restarted.Readiness().Ready {
		t.Fatal("the node is ready, although a peer still lists it as dead")
	}

	w.SetMember(uninformed, restarted, true)
	w.Advance(10 * time.Millisecond)
	if r := restarted.Readiness(); !r.Ready || r.Reason != cluster.ReasonReady {
		t.Errorf("after all peers have listed the node: %+v", r)
	}
}

// Links must not depend on SWIM for long, because gossip can be blocked between two nodes whose
// link works.
func TestRestartedNodeLinksWithPeerThatSWIMNeverInforms(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1)
	w.StartCluster(1, "a", "b")
	w.Advance(time.Second)
	old := w.Nodes[0]
	uninformed := w.Nodes[1]
	w.Kill(old)
	w.SetMember(uninformed, old, false)
	w.Advance(time.Second)

	w.Configure = func(c *simnode.Config) { c.Incarnation.Epoch = 2 }
	restarted := w.Start("a", 1)
	w.Restore(restarted)
	w.SetMember(restarted, uninformed, true)
	w.Advance(6 * time.Second)
	if r := restarted.Readiness(); !r.Ready || r.Reason != cluster.ReasonReady {
		t.Errorf("the node does not have its peer's routing table: %+v", r)
	}
}
