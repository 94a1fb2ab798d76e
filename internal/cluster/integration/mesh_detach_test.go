package integration

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// pair is the nodes a and b, with a publisher on each worker of a and a subscriber on each worker
// of b.
type pair struct {
	*simtest.World
	a, b        *simtest.Node
	publishers  []*simtest.Client
	subscribers []*simtest.Client
	published   []uint64   // by publisher
	received    [][]uint64 // by subscriber and publisher
}

func newPair(t *testing.T, workers int, mode config.LaneConnections) *pair {
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) { c.Config = func(c *config.Config) { c.LaneConnections = mode } }
	p := &pair{World: w, a: w.Start("a", workers), published: make([]uint64, workers)}
	w.Configure = nil // b sends too little to detach its own lanes
	p.b = w.Start("b", min(workers, 3))
	w.StartCluster(0)
	for i := range workers {
		p.publishers = append(p.publishers, w.Join(p.a, i))
	}
	for i := range p.b.Workers() {
		s := w.Join(p.b, i)
		received := make([]uint64, workers)
		s.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
		s.OnEvent(func(m *codec.Message) {
			from, n := simtest.NumberOf(m)>>32, simtest.NumberOf(m)&(1<<32-1)
			received[from]++
			if n != received[from] {
				t.Fatalf("the subscriber on worker %d gets event %d of worker %d as number %d",
					i, n, from, received[from])
			}
		})
		p.subscribers = append(p.subscribers, s)
		p.received = append(p.received, received)
	}
	w.Advance(time.Second)
	return p
}

func (p *pair) publish(worker, padding int) {
	p.published[worker]++
	n := p.published[worker]
	p.publishers[worker].Send(codec.AppendPublish(nil, simtest.Serializer, n, nil,
		"t.x", simtest.Number(uint64(worker)<<32|n, padding)))
}

// load publishes on every worker but the first, at a rate per worker and second.
func (p *pair) load(rate int, d time.Duration) {
	for range d / (100 * time.Millisecond) {
		for worker := 1; worker < len(p.publishers); worker++ {
			for range rate / 10 {
				p.publish(worker, 0)
			}
		}
		p.Advance(100 * time.Millisecond)
	}
}

func (p *pair) detached() int { return p.a.Peer("b").Link().Stats().Detached }

func (p *pair) expectAllEvents() {
	p.T.Helper()
	for i, received := range p.received {
		if got, want := fmt.Sprint(received), fmt.Sprint(p.published); got != want {
			p.T.Fatalf("the subscriber on worker %d has %s events, want %s", i, got, want)
		}
	}
}

// linkConns returns the open link connections of a loop.
func linkConns(l *simtest.Loop) (open []*simtest.Conn) {
	for _, c := range l.Conns {
		if c.Remote != nil && !c.Closed {
			open = append(open, c)
		}
	}
	return open
}

func TestOnlyBusyLanesGetConnections(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode          config.LaneConnections
		workers, rate int
		want          int
	}{
		{config.LanesAuto, 3, 2000, 2},
		{config.LanesAuto, 3, 500, 0},
		{config.LanesOff, 3, 2000, 0},
		{config.LanesAlways, 3, 10, 2},
		{config.LanesAlways, 14, 10, 11},
	} {
		p := newPair(t, c.workers, c.mode)
		p.load(c.rate, time.Second)
		if got := p.detached(); got != c.want {
			t.Errorf("%+v: %d lanes are detached", c, got)
		}
		p.Advance(31 * time.Second)
		if got := p.a.Cluster().Mesh().Stats().Connections + p.b.Cluster().Mesh().Stats().Connections; got != 2 {
			t.Errorf("%+v: the idle nodes have %d ends of connections", c, got)
		}
		p.load(10, time.Second)
		p.expectAllEvents()
	}
}

// A burst must not leave light traffic on a connection per worker, and no event may be lost or
// reordered when a lane returns.
func TestQuietLanesReturnToTheirLink(t *testing.T) {
	t.Parallel()
	p := newPair(t, 3, config.LanesAuto)
	p.Latency = 60 * time.Millisecond // frames are in flight when the lanes return

	for _, phase := range []struct {
		rate         int
		duration     time.Duration
		wantDetached int
	}{
		{2000, time.Second, 2},
		{100, 8 * time.Second, 2},
		{2000, time.Second, 2},
		{100, 8 * time.Second, 2},
		{100, 4 * time.Second, 0},
		{2000, 2 * time.Second, 2},
	} {
		p.load(phase.rate, phase.duration)
		if got := p.detached(); got != phase.wantDetached {
			t.Fatalf("%d lanes are detached after the phase %+v", got, phase)
		}
	}

	p.Advance(time.Second)
	p.expectAllEvents()
}

// Both nodes must detach a lane, although the one that only responds to heartbeats sets no timer of
// its own while calls arrive.
func TestCallsDetachLanesInBothDirections(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a", "b")
	caller := w.Join(w.Nodes[0], 1)
	callee := w.Join(w.Nodes[1], 1)
	callee.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.proc"))
	w.Advance(time.Second)
	for n := uint64(1); n <= 2000; n++ {
		caller.Send(codec.AppendCall(nil, simtest.Serializer, n, nil, "t.proc", simtest.Number(n, 0)))
		callee.Send(codec.AppendYield(nil, simtest.Serializer, n, false, simtest.Number(n, 0)))
		caller.Expect(wamp.Result)
		w.Advance(500 * time.Microsecond)
	}
	if got := w.Nodes[0].Peer("b").Link().Stats().Detached; got != 2 {
		t.Errorf("%d lanes are detached", got)
	}
}

func TestDetachedLanesBypassTheClusterLoops(t *testing.T) {
	t.Parallel()
	p := newPair(t, 14, config.LanesAlways)
	p.load(10, time.Second)
	out := p.a.Peer("b").Link()
	in := p.b.Peer("a").Link()
	sent, arrived := out.Stats().DataOut, in.Stats().DataIn
	p.Loops = append(append([]*simtest.Loop{}, p.a.Loops[1:]...), p.b.Loops[1:]...) // the others no longer run
	for worker := 1; worker < 14; worker++ {
		p.publish(worker, 0)
	}
	p.received = p.received[1:] // the first subscriber is on a cluster loop
	p.expectAllEvents()
	sent, arrived = out.Stats().DataOut-sent, in.Stats().DataIn-arrived
	if sent != 13 || arrived != 13 {
		t.Errorf("of 13 events, the link has counted %d as sent and %d as received", sent, arrived)
	}
}

// Connections are reset and fall silent at random, at either end, while sessions change the tables.
func TestEventsSurviveFaultsOfLaneConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		p := newPair(t, []int{2, 4, 14}[seed%3], config.LanesAlways)
		p.Latency = time.Duration(r.IntN(3)) * 5 * time.Millisecond
		for step := range 600 {
			worker := r.IntN(len(p.publishers))
			p.publish(worker, r.IntN(2)*r.IntN(2)*r.IntN(100_000))
			switch loop := p.Loops[r.IntN(len(p.Loops))]; r.IntN(40) {
			case 0:
				for _, c := range linkConns(loop) {
					loop.Reset(c.ID)
				}
			case 1:
				for _, c := range linkConns(loop) {
					c.Silent = true
				}
			case 2, 3:
				p.Join(p.a, worker).Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, fmt.Sprint("t.other", step),
					wamp.Exact))
			}
			p.Advance(time.Duration(r.IntN(2)*r.IntN(100)) * time.Millisecond)
		}
		p.Advance(10 * time.Second)
		p.expectAllEvents()
		if s := p.a.Peer("b").Link().Stats(); s.Detachments < 2 || s.Faults+s.Lost > 0 {
			t.Errorf("seed %d: %+v", seed, s)
		}
	}
}

// A client changes the tables and then calls. The callee must not get the call before its node
// knows of the change, although the two travel on different connections.
func TestDetachedFramesWaitForTheTables(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(p *pair) *simtest.Client{
		"a confirmed subscription": func(p *pair) *simtest.Client {
			// Without a barrier, the call does not wait for the subscription on its own node.
			subscribe, _ := codec.FromJSON(nil, simtest.Serializer, []byte(`[32,1,{"x_barrier":0},"t.progress"]`))
			p.publishers[1].Send(subscribe)
			return p.publishers[1]
		},
		"a session that the cluster loop has yet to hear of": func(p *pair) *simtest.Client {
			c := p.a.Loops[1].Connect(simtest.Serializer, 1<<20)
			c.Loop.Handler.Received(c.Conn,
				codec.AppendHello(nil, simtest.Serializer, "realm1", &codec.HelloDetails{Roles: simtest.Roles}))
			return c
		},
	} {
		p := newPair(t, 3, config.LanesAlways)
		callee := p.Join(p.b, 1)
		callee.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.proc"))
		p.load(10, time.Second)
		main := linkConns(p.a.Loops[0])[0]
		sent := callee.Loop.Sent
		main.Silent = true
		change(p).Send(codec.AppendCall(nil, simtest.Serializer, 2, nil, "t.proc", simtest.Number(1, 0)))
		p.Advance(200 * time.Millisecond)
		if callee.Loop.Sent != sent || p.b.Peer("a").Link().Stats().Held == 0 {
			t.Fatalf("the call has overtaken %s", name)
		}
		p.a.Loops[0].Reset(main.ID)
		p.Advance(100 * time.Millisecond)
		callee.Expect(wamp.Invocation)
	}
}

// A call waits in the socket of a frozen node until its caller has been told that it failed.
func TestFailedCallDoesNotRunFromALaneConnection(t *testing.T) {
	t.Parallel()
	p := newPair(t, 3, config.LanesAlways)
	callee := p.Join(p.b, 1)
	caller := p.Join(p.a, 1)
	callee.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.proc"))
	p.load(10, time.Second)
	p.Loops = p.a.Loops
	caller.Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "t.proc", simtest.Number(1, 0)))
	p.Advance(2 * time.Second)
	caller.Expect(wamp.Error)
	sent := callee.Loop.Sent
	p.Loops = append(append([]*simtest.Loop{}, p.a.Loops...), p.b.Loops[1:]...) // its workers wake up first
	p.Run()
	p.Loops = append(p.Loops, p.b.Loops[0])
	p.Advance(5 * time.Second)
	if callee.Loop.Sent != sent {
		t.Error("the callee has got the call")
	}
	p.load(10, time.Second)
	p.expectAllEvents()
}

func TestLaneConnectionNeedsItsTicket(t *testing.T) {
	t.Parallel()
	p := newPair(t, 3, config.LanesAlways)
	p.load(10, time.Second)
	home := p.b.Loops[0]
	unrelated := home.Open()
	home.Handler.Opened(unrelated.ID, &transport.Info{Framing: transport.Link})
	const kindLaneHello, lane = 7, 5
	home.Handler.Received(unrelated.ID, append(append([]byte{0, kindLaneHello, lane}, make([]byte, 16)...), 'a'))
	home.Due = true
	p.load(10, 6*time.Second)
	if s := p.b.Peer("a").Link().Stats(); !unrelated.Closed || s.Detachments != 2 || s.Detached != 2 {
		t.Errorf("closed: %v, link: %+v", unrelated.Closed, s)
	}
	p.expectAllEvents()
}
