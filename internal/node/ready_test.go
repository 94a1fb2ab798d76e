package node

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// newcomer starts another node, whom membership tells of the others and then that it has joined.
func (w *testWorld) newcomer(name string) *Node {
	others := w.nodes
	n := w.start(name, 1)
	n.ready.Store(&readiness{reason: "starting"})
	n.executors[0].cluster.joined = false
	for _, other := range others {
		w.member(other, n, true)
		w.member(n, other, true)
	}
	n.executors[0].deliver(mail{kind: mailDo, do: func() { n.executors[0].cluster.swimEvent(swim.Event{Kind: swim.EvJoined}) }})
	w.run()
	return n
}

const slowRows = 6_000

// slowWorld has so many subscriptions at its first node, and lines over which a newcomer needs more than settleTimeout for them.
func slowWorld(t *testing.T, names ...string) *testWorld {
	w := newWorld(t, 1)
	w.gossip = func(c *gossip.Config) { c.FrameBytes, c.LogOps = 1500, 100 }
	w.populate(1, names...)
	sub := w.join(w.nodes[0], 0)
	for i := range uint64(slowRows) {
		sub.send(codec.AppendSubscribe(nil, ser, i+1, fmt.Sprint("t.slow.", i), wamp.Exact))
	}
	w.lag = 400 * time.Millisecond
	return w
}

// TestReadyWaitsForTablesThatArrive: they may take longer than a node waits for members that cannot be reached. Without them it would lose what its
// clients publish.
func TestReadyWaitsForTablesThatArrive(t *testing.T) {
	t.Parallel()
	w := slowWorld(t, "b")
	a := w.newcomer("a")
	took := time.Duration(0)
	for ; !a.isReady() && took < time.Hour; took += 100 * time.Millisecond {
		w.advance(100 * time.Millisecond)
	}
	if got := routes(a); got != slowRows || a.ready.Load().reason != reasonReady {
		t.Errorf("after %v it takes clients, %q, and routes by %d entries of %d", took, a.ready.Load().reason, got, slowRows)
	}
	if took < settleTimeout {
		t.Errorf("all has come within %v: the line is not slow enough for this test", took)
	}
}

// TestReadyWithoutTablesThatStall: a node whose tables do not arrive any more is not waited for, nor is one that cannot be reached.
func TestReadyWithoutTablesThatStall(t *testing.T) {
	t.Parallel()
	w := slowWorld(t, "b", "c")
	a := w.newcomer("a")
	w.advance(5 * time.Second)
	if a.isReady() || a.executors[0].cluster.g.Came("b") == 0 {
		t.Fatal("nothing is on its way")
	}
	w.dead["b"] = true
	begin := w.now
	for !a.isReady() && w.now < int64(time.Hour) {
		w.advance(100 * time.Millisecond)
	}
	if took := time.Duration(w.now - begin); took > 2*settleTimeout || a.ready.Load().reason != reasonPartial {
		t.Errorf("%v after b has fallen silent it takes clients: %q", took, a.ready.Load().reason)
	}
	if s := a.executors[0].cluster.peers["c"].state; s != gossip.Reachable {
		t.Errorf("c is %v", s)
	}
}

// TestSilentClientInACrowd: a connection that says nothing is ended in time, however many others have joined since.
func TestSilentClientInACrowd(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a")
	l := w.loops[0]
	silent := l.open(nil)
	l.h.Opened(silent.id, &transport.Info{Framing: transport.RawSocket, Serializer: ser, MaxMessage: 1 << 24})
	for range 1000 {
		w.join(w.nodes[0], 0)
	}
	w.advance(time.Minute)
	if sessions := l.h.worker.Sessions(); !silent.shut || sessions != 1000 {
		t.Errorf("it is ended: %v; %d sessions of 1000 go on", silent.shut, sessions)
	}
}
