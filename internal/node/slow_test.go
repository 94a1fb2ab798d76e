package node

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// outboxBytes is the send queue limit in these tests. kernelBytes is more than the socket buffers
// can hold in addition.
const (
	outboxBytes = 1 << 20
	kernelBytes = 16 << 20
)

// placements lists the nodes of the stuck session, relative to the sender.
var placements = []struct {
	name string
	node int
}{{"same node", 0}, {"another node", 1}}

// stuck returns a session with a small receive buffer, from which the test stops reading.
func stuck(t *testing.T, n *Node) *client {
	t.Helper()
	c := join(t, n)
	if err := c.conn.(*net.TCPConn).SetReadBuffer(16 << 10); err != nil {
		t.Fatal(err)
	}
	return c
}

// publishStep publishes count events and waits until all neighbours have received them, so that
// healthy subscribers never fall behind.
func publishStep(t *testing.T, pub *client, neighbours []*client, first uint64, count, size int) {
	t.Helper()
	for i := range count {
		o := &codec.PublishOptions{}
		if i == count-1 {
			o = acknowledged
		}
		pub.queue(codec.AppendPublish(nil, ser, pub.next(), o, "t.slow", number(first+uint64(i), size)))
	}
	if err := pub.write(); err != nil {
		t.Fatal(err)
	}
	pub.expect(wamp.Published)
	for _, c := range neighbours {
		for i := range count {
			c.event(first + uint64(i))
		}
	}
}

// A subscriber that never reads pauses its publisher at most once and does not affect other
// subscribers. Its memory stays within the send queue limit, even for 100 MB of events in one case,
// and the disconnect or the dropped events are counted.
func TestW2_P13_P31_StuckSubscriber(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"disconnect", "drop"} {
		for _, at := range placements {
			t.Run(policy+", "+at.name, func(t *testing.T) {
				testutil.ShortSample(t, "disconnect, same node", "drop, another node")
				t.Parallel()
				nodes := runCluster(t, 2, "--slow-consumer", policy, "--limit-outbox", "1MiB")
				cluster := nodes[at.node]
				pub := join(t, nodes[0])
				var neighbours []*client
				for _, n := range []*Node{nodes[0], nodes[1], cluster} {
					c := join(t, n)
					c.subscribe("t.slow", wamp.Exact)
					neighbours = append(neighbours, c)
				}
				bad := stuck(t, cluster)
				bad.subscribe("t.slow", wamp.Exact)
				settle(t, nodes...)
				const count, size = 8, 16 << 10
				next := uint64(1)
				all := kernelBytes
				if policy == "drop" && at.node == 0 && !reduced() {
					all = 100 << 20
				}
				for sent := 0; sent < all; sent += count * size {
					publishStep(t, pub, neighbours, next, count, size)
					next += count
					// a writer goroutine reports its write only after the neighbour may have read
					// it
					if !platform.HasLinuxCode {
						eventually(t, "the queues are within the limit", func() bool {
							return cluster.server.Stats().OutboxBytes <= outboxBytes+size+4096
						}, nodes...)
					} else if held := cluster.server.Stats().OutboxBytes; held > outboxBytes+size+4096 {
						t.Fatalf("%d bytes are queued, but the limit is %d", held, outboxBytes)
					}
				}
				s := stats(cluster)
				p := stats(nodes[0])
				maxPauses := uint64(1) // a slow machine shows that the subscriber is stuck before any pause
				if !platform.HasLinuxCode {
					// Without TCP statistics, the last write into the node's own socket buffer
					// counts as reading, and can end the first pause.
					maxPauses = 2
				}
				if p.Pauses > maxPauses {
					t.Errorf("the publisher was paused %d times", p.Pauses)
				}
				if policy == "disconnect" {
					if s.SlowClosed != 1 || s.EventsDropped != 0 {
						t.Errorf("%d sessions were closed, %d events dropped", s.SlowClosed, s.EventsDropped)
					}
					bad.ended()
					return
				}
				if s.SlowClosed != 0 || s.EventsDropped == 0 {
					t.Errorf("%d sessions were closed, %d events dropped", s.SlowClosed, s.EventsDropped)
				}
				// When it reads again, it gets the queued events in order, none of the dropped
				// ones, and then new events.
				last := uint64(0)
				for got := uint64(0); got < next-1-s.EventsDropped; got++ {
					n := numberOf(bad.expect(wamp.Event))
					if n <= last {
						t.Fatalf("event %d after %d", n, last)
					}
					last = n
				}
				publishStep(t, pub, append(neighbours, bad), next, 1, 0)
			})
		}
	}
}

// paced is a connection that reads at most bytes per tick, and only while may returns true.
type paced struct {
	net.Conn
	tick  *time.Ticker
	bytes int
	read  int
	may   func(read int) bool
}

func (p *paced) Read(b []byte) (int, error) {
	for <-p.tick.C; !p.may(p.read); <-p.tick.C {
	}
	n, err := p.Conn.Read(b[:min(len(b), p.bytes)])
	p.read += n
	return n, err
}

// A publisher is slowed to the pace of its slowest subscriber that is still reading, so no event is
// lost.
func TestP13_HealthySlowerSubscriberLosesNothing(t *testing.T) {
	t.Parallel()
	for _, at := range placements {
		t.Run(at.name, func(t *testing.T) {
			testutil.ShortSample(t, "another node")
			t.Parallel()
			// Only the pause exceeds its default, because a busy machine may not schedule the
			// subscriber within 50 ms.
			nodes := runCluster(t, 2, "--limit-pause", "1s")
			slow := join(t, nodes[at.node])
			fast := join(t, nodes[at.node])
			slow.subscribe("t.slow", wamp.Exact)
			fast.subscribe("t.slow", wamp.Exact)
			settle(t, nodes...)
			tick := time.NewTicker(time.Millisecond)
			defer tick.Stop()
			slow.conn.(*net.TCPConn).SetReadBuffer(64 << 10)
			const last, size = 3000, 8 << 10
			// To be slower on any machine, this subscriber reads only half as much as the other
			// one, until it has paused the publisher.
			var got atomic.Int64
			held := false
			slow.r.Reset(&paced{Conn: slow.conn, tick: tick, bytes: 64 << 10, may: func(read int) bool {
				held = held || stats(nodes[0]).Pauses > 0
				return held || int64(read) <= got.Load()*size/2
			}})
			a := collect(slow, 1, last, nil)
			b := collect(fast, 1, last, func(n uint64) { got.Store(int64(n)) })
			join(t, nodes[0]).flood("t.slow", 1, last, size)
			await(t, "the slow subscriber", a)
			await(t, "the fast subscriber", b)
			for _, n := range nodes {
				if s := stats(n); s.SlowClosed != 0 || s.EventsDropped != 0 {
					t.Errorf("%d sessions were closed, %d events dropped", s.SlowClosed, s.EventsDropped)
				}
			}
			if stats(nodes[0]).Pauses == 0 {
				t.Error("the publisher was never paused, so the subscriber was not slow enough")
			}
		})
	}
}

// TestP31_StuckCaller checks that a caller that does not read its results is disconnected, and that
// other sessions lose nothing.
func TestP31_StuckCaller(t *testing.T) {
	t.Parallel()
	for _, at := range placements {
		t.Run(at.name, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 2, "--limit-outbox", "1MiB")
			cluster := nodes[at.node]
			callee := join(t, nodes[0])
			callee.register("t.big", nil)
			callee.serve(64 << 10)
			settle(t, nodes...)
			bad := stuck(t, cluster)
			good := join(t, cluster)
			// Each batch of calls ends with a neighbour's call to the same callee, whose result
			// shows that the batch is done.
			for n := uint64(1); stats(cluster).SlowClosed == 0; n++ {
				if n > 100 {
					t.Fatal("a caller that does not read was not disconnected")
				}
				for range 10 {
					bad.queue(codec.AppendCall(nil, ser, bad.next(), nil, "t.big", number(n, 0)))
				}
				if bad.write() != nil {
					bad.out = nil
				}
				if m := good.call("t.big", n); m.Type != wamp.Result || numberOf(m) != n {
					t.Fatalf("the neighbour's call %d got %v %s", n, m.Type, m.URI)
				}
			}
			bad.ended()
			noRecords(t, nodes...)
			if s := stats(cluster); s.SlowClosed != 1 || s.EventsDropped != 0 {
				t.Errorf("%d sessions were closed, %d events dropped", s.SlowClosed, s.EventsDropped)
			}
		})
	}
}

// TestP31_StuckCallee checks that a callee that does not read its invocations is disconnected, and
// that each call gets exactly one error.
func TestP31_StuckCallee(t *testing.T) {
	t.Parallel()
	for _, at := range placements {
		t.Run(at.name, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 2, "--limit-outbox", "1MiB")
			cluster := nodes[at.node]
			bad := stuck(t, cluster)
			callee := join(t, cluster)
			bad.register("t.stuck", nil)
			callee.register("t.good", nil)
			callee.serve(0)
			settle(t, nodes...)
			caller := join(t, nodes[0])
			other := join(t, nodes[0])
			const calls, size = kernelBytes / (64 << 10), 64 << 10
			answered := make(chan error, 1)
			go func() {
				for n := 1; n <= calls; n++ {
					m, err := caller.read()
					if err == nil && (m.Type != wamp.Error || m.RequestType != wamp.Call) {
						err = fmt.Errorf("%v", m.Type)
					}
					if err != nil {
						answered <- fmt.Errorf("answer %d: %w", n, err)
						return
					}
				}
				answered <- nil
			}()
			for n := uint64(1); n <= calls; n++ {
				caller.queue(codec.AppendCall(nil, ser, caller.next(), nil, "t.stuck", number(n, size)))
				if err := caller.write(); err != nil {
					t.Fatal(err)
				}
				if n%8 == 0 {
					if m := other.call("t.good", n); m.Type != wamp.Result || numberOf(m) != n {
						t.Fatalf("the neighbour's call %d got %v %s", n, m.Type, m.URI)
					}
				}
			}
			await(t, "the caller", answered)
			bad.ended()
			noRecords(t, nodes...)
			if s := stats(cluster); s.SlowClosed != 1 {
				t.Errorf("%d sessions were closed", s.SlowClosed)
			}
			// A client that has read a little pauses its senders again when its send queue is
			// nearly full. Without the TCP statistics of Linux, the bytes that the kernels have
			// accepted count as read.
			maxPauses := uint64(1)
			if !platform.HasLinuxCode {
				maxPauses = 2
			}
			// across nodes, a full link can also cause pauses
			if s := stats(nodes[0]); at.node == 0 && s.Pauses > maxPauses {
				t.Errorf("%d pauses", s.Pauses)
			}
		})
	}
}

// noRecords waits until no node has a record of a call or an invocation.
func noRecords(t *testing.T, nodes ...*Node) {
	t.Helper()
	eventually(t, "no call is pending", func() bool {
		for _, n := range nodes {
			if s := stats(n); s.CallsPending+s.InvocationsPending != 0 {
				return false
			}
		}
		return true
	}, nodes...)
}
