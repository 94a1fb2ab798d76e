package node

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/goleak"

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

	noWait := &client.PublishOptions{NoWait: true}
	clients.mustDial(client.Options{Connect: peer.Dial}).Publish(contextOf(t), "app.freeze", noWait)
	<-frozen
	own.Publish(contextOf(t), "app.room", noWait, "the only copy")
	own.PublishAcknowledged(contextOf(t), "app.other", nil) // the node has then read the first event

	if err := n.Drain(contextOf(t)); err == nil {
		t.Error("Drain returned nil, although the frozen peer has not received the history")
	}
}

func TestOwnClientEndsWithItsNode(t *testing.T) {
	const events = 50
	n := start(t, Config{})
	own := (&site{t: t}).mustDial(client.Options{Connect: n.Dial})

	// The first handler waits for the end of the node, and the other events queue behind it.
	stopped := make(chan struct{})
	outcomes := make(chan error, events)
	ctx := contextOf(t)
	_, err := own.Subscribe(ctx, "app.news", nil, func(*client.Event) {
		<-stopped
		_, err := own.Call(ctx, "app.missing", &client.CallOptions{Idempotent: true})
		outcomes <- err
	})
	if err != nil {
		t.Fatalf("subscribe: %v", err)
	}
	for range events {
		own.PublishAcknowledged(ctx, "app.news", &client.PublishOptions{IncludeMe: true})
	}
	own.PublishAcknowledged(ctx, "app.other", nil) // all events have then arrived

	n.Drain(ctx)
	close(stopped)

	select {
	case <-own.Done():
	case <-ctx.Done():
		t.Fatal("the client outlives its node")
	}
	if len(outcomes) != events {
		t.Fatalf("the client has handled %d events before its end, want %d", len(outcomes), events)
	}
	for _, err := range []error{<-outcomes, own.Publish(ctx, "app.news", nil), own.Err()} {
		if !errors.Is(err, client.ErrClosed) || !errors.Is(err, ErrNotReady) {
			t.Errorf("without a node, the client returned %v, want ErrClosed and ErrNotReady", err)
		}
	}
}

func TestStoppedClusterLeavesNoGoroutine(t *testing.T) {
	for name, stop := range map[string]func(*Node){
		"Drain": func(n *Node) { n.Drain(t.Context()) },
		"Close": (*Node).Close,
	} {
		earlier := goleak.IgnoreCurrent()
		first, _ := startReplica(t)
		second, _ := startReplica(t, first.GossipAddr())

		stop(second)
		stop(first)

		// Package swim tests in virtual time how soon its goroutines end.
		err := goleak.Find(earlier)
		for ctx := contextOf(t); err != nil && ctx.Err() == nil; {
			err = goleak.Find(earlier)
		}
		if err != nil {
			t.Errorf("after %s: %v", name, err)
		}
	}
}
