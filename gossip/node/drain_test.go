package node

import (
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

// startReplica starts a node of a cluster, with an in-process client.
func startReplica(tb testing.TB, join ...string) (*Node, *client.Client) {
	tb.Helper()
	n, err := Start(tb.Context(), Config{Listen: []string{"off"}, Admin: "off", Gossip: "127.0.0.1:0", Join: join})
	if err != nil {
		tb.Fatalf("start a replica: %v", err)
	}
	tb.Cleanup(n.Close)

	own, err := client.Dial(tb.Context(), nil, &client.Options{Connect: n.Dial})
	if err != nil {
		tb.Fatalf("connect in process: %v", err)
	}
	tb.Cleanup(func() { own.Close() })

	if _, err := own.Subscribe(tb.Context(), "app.news", nil, func(*client.Event) {}); err != nil {
		tb.Fatalf("subscribe: %v", err)
	}
	return n, own
}

func TestDrainDoesNotWaitForOwnClientToMove(t *testing.T) {
	const moveTimeout = 3900 * time.Millisecond // just below the wait for a client that can move
	peer, _ := startReplica(t)
	n, own := startReplica(t, peer.GossipAddr())
	session := own.Session()

	drained := make(chan error, 1)
	go func() { drained <- n.Drain(t.Context()) }()

	testutil.Eventually(t, moveTimeout, time.Millisecond, "the drain ends the in-process session",
		func() bool { return own.Session() != session })
	if err := <-drained; err != nil {
		t.Errorf("Drain returned %v, want a clean shutdown", err)
	}
}

// BenchmarkDrainIdleReplica measures how long one of three replicas takes to stop.
func BenchmarkDrainIdleReplica(b *testing.B) {
	peer, _ := startReplica(b)
	startReplica(b, peer.GossipAddr())

	var longest time.Duration
	for range b.N {
		b.StopTimer()
		n, own := startReplica(b, peer.GossipAddr())
		b.StartTimer()

		began := time.Now()
		if err := n.Drain(b.Context()); err != nil {
			b.Fatalf("drain: %v", err)
		}
		own.Close()
		longest = max(longest, time.Since(began))
	}
	b.ReportMetric(longest.Seconds(), "max-s")
}

func TestDrainReportsFailedHandover(t *testing.T) {
	const settings = "{workers: 1, drain_timeout: 1s, history: ['realm1,app.room,per_topic=50']}"
	frozen := make(chan struct{})
	freeze := func(*Message) Verdict {
		close(frozen)
		<-t.Context().Done()
		return Verdict{}
	}
	peer := start(t, Config{Gossip: "127.0.0.1:0", YAML: settings, Hook: freeze})
	n := start(t, Config{Gossip: "127.0.0.1:0", YAML: settings, Join: []string{peer.GossipAddr()}})
	clients := &site{t: t}
	own := clients.mustDial(client.Options{Connect: n.Dial})

	clients.mustDial(client.Options{Connect: peer.Dial}).Publish(contextOf(t), "app.freeze", nil)
	<-frozen
	own.Publish(contextOf(t), "app.room", nil, "the only copy")
	own.PublishAcknowledged(contextOf(t), "app.other", nil) // the node has then read the first event

	if err := n.Drain(contextOf(t)); err == nil {
		t.Error("Drain returned nil, although the frozen peer has not received the history")
	}
}
