package node

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// logbook collects a node's log.
type logbook struct{ testutil.Log }

func (l *logbook) contains(what string) bool { return strings.Contains(l.String(), what) }

// runLogged starts a node and collects its log.
func runLogged(t *testing.T, h embedderSettings, words ...string) (*Node, *logbook) {
	t.Helper()
	l := &logbook{}
	n, err := launch(slog.New(slog.NewTextHandler(l, nil)), h, words...)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	return n, l
}

// stateOf returns n's view of the named node.
func stateOf(n *Node, other string) (s gossip.PeerState) {
	n.executors[0].runAndWait(func() {
		if p, known := n.cluster.PeerInfo(other); known {
			s = p.State
		}
	})
	return s
}

// A newcomer with a duplicate name exits with an error that names the remedy. The original node is
// unaffected, and its pending call completes.
func TestMembershipDuplicateNameStopsNewcomer(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	callee := join(t, nodes[1])
	caller := join(t, nodes[0])
	callee.register("com.slow", nil)
	settle(t, nodes...)
	caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "com.slow", number(7, 0)))
	inv := callee.expect(wamp.Invocation).Request
	// A link comes up twice at the start if both of its nodes dial.
	before := map[*Node]uint64{nodes[0]: linkTo(nodes[0], nodes[1]).Ups, nodes[2]: linkTo(nodes[2], nodes[1]).Ups}
	cfg, err := config.Parse([]string{"--listen", "rs://127.0.0.1:0", "--admin", "off", "--gossip", "127.0.0.1:0",
		"--link", "127.0.0.1:0",
		"--name", "n2", "--join", nodes[0].GossipAddr()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	second, err := Start(cfg, slog.New(slog.DiscardHandler))
	if err == nil {
		err = second.Serve(ctx)
	}
	if err == nil || !strings.Contains(err.Error(), `"n2"`) || !strings.Contains(err.Error(), "--name") {
		t.Errorf("the second n2 ended with: %v", err)
	}
	callee.send(codec.AppendYield(nil, ser, inv, false, number(8, 0)))
	if got := numberOf(caller.expect(wamp.Result)); got != 8 {
		t.Errorf("the call in flight returned %d, want 8", got)
	}
	for _, other := range []*Node{nodes[0], nodes[2]} {
		if ups := linkTo(other, nodes[1]).Ups - before[other]; ups != 0 ||
			scrape.Sum(nodes[1].Metrics(), "kleeblatt_gossip_rebirths_total") != 0 {
			t.Errorf("%s: the link came up %d more times, and n2 began %d new incarnations",
				other.name, ups, scrape.Sum(nodes[1].Metrics(), "kleeblatt_gossip_rebirths_total"))
		}
	}
	settle(t, nodes...)
	works(t, nodes...)
}

// A newcomer with another cluster key exits instead of serving alone, and both sides log the
// reason.
func TestMembershipOtherClusterKeyJoinsNothing(t *testing.T) {
	t.Parallel()
	key := func(text string) string {
		f := testutil.TempFile(t, "key", text)
		return f
	}
	ours := key("a secret of more than 16 bytes")
	n1, log1 := runLogged(t, embedderSettings{}, "--name", "n1", "--cluster-key-file", ours)
	n2, log2 := runLogged(t, embedderSettings{}, "--name", "n2", "--cluster-key-file", ours, "--join", n1.GossipAddr())
	settle(t, n1, n2)
	works(t, n1, n2)
	if log2.contains("cluster key") {
		t.Error("a node with the right key logged a key problem")
	}
	outsider, log3 := runLogged(t, soonAlone, "--name", "n3", "--cluster-key-file", key("another secret of that size"),
		"--join", n1.GossipAddr())
	err := <-outsider.fatalError
	if !strings.Contains(err.Error(), "--cluster-key-file") {
		t.Errorf("the newcomer exited with: %v", err)
	}
	if !log3.contains("different cluster key") {
		t.Error("the newcomer did not log the reason")
	}
	if !log1.contains("key") {
		t.Errorf("the seed did not log the reason")
	}
	if outsider.isReady() || stateOf(n1, "n3") != 0 {
		t.Error("the newcomer has joined")
	}
}

// A node restarts during a partition, and one of its stored peer addresses now belongs to another
// cluster. It must keep running and serve its own clients.
func TestMembershipForeignAddressStopsNoNode(t *testing.T) {
	t.Parallel()
	key := testutil.TempFile(t, "key", "a secret of more than 16 bytes")
	foreign := run(t, embedderSettings{}, "--name", "n1", "--cluster-key-file", key)
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	words := []string{"--name", "n2", "--data", t.TempDir()}
	before, err := launch(slog.New(slog.DiscardHandler), embedderSettings{}, words...)
	if err != nil {
		t.Fatal(err)
	}
	if err := before.dataDir.SavePeers([]string{foreign.GossipAddr(), mute.Addr().String()}); err != nil {
		t.Fatal(err)
	}
	before.Close()

	n, log := runLogged(t, soonAlone, words...)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	if !log.contains("different cluster key") {
		t.Error("the node did not log the key mismatch")
	}
	select {
	case err := <-n.fatalError:
		t.Errorf("the node failed with: %v", err)
	default:
	}
	works(t, n)
}

// Nodes without a common link version both log the reason. After the join timeout, the newcomer
// serves its clients and reports that it is degraded.
func TestMembershipOtherLinkVersionIsRefused(t *testing.T) {
	t.Parallel()
	n1, log1 := runLogged(t, soonAlone, "--name", "n1")
	later := soonAlone
	later.Link = func(c *link.Config) {
		c.VersionMin = link.ProtocolMax + 1
		c.VersionMax = link.ProtocolMax + 1
	}
	n2, log2 := runLogged(t, later, "--name", "n2", "--join", n1.GossipAddr())
	for _, l := range []*logbook{log1, log2} {
		eventually(t, "both nodes log the reason", func() bool {
			return l.contains("no common link version") && l.contains("upgrade node")
		}, n1, n2)
	}
	if err := n2.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	if s := n2.Status(); len(s.Reasons) != 1 || s.Reasons[0] != cluster.ReasonPartial {
		t.Errorf("unexpected readiness reasons: %v", s.Reasons)
	}
	works(t, n1)
	works(t, n2)
	if scrape.Sum(n1.Metrics(), "kleeblatt_link_refused_total")+
		scrape.Sum(n2.Metrics(), "kleeblatt_link_refused_total") == 0 {
		t.Error("the refusal is not counted")
	}
}

// TestMembershipRestart checks that a killed node rejoins under its name, with or without its data
// directory. Its old entries are removed, and its new ones are routed.
func TestMembershipRestart(t *testing.T) {
	t.Parallel()
	for name, words := range map[string][]string{"with data": {"--data", ""}, "without data": nil} {
		t.Run(name, func(t *testing.T) {
			testutil.ShortSample(t, "with data")
			t.Parallel()
			if len(words) > 0 {
				words[1] = t.TempDir()
			}
			nodes := runCluster(t, 2)
			words = append(words, "--name", "n3", "--workers", "2", "--join", nodes[0].GossipAddr())
			for range 2 {
				n3 := run(t, embedderSettings{}, words...)
				settle(t, append(nodes, n3)...)
				c := join(t, n3)
				c.subscribe("t.restart", wamp.Exact)
				c.register("t.restart", nil)
				settle(t, append(nodes, n3)...)
				if m := join(t, nodes[0]).sendCall("t.restart"); m != c.expect(wamp.Invocation).Type {
					t.Error("the callee was not invoked")
				}
				n3.Close()
			}
			n3 := run(t, embedderSettings{}, words...)
			settle(t, append(nodes, n3)...)
			works(t, append(nodes, n3)...)
		})
	}
}

// sendCall sends a CALL without waiting for the response, and returns the message type that the
// callee should receive.
func (c *client) sendCall(procedure string) wamp.MessageType {
	c.send(codec.AppendCall(nil, ser, c.next(), nil, procedure, number(1, 0)))
	return wamp.Invocation
}

// After a node is killed, its calls fail and nothing is routed to it. Calls fail over to a
// replacement with another name.
func TestP3_DeadNodeIsNotRoutedTo(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2)
	doomed := join(t, nodes[1])
	doomed.register("t.p3", &codec.RegisterOptions{Invoke: wamp.First})
	doomed.subscribe("t.p3", wamp.Exact)
	settle(t, nodes...)
	caller := join(t, nodes[0])
	caller.send(codec.AppendCall(nil, ser, caller.next(), nil, "t.p3", number(1, 0)))
	doomed.expect(wamp.Invocation)
	nodes[1].Close()
	if m := caller.expect(wamp.Error); string(m.URI) != wamp.ErrCanceled {
		t.Errorf("the call in flight ended with %s", m.URI)
	}
	third := run(t, embedderSettings{}, "--name", "n3", "--join", nodes[0].GossipAddr())
	if err := third.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the dead node is hidden", func() bool {
		s := stateOf(nodes[0], "n2")
		return s != gossip.Reachable && s != gossip.Suspect
	}, nodes[0])
	nodes[1] = third
	settle(t, nodes...)
	if m := caller.call("t.p3", 2); m.Type != wamp.Error || string(m.URI) != wamp.ErrNoSuchProcedure {
		t.Errorf("calling the dead node's procedure returned %v %s, want no_such_procedure", m.Type, m.URI)
	}
	before := linkTo(nodes[0], nodes[1]).DataOut
	caller.publish("t.p3", 1)
	if got := linkTo(nodes[0], nodes[1]).DataOut - before; got != 0 {
		t.Errorf("%d frames to a node without subscribers", got)
	}
	callee := join(t, third)
	callee.register("t.p3", &codec.RegisterOptions{Invoke: wamp.First})
	callee.serve(0)
	settle(t, nodes...)
	if m := caller.call("t.p3", 3); m.Type != wamp.Result {
		t.Errorf("calling the procedure on the new node returned %v %s, want a RESULT", m.Type, m.URI)
	}
}

// A seed that restarts at its address without seeds of its own rejoins, because the other nodes
// contact it.
func TestP24_RestartOfTheSeed(t *testing.T) {
	t.Parallel()
	addr := ports.Address(t)
	nodes := []*Node{run(t, embedderSettings{}, "--name", "n1", "--gossip", addr)}
	for range 2 {
		nodes = append(nodes, runNext(t, nodes))
	}
	settle(t, nodes...)
	sub := join(t, nodes[1])
	pub := join(t, nodes[2])
	sub.subscribe("t.seed", wamp.Exact)
	settle(t, nodes...)
	nodes[0].Close()
	for n := range uint64(100) { // routing does not need the seed
		pub.publish("t.seed", n)
		sub.event(n)
	}
	nodes[0] = run(t, embedderSettings{}, "--name", "n1", "--gossip", addr)
	settle(t, nodes...)
	c := join(t, nodes[0])
	c.publish("t.seed", 100)
	sub.event(100)
	works(t, nodes...)
}

// When a node drains, every session gets GOODBYE, the node stops being ready, and its peers stop
// routing to it immediately.
func TestP33_Drain(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	leaving := nodes[2]
	c := join(t, leaving)
	other := join(t, nodes[0])
	c.subscribe("t.drain", wamp.Exact)
	c.register("t.drain", &codec.RegisterOptions{Invoke: wamp.First})
	settle(t, nodes...)
	second := join(t, nodes[1])
	second.register("t.drain", &codec.RegisterOptions{Invoke: wamp.First})
	second.serve(0)
	settle(t, nodes...)
	var crowd []*client
	for range 30 {
		crowd = append(crowd, join(t, leaving))
	}
	done := make(chan struct{})
	go func() {
		leaving.Drain()
		close(done)
	}()
	for _, x := range crowd {
		if m := x.expect(wamp.Goodbye); string(m.URI) != wamp.CloseSystemShutdown {
			t.Errorf("GOODBYE %s", m.URI)
		}
		x.send(codec.AppendGoodbye(nil, ser, wamp.CloseGoodbyeAndOut, ""))
		x.ended()
	}
	if m := c.expect(wamp.Goodbye); string(m.URI) != wamp.CloseSystemShutdown {
		t.Errorf("GOODBYE %s", m.URI)
	}
	if s := leaving.Status(); s.Ready || len(s.Reasons) != 1 {
		t.Errorf("ready: %v %v", s.Ready, s.Reasons)
	}
	c.send(codec.AppendGoodbye(nil, ser, wamp.CloseGoodbyeAndOut, ""))
	c.ended()
	<-done
	for _, n := range nodes[:2] {
		if s := stateOf(n, leaving.name); s == gossip.Reachable || s == gossip.Suspect {
			t.Errorf("%s still sees the drained node as %v", n.name, s)
		}
		// a node that learns of the leave from a third node sends one frame to verify it
		if l := linkTo(n, leaving); l.Lost > 1 {
			t.Errorf("%d frames were lost", l.Lost)
		}
	}
	if m := other.call("t.drain", 5); m.Type != wamp.Result {
		t.Errorf("a call after the drain got %v %s", m.Type, m.URI)
	}
	leaving.Close()
	settle(t, nodes[:2]...)
	works(t, nodes[:2]...)
}

// A node whose seed does not respond becomes ready only after the join timeout. It reports that it
// is alone until the seed appears.
func TestP24_ReadyAloneWhenNoSeedResponds(t *testing.T) {
	t.Parallel()
	addr := ports.Address(t)
	mute, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	began := time.Now()
	n := run(t, soonAlone, "--name", "n2", "--join", addr)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < soonAlone.joinTimeout {
		t.Errorf("ready after %v", took)
	}
	if s := n.Status(); !s.Ready || len(s.Reasons) != 1 || !strings.HasPrefix(s.Reasons[0], "alone") {
		t.Errorf("ready %v: %v", s.Ready, s.Reasons)
	}
	works(t, n)
	mute.Close()
	seed := run(t, embedderSettings{}, "--name", "n1", "--gossip", addr)
	settle(t, seed, n)
	eventually(t, "the node no longer reports that it is alone", func() bool { return len(n.Status().Reasons) == 0 }, n)
	works(t, seed, n)
}
