//go:build unix

package cluster

import (
	"context"
	"sync/atomic"
	"testing"

	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// TestProcessContinue checks that an application misses no event when its first node crashes and
// its second one drains. No call to it may fail during the drain.
func TestProcessContinue(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	first := c.Nodes[0]
	second := c.Nodes[1]
	third := c.Nodes[2]
	ctx, cancel := e2e.Context(t)
	defer cancel()
	continued := make(chan client.Notice, 10)
	registered := make(chan client.Notice, 10)
	app, err := client.Dial(ctx, []string{first.WS(), second.RS(), third.WS()},
		&client.Options{Serializer: client.MsgPack, Notify: func(n client.Notice) {
			t.Log(n)
			switch n.Kind {
			case client.Continued:
				continued <- n
			case client.Registered:
				registered <- n
			}
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	l := &e2e.Recorder{T: t, Received: map[string][]int{}, Changed: make(chan struct{}, 1)}
	if _, err := app.Subscribe(ctx, "com.count", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		var n int
		e.Decode(&n)
		l.Add(e.Topic, n)
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := app.Register(ctx, "com.answer", nil, func(context.Context, *client.Invocation) (any, error) {
		return 42, nil
	}); err != nil {
		t.Fatal(err)
	}
	c.AwaitMesh()
	other := e2e.Connect(t, wampclient.Config{}, third.WS())
	talk := e2e.StartPublisher(t, other, "com.count", e2e.PublishInterval)
	l.Await("the application", "com.count", e2e.SomeEvents)

	await := func(notices chan client.Notice) (n client.Notice) {
		t.Helper()
		select {
		case n = <-notices:
		case <-ctx.Done():
			t.Fatal("the application did not resume")
		}
		return n
	}
	expectFailover := func(from, to string) {
		t.Helper()
		if n := await(continued); n.From != from || n.URL != to || !n.Complete() {
			t.Errorf("got the notice %v, want a complete failover from %s to %s", n, from, to)
		}
		l.Await("the application", "com.count", int(talk.Last.Load())+e2e.SomeEvents)
	}
	await(registered)
	first.Kill()
	expectFailover(first.WS(), second.RS())
	await(registered)
	first.Start()
	c.AwaitMesh()

	calls := make(chan error, 1)
	stopped, stop := context.WithCancel(ctx)
	go func() {
		for stopped.Err() == nil {
			if got, err := e2e.Call(t, other, "com.answer"); err != nil || got != "[42]" {
				calls <- err
				return
			}
		}
		calls <- nil
	}()
	second.Stop()
	expectFailover(second.RS(), first.WS()) // a planned move prefers the earliest URL
	stop()
	if err := <-calls; err != nil {
		t.Errorf("a call failed during the drain: %v", err)
	}
	last, err := talk.Stop()
	if err != nil {
		t.Error(err)
	}
	l.ExpectComplete("the application", "com.count", 1, last)
}

// TestProcessOnce: a publisher with Once loses its node by a crash and then by a drain. A
// subscriber at a third node gets each event once and in order.
func TestProcessOnce(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	ctx, cancel := e2e.Context(t)
	defer cancel()
	l := &e2e.Recorder{T: t, Received: map[string][]int{}, Changed: make(chan struct{}, 1)}
	subscriber := e2e.DialApplication(t, &client.Options{Notify: func(n client.Notice) {
		if !n.Complete() {
			t.Errorf("the subscriber: %v", n)
		}
	}}, c.Nodes[2].WS())
	if _, err := subscriber.Subscribe(ctx, "com.count", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		var n int
		e.Decode(&n)
		l.Add(e.Topic, n)
	}); err != nil {
		t.Fatal(err)
	}
	publisher := e2e.DialApplication(t, &client.Options{Serializer: client.CBOR}, c.Nodes[0].WS(), c.Nodes[1].RS(),
		c.Nodes[2].WS())
	var stop atomic.Bool
	var last atomic.Int64
	failed := make(chan error, 1)
	go func() {
		var err error
		for err == nil && !stop.Load() {
			err = publisher.Publish(ctx, "com.count", &client.PublishOptions{Once: true}, last.Add(1))
		}
		failed <- err
	}()
	for _, fault := range []func(){func() {}, c.Nodes[0].Kill, c.Nodes[1].Stop} {
		fault()
		l.Await("the subscriber", "com.count", int(last.Load())+e2e.SomeEvents)
	}
	stop.Store(true)
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	l.ExpectComplete("the subscriber", "com.count", 1, int(last.Load()))
}

// TestProcessTestamentMoves: a drain neither fires a client's testament nor loses it.
func TestProcessTestamentMoves(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	ctx, cancel := e2e.Context(t)
	defer cancel()
	heard := make(chan string, 10)
	watcher := e2e.DialApplication(t, nil, c.Nodes[1].WS())
	if _, err := watcher.Subscribe(ctx, "com.status", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		heard <- e.String()
	}); err != nil {
		t.Fatal(err)
	}
	app := e2e.DialApplication(t, nil, c.Nodes[0].WS(), c.Nodes[1].WS())
	if _, err := app.Call(ctx, "wamp.session.add_testament", nil, "com.status", []string{"offline"},
		map[string]any{}); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Stop()
	if _, err := app.PublishAcknowledged(ctx, "com.status", nil, "moved"); err != nil {
		t.Fatal(err)
	}
	app.Close()
	for _, want := range []string{`["moved"]`, `["offline"]`} {
		select {
		case got := <-heard:
			if got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		case <-ctx.Done():
			t.Fatalf("%s did not arrive", want)
		}
	}
}
