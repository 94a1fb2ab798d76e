package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// A publisher offers 1 MB/s for 8 s to a link that carries about a third of that.
func TestSlowLink(t *testing.T) {
	t.Parallel()
	const offered = 800
	for _, c := range []struct {
		name   string
		policy config.SlowLinkPolicy
		worker int
		kept   bool
	}{
		{"wait", config.PausePublishers, 0, false},
		{"wait on a detached lane", config.PausePublishers, 1, false},
		{"drop", config.DropEvents, 0, false},
		{"drop on a detached lane", config.DropEvents, 1, false},
		{"drop with a kept subscription", config.DropEvents, 1, true},
	} {
		w := simtest.NewWorld(t, 2)
		w.Configure = func(n *simnode.Config) {
			n.Config = func(n *config.Config) {
				n.SlowLink = c.policy
				n.LaneConnections = config.LanesAlways
			}
			n.Link = func(l *link.Config) {
				l.Inflight = 64 << 10
				l.Pause = 64 << 10
			}
		}
		w.StartCluster(2, "a", "b")
		a, remote := w.Nodes[0], w.Join(w.Nodes[1], 1)
		publisher := w.Join(a, c.worker)
		var received, last, notices uint64
		remote.OnEvent(func(m *codec.Message) {
			if n := simtest.NumberOf(m); n == 0 {
				args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
				gaps, _ := args[1].([]any)
				notices += uint64(len(gaps))
			} else {
				received++
				if n <= last {
					t.Fatalf("%s: event %d follows %d", c.name, n, last)
				} else {
					last = n
				}
			}
		})
		if c.kept {
			remote.Send(codec.AppendSubscribeWithOptions(nil, simtest.Serializer, 1,
				&codec.SubscribeOptions{Keep: true}, "kleeblatt.session.on_position"))
		}
		remote.Send(codec.AppendSubscribeWithOptions(nil, simtest.Serializer, 2, &codec.SubscribeOptions{Keep: c.kept},
			"t.x"))
		if c.kept {
			_, first := codec.AppendPayload(nil, simtest.Serializer, []any{nil, []any{}, []any{}}, nil)
			remote.Send(codec.AppendCall(nil, simtest.Serializer, 3, nil, "kleeblatt.session.resume", first))
		}
		w.Latency = 100 * time.Millisecond
		w.Advance(time.Second)

		ticks := offered
		published := uint64(0)
		if c.kept {
			ticks = 90 // what the replay buffer holds
		}
		for range ticks {
			if !publisher.Loop.Paused[publisher.Conn] {
				published++
				publisher.Send(codec.AppendPublish(nil, simtest.Serializer, published, nil,
					"t.x", simtest.Number(published, 10_000)))
			}
			w.Advance(10 * time.Millisecond)
		}
		var alarms alarm.Tracker
		raised, _ := alarms.Update(a.Sample().Facts())
		if named := len(raised) == 1 && raised[0].Name == "slow_link" && raised[0].About == "b"; !named && !c.kept {
			t.Errorf("%s: alarms: %+v", c.name, raised)
		}
		w.Advance(15 * time.Second)

		dropped := a.Peer("b").Link().Stats().Dropped
		var ok bool
		switch {
		case c.policy == config.PausePublishers:
			ok = published < offered*2/3 && received == published && dropped == 0
		case c.kept:
			ok = published == uint64(ticks) && dropped > 0 && received == published && notices == 0
		default:
			ok = published == offered && dropped > 0 && received+dropped == published
		}
		if !ok || a.Peer("b").Link().Slow() {
			t.Errorf("%s: %d published, %d received, %d dropped, %d gaps",
				c.name, published, received, dropped, notices)
		}
	}
}

// A worker of the peer does not run for a while, so the peer withholds credit. Afterwards that
// worker is slower than the publisher, which offers 10 MB/s.
func TestPublishersWaitForABusyPeer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		stall      time.Duration
		losesEvent bool
	}{
		{"a backlog", 5 * time.Second, false},
		{"a worker that hangs", 13 * time.Second, true},
	} {
		w := simtest.NewWorld(t, 2)
		w.Configure = func(n *simnode.Config) {
			n.Config = func(n *config.Config) { n.LaneConnections = config.LanesOff }
			n.Link = func(l *link.Config) { l.Window = 4 << 20 }
		}
		w.StartCluster(2, "a", "b")
		publisher := w.Join(w.Nodes[0], 0)
		subscriber := w.Join(w.Nodes[1], 1)
		var published, received uint64
		subscriber.OnEvent(func(*codec.Message) { received++ })
		subscriber.Send(codec.AppendSubscribeWithOptions(nil, simtest.Serializer, 1, &codec.SubscribeOptions{}, "t.x"))
		w.Advance(time.Second)
		offer := func(d time.Duration) (dropped uint64) {
			for range d / (10 * time.Millisecond) {
				if !publisher.Loop.Paused[publisher.Conn] {
					published++
					publisher.Send(codec.AppendPublish(nil, simtest.Serializer, published, nil,
						"t.x", simtest.Number(published, 100_000)))
				}
				w.Advance(10 * time.Millisecond)
			}
			return w.Nodes[0].Peer("b").Link().Stats().Dropped
		}
		w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l == subscriber.Loop })
		if dropped := offer(c.stall); (dropped > 0) != c.losesEvent {
			t.Errorf("%s: %d events were dropped during the stall", c.name, dropped)
		}
		var dropped []uint64
		for range 12 {
			subscriber.Loop.RunIteration()
			dropped = append(dropped, offer(300*time.Millisecond))
		}
		w.Loops = append(w.Loops, subscriber.Loop)
		w.Advance(time.Second)
		if final := dropped[len(dropped)-1]; final != dropped[len(dropped)/2] || received+final != published {
			t.Errorf("%s: %d published, %d received, and while the peer was working, the drops were %v",
				c.name, published, received, dropped)
		}
	}
}

// A sender is paused only after its message has been accepted. Many senders with one message each
// therefore exceed the window of a link that works.
func TestBurstOfManySendersExceedsTheWindowWithoutLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const senders, rounds = 150, 2
	payload := strings.Repeat("x", 25_000)
	for _, c := range []struct {
		name, receive, send string
		worker              int
	}{
		{"events", `[32,1,{},%q]`, `[16,%d,{},%q,[%q]]`, 0},
		{"events on a detached lane", `[32,1,{},%q]`, `[16,%d,{},%q,[%q]]`, 1},
		{"retained events, which also fill the control lane", `[32,1,{},%q]`, `[16,%d,{"retain":true},%q,[%q]]`, 0},
		{"calls", `[64,1,{},%q]`, `[48,%d,{},%q,[%q]]`, 0},
		{"calls on a detached lane", `[64,1,{},%q]`, `[48,%d,{},%q,[%q]]`, 1},
	} {
		w := simtest.NewWorld(t, 2)
		w.Configure = func(n *simnode.Config) {
			n.Config = func(n *config.Config) { n.LaneConnections = config.LanesAlways }
			n.Link = func(l *link.Config) {
				l.Inflight = 128 << 10
				l.Pause = 128 << 10
				l.Window = 1 << 20
			}
		}
		w.StartCluster(2, "a", "b")
		send := func(from *simtest.Client, format string, args ...any) {
			message, err := codec.FromJSON(nil, simtest.Serializer, fmt.Appendf(nil, format, args...))
			if err != nil {
				t.Fatal(err)
			}
			from.Send(message)
		}
		var from []*simtest.Client
		for i := range senders {
			from = append(from, w.Join(w.Nodes[0], c.worker))
			send(w.Join(w.Nodes[1], 0), c.receive, fmt.Sprint("t", i))
		}
		w.Latency = 20 * time.Millisecond
		w.Advance(time.Second)
		received := 0
		w.Nodes[1].Loops[0].OnSend = func(_ transport.ConnID, message []byte) {
			if len(message) > len(payload) {
				received++
			}
		}
		for round := range rounds {
			for i, sender := range from {
				send(sender, c.send, round+1, fmt.Sprint("t", i), payload)
			}
			w.Advance(5 * time.Second)
		}
		if s := w.Nodes[0].Peer("b").Link().Stats(); received != senders*rounds || s.Dropped+s.Lost > 0 {
			t.Errorf("%s: %d of %d arrived, %d were dropped and %d lost",
				c.name, received, senders*rounds, s.Dropped, s.Lost)
		}
	}
}

// A raised limits.pause makes senders wait longer for a link without progress. Those that begin to
// send during that wait lose nothing.
func TestLateSendersLoseNothingWhileOthersWaitForALink(t *testing.T) {
	t.Parallel()
	const senders = 40
	w := simtest.NewWorld(t, 2)
	w.Configure = func(n *simnode.Config) {
		n.Config = func(n *config.Config) {
			n.LaneConnections = config.LanesOff
			n.Limits.PauseTime = time.Second
		}
		n.Link = func(l *link.Config) { l.Window = 2 << 20 }
	}
	w.StartCluster(2, "a", "b")
	first := w.Join(w.Nodes[0], 0)
	subscriber := w.Join(w.Nodes[1], 1)
	var published, received uint64
	subscriber.OnEvent(func(*codec.Message) { received++ })
	subscriber.Send(codec.AppendSubscribeWithOptions(nil, simtest.Serializer, 1, &codec.SubscribeOptions{}, "t.x"))
	w.Advance(time.Second)
	publish := func(from *simtest.Client, request uint64) {
		published++
		from.Send(codec.AppendPublish(nil, simtest.Serializer, request, nil, "t.x", simtest.Number(published, 100_000)))
	}

	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l == subscriber.Loop })
	// a peer that withholds credit counts as making progress for 10 s
	for range 13 * time.Second / (10 * time.Millisecond) {
		if !first.Loop.Paused[first.Conn] {
			publish(first, published+1)
		}
		w.Advance(10 * time.Millisecond)
	}
	if !first.Loop.Paused[first.Conn] {
		t.Fatal("the first publisher does not wait for the link")
	}
	for range senders {
		publish(w.Join(w.Nodes[0], 0), 1)
	}
	w.Loops = append(w.Loops, subscriber.Loop)
	w.Advance(5 * time.Second)
	if received != published {
		t.Errorf("%d of %d events arrived, and %d were dropped",
			received, published, w.Nodes[0].Peer("b").Link().Stats().Dropped)
	}
}
