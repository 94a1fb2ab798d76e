package integration

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/mesh"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// With only the wake-ups that the state machines have requested, a silent link becomes suspect
// within a second, fails its calls after the grace, and is down after 30 s.
func TestStalledLinkBecomesSuspectAndFailsCalls(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	caller := w.Join(a, 0)
	callee := w.Join(b, 0)
	callee.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.proc"))
	w.Advance(time.Second)
	p := a.Peer("b")
	if p.State() != gossip.Reachable || p.Machine().State() != link.Up {
		t.Fatalf("%v, link %v", p.State(), p.Machine().State())
	}
	// An acknowledgement that is due soon is sent with the next call, which postpones the link's
	// next deadline.
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "t.proc", simtest.Number(1, 0)))
	callee.Send(codec.AppendYield(nil, simtest.Serializer, 1, false, simtest.Number(1, 0)))
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 2, nil, "t.proc", simtest.Number(1, 0)))
	callee.Expect(wamp.Invocation)
	w.Isolated["b"] = true
	w.Advance(1010 * time.Millisecond)
	if p.State() != gossip.Suspect {
		t.Errorf("after 1.01 s of silence it is %v", p.State())
	}
	w.Advance(260 * time.Millisecond)
	caller.Expect(wamp.Error)
	w.Advance(31 * time.Second)
	if p.State() != gossip.Hidden || p.Machine().State() != link.Down {
		t.Errorf("after 30 s without a path it is %v, its link %v", p.State(), p.Machine().State())
	}
	w.Isolated["b"] = false
	w.Advance(10 * time.Second)
	if p.State() != gossip.Reachable || p.Machine().State() != link.Up {
		t.Errorf("10 s after it is back it is %v, its link %v", p.State(), p.Machine().State())
	}
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 3, nil, "t.proc", simtest.Number(1, 0)))
	callee.Send(codec.AppendYield(nil, simtest.Serializer, 3, false, simtest.Number(1, 0)))
	caller.Expect(wamp.Result)
}

// The caller gets one error and the callee an INTERRUPT, and a late YIELD is dropped. The discarded
// frames are counted by kind, and calls work again afterwards.
func TestLossyResetEndsCallsOnBothEnds(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	caller := w.Join(a, 0)
	callee := w.Join(b, 0)
	callee.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
	callee.Send(codec.AppendRegister(nil, simtest.Serializer, 2, nil, "t.proc"))
	w.Advance(2 * time.Second)
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "t.proc", simtest.Number(1, 0)))
	w.Advance(10 * time.Millisecond)
	callee.Expect(wamp.Invocation)
	var p codec.Parser
	var m codec.Message
	if err := p.Parse(simtest.Serializer, append([]byte(nil), callee.Loop.Last...), &m); err != nil {
		t.Fatal(err)
	}
	invocation := m.Request
	atCaller := caller.Loop.Sent
	atCallee := callee.Loop.Sent

	w.Isolated["b"] = true
	for i := range uint64(7) {
		caller.Send(codec.AppendPublish(nil, simtest.Serializer, 2+i, nil, "t.x", simtest.Number(1, 0)))
	}
	w.Advance(40 * time.Second)
	caller.Expect(wamp.Error)
	callee.Expect(wamp.Interrupt)
	callee.Send(codec.AppendYield(nil, simtest.Serializer, invocation, false, simtest.Number(1, 0)))

	w.Isolated["b"] = false
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	w.Advance(10 * time.Second)
	if got := caller.Loop.Sent - atCaller; got != 1 {
		t.Errorf("%d messages for the caller", got)
	}
	if got := callee.Loop.Sent - atCallee; got != 1 {
		t.Errorf("%d messages for the callee", got)
	}
	lost := a.Sample().Cluster.Mesh.Lost
	for kind, n := range lost {
		if want := map[string]uint64{link.LostNames[link.LostEvent]: 7}[link.LostNames[kind]]; link.LostNames[kind] !=
			link.LostNames[link.LostOther] && n != want {
			t.Errorf("%d of kind %s are counted as lost", n, link.LostNames[kind])
		}
	}
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 20, nil, "t.proc", simtest.Number(2, 0)))
	w.Advance(10 * time.Millisecond)
	callee.Expect(wamp.Invocation)
}

// Connections break repeatedly before their frames are acknowledged, and a clock jumps back by an
// hour. Each subscriber gets each event once, in order.
func TestI2_RetransmittedEventsArriveOnce(t *testing.T) {
	t.Parallel()
	const events = 2000
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	w.Skew = map[string]time.Duration{}
	all := w.Listeners()
	all[1].Subscribe("i2")
	all[2].Subscribe("i2")
	w.Advance(time.Second)
	a := all[0]
	var want []uint64
	for i := range uint64(events) {
		want = append(want, i)
		a.Loop.Handler.Received(a.Conn,
			codec.AppendPublish(nil, simtest.Serializer, a.NextRequest(), nil, "i2", simtest.Number(i, 0)))
		a.Loop.Due = true
		switch {
		case i == events/2:
			w.Skew["a"] = -time.Hour
		case i%10 == 9: // send the events, and reset the connections before they are acknowledged
			a.Loop.RunIteration()
			for _, c := range a.Loop.Conns {
				if c.Remote != nil && !c.Closed {
					a.Loop.Reset(c.ID)
				}
			}
			w.Advance(time.Millisecond)
		}
	}
	w.Advance(10 * time.Second)
	for i, x := range all[1:] {
		if !slices.Equal(x.Numbers, want) {
			t.Errorf("%s got %d events of %d, or not in order", w.Nodes[i+1].Name(), len(x.Numbers), events)
		}
		if s := w.Nodes[i+1].Peer("a").Machine().Stats(); s.Resumed < events/20 || s.Resets > 0 {
			t.Errorf("%d of %d paths were resumed, and %d were reset", s.Resumed, s.Ups, s.Resets)
		}
		if s := w.Nodes[0].Peer(w.Nodes[i+1].Name()); s.State() != gossip.Reachable {
			t.Errorf("%s is %v", s.Info().Name, s.State())
		}
	}
}

func TestPeerWithoutPathPausesNoPublisher(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	pub := w.Join(a, 0)
	sub := w.Join(b, 0)
	sub.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
	w.Advance(time.Second)
	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	event := codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", simtest.Number(7, 100<<10))
	for range 2 * link.DefaultPause / (100 << 10) {
		pub.Send(event)
	}
	if len(pub.Loop.Paused) > 0 {
		t.Error("the publisher is paused for a node without a path")
	}
	w.Isolated["b"] = false
	w.Advance(10 * time.Second)
	if len(pub.Loop.Paused) > 0 {
		t.Error("the publisher is paused although all is sent")
	}
}

func TestStalledNodeDoesNotCostOthersTheirEvents(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, func(_ string, l *config.Limits) {
		l.LinkTotalBytes = 1 << 20
	}, "a", "healthy", "stalled")
	publisher := w.Join(0, "realm1")
	subscriber := w.Join(1, "realm1")
	subscriber.Must("[33,", `[32,1,{},"t"]`)
	w.Join(2, "realm1").Must("[33,", `[32,1,{},"t"]`)
	w.Kill(w.Nodes[2])
	windows := func() (bytes int) {
		for p := range w.Nodes[0].Cluster().Peers {
			bytes += p.Link().Link().WindowBytes()
		}
		return bytes
	}
	const events = 100
	for _, options := range []string{`{}`, `{"retain":true}`} { // retained events also travel in the control lane
		for range events {
			publisher.Request(`[16,1,%s,"t",[%q]]`, options, strings.Repeat("x", 27<<10))
			w.Advance(time.Duration(mesh.BudgetCheckInterval))
			if windows() > 3<<19 {
				t.Fatalf("the windows hold %d bytes", windows())
			}
		}
	}
	if len(subscriber.Received) != 2*events {
		t.Errorf("the healthy node's subscriber got %d of %d events", len(subscriber.Received), 2*events)
	}
}

// Frames are always in flight in a busy cluster, so a node that leaves gracefully misses some. Only
// a failure is worth a line.
func TestOnlyFailuresLogDiscardedFrames(t *testing.T) {
	t.Parallel()
	for _, isGraceful := range []bool{true, false} {
		var log strings.Builder
		w := simtest.NewWorld(t, 1)
		w.Configure = func(c *simnode.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) }
		w.StartCluster(1, "a", "b")
		publisher := w.Join(w.Nodes[0], 0)
		subscriber := w.Join(w.Nodes[1], 0)
		subscriber.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
		w.Advance(time.Second)
		w.Latency = 20 * time.Millisecond
		if isGraceful {
			w.Nodes[1].Retire()
		} else {
			w.Isolated["b"] = true
		}
		for i := range uint64(100) {
			publisher.Send(codec.AppendPublish(nil, simtest.Serializer, 1+i, nil, "t.x", simtest.Number(1, 0)))
			// events stop when b announces its exit, but other frames do not
			if b := w.Nodes[0].Peer("b").Link(); b.State() == link.Up {
				const unknownKind = 0x7f
				w.Nodes[0].Later(0, func() { b.SendControl([]byte{1, unknownKind}) })
				w.Run()
			}
			w.Advance(5 * time.Millisecond)
		}
		w.Advance(40 * time.Second)
		lost := scrape.Sum(w.Nodes[0].Sample().Metrics(), "kleeblatt_lost_total")
		if lost == 0 || strings.Contains(log.String(), "discarded frames") == isGraceful {
			t.Errorf("graceful: %v, lost: %v\n%s", isGraceful, lost, &log)
		}
	}
}
