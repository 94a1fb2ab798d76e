package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const promptResponseTime = time.Duration(session.PromptResponseTime)

// reportOf returns what the first node reports about a peer.
func (w nearWorld) reportOf(peer string) cluster.PeerReport {
	for _, p := range w.Nodes[0].Sample().Cluster.Peers {
		if p.Name == peer {
			return p
		}
	}
	w.T.Fatalf("the node does not know %s", peer)
	return cluster.PeerReport{}
}

// subscribeWhileHeld withholds the responses of node c for a time, and returns how long a SUBSCRIBE
// takes meanwhile.
func (w nearWorld) subscribeWhileHeld(client *simtest.Tenant, held time.Duration) (took time.Duration) {
	w.Hold("c", "a")
	w.sendAtOnce(client, fmt.Sprintf(`[32,1,{},"t.%d"]`, w.Now))
	for ; took < held && len(client.Received) == 0; took += time.Millisecond {
		w.Advance(time.Millisecond)
	}
	w.Advance(held - took)

	w.Release("c", "a")
	_, rest := w.await(client, 1)
	w.Advance(2 * shortRoundTrip)
	return took + rest
}

func TestRarePausesAreAwaitedAndFrequentOnesSkipped(t *testing.T) {
	t.Parallel()
	const pause = 200 * time.Millisecond
	for name, policy := range map[string]config.SlowLinkPolicy{
		"wait": config.PausePublishers, "auto": config.SkipLatePeers, "drop": config.DropEvents,
	} {
		t.Run(name, func(t *testing.T) {
			w := newNearWorld(t, shortLatency, func(c *simnode.Config) {
				c.Config = func(c *config.Config) {
					c.Limits.Rate = 0
					c.SlowLink = policy
				}
			})
			client := w.Join(0, "realm1")

			for range 5 {
				if took := w.subscribeWhileHeld(client, pause); took < pause {
					t.Errorf("in a rare pause, SUBSCRIBED took %v, want %v", took, pause)
				}
				w.Advance(2 * time.Second)
			}
			if w.timeouts(0) != 0 || w.reportOf("c").IsOftenOverdue {
				t.Errorf("rare pauses have caused %d timeouts, or a report", w.timeouts(0))
			}

			w.subscribeWhileHeld(client, pause)
			w.subscribeWhileHeld(client, pause)
			before := w.timeouts(0)
			for range 60 {
				if took := w.subscribeWhileHeld(client, pause); took > promptResponseTime+shortRoundTrip {
					t.Fatalf("in frequent pauses, SUBSCRIBED took %v, want about %v", took, promptResponseTime)
				}
			}
			if got := w.timeouts(0) - before; got != 60 {
				t.Errorf("counted %d timeouts for 60 skipped waits", got)
			}
			if !w.reportOf("c").IsOftenOverdue || w.reportOf("b").Overdue != 0 {
				t.Errorf("the node reports %+v and %+v, want only the second as overdue",
					w.reportOf("b"), w.reportOf("c"))
			}

			w.Advance(3 * time.Second)
			if took := w.subscribeWhileHeld(client, pause); took < pause || w.reportOf("c").IsOftenOverdue {
				t.Errorf("after the recovery, SUBSCRIBED took %v, want %v and no report", took, pause)
			}
		})
	}
}

// The second subscriber adds nothing to the tables, but depends on the first one's change.
func TestSharedSubscriptionCountsItsSkippedWait(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	w.Hold("a", "c")
	w.request(w.Join(0, "realm1"), `[32,1,{},"t"]`)
	before := w.timeouts(0)

	w.request(w.Join(0, "realm1"), `[32,1,{},"t"]`)

	if got := w.timeouts(0) - before; got != 1 {
		t.Errorf("counted %d timeouts, want 1", got)
	}
}

func TestPeerThatFetchesTheTablesIsNotAwaited(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	client := w.Join(0, "realm1")
	w.request(client, `[32,1,{},"first"]`)

	// The link comes up, but the new node acknowledges nothing yet.
	d := w.Start("d", 2)
	for _, n := range w.Nodes[:3] {
		w.SetMember(n, d, true)
		w.SetMember(d, n, true)
	}
	for w.Run(); !w.reportOf("d").Up; {
		w.Advance(time.Millisecond)
	}
	w.Hold("d", "a")
	w.Advance(promptResponseTime)

	if _, took := w.request(client, `[32,2,{},"second"]`); took != shortRoundTrip {
		t.Errorf("SUBSCRIBED took %v, want the other peers' %v", took, shortRoundTrip)
	}
	if got := w.timeouts(0); got != 1 {
		t.Errorf("counted %d timeouts, want 1", got)
	}
}

// A starting node is busy, so the only round trip that it has measured can be a long one.
func TestSlowHandshakeDoesNotMakeAPeerFar(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	w.Latency = 20 * time.Millisecond
	isReady := false
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.Ready = func() { isReady = true }
	}

	d := w.Start("d", 2)
	for _, n := range w.Nodes[:3] {
		w.SetMember(n, d, true)
		w.SetMember(d, n, true)
	}
	for w.Run(); !isReady; {
		w.Advance(time.Millisecond)
	}
	w.Latency = shortLatency
	subscriber := w.Join(3, "realm1")
	publisher := w.Join(0, "realm1")

	w.request(subscriber, `[32,1,{},"t"]`)
	w.sendAtOnce(publisher, `[16,1,{},"t"]`)

	w.await(subscriber, 1)
}

func TestBusyLinkBecomesFar(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	w.request(w.Join(2, "realm1"), `[32,1,{},"feed"]`)
	w.request(w.Join(1, "realm1"), `[32,1,{},"feed"]`)
	client := w.Join(0, "realm1")

	w.Latency = 100 * time.Millisecond
	for range 600 {
		w.sendAtOnce(client, `[16,1,{},"feed"]`)
		w.Advance(20 * time.Millisecond)
	}

	if _, took := w.request(client, `[32,2,{},"t"]`); took != 0 || w.timeouts(0) != 0 {
		t.Errorf("after 12 s, SUBSCRIBED took %v with %d timeouts, want no wait", took, w.timeouts(0))
	}
}

// The acknowledgement comes from the peer's cluster loop, while its other workers do not run.
func TestOneAcknowledgementCoversAllWorkersOfAPeer(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, 0)
	subscriber := w.Join(0, "realm1")
	publisher := w.Join(1, "realm1")
	w.sendAtOnce(publisher, `[16,1,{},"t",["cached without subscribers"]]`)

	hasPublished := false
	send := subscriber.Loop.OnSend
	subscriber.Loop.OnSend = func(to transport.ConnID, body []byte) {
		send(to, body)
		if !hasPublished {
			hasPublished = true
			publisher.Loop.Handler.Received(publisher.Conn,
				codec.AppendPublish(nil, wamp.JSON, 2, &codec.PublishOptions{}, "t", codec.Payload{}))
			publisher.Loop.Due = true
		}
	}
	w.sendAtOnce(subscriber, `[32,1,{},"t"]`)

	if got, _ := w.await(subscriber, 2); typesOf(got) != "33 36" {
		t.Errorf("the subscriber got %q, want SUBSCRIBED and the event", got)
	}
}
