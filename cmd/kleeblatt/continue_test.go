//go:build unix

package main

import (
	"context"
	"sync/atomic"
	"testing"

	wampclient "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

// TestProcessContinue checks that an application misses no event when its first node crashes and
// its second one drains. No call to it may fail during the drain.
func TestProcessContinue(t *testing.T) {
	c := startCluster(t, 3)
	first, second, third := c.nodes[0], c.nodes[1], c.nodes[2]
	ctx, cancel := contextOf(t)
	defer cancel()
	continued, registered := make(chan client.Notice, 10), make(chan client.Notice, 10)
	app, err := client.Dial(ctx, []string{first.ws(), second.rs(), third.ws()}, &client.Options{Serializer: client.MsgPack, Notify: func(n client.Notice) {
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
	l := &listener{t: t, heard: map[string][]int{}, news: make(chan struct{}, 1)}
	if _, err := app.Subscribe(ctx, "com.count", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		var n int
		e.Decode(&n)
		l.note(e.Topic, n)
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := app.Register(ctx, "com.answer", nil, func(context.Context, *client.Invocation) (any, error) { return 42, nil }); err != nil {
		t.Fatal(err)
	}
	c.awaitMesh()
	other := connect(t, wampclient.Config{}, third.ws())
	talk := talk(t, other, "com.count", talkEvery)
	l.await("the application", "com.count", someTalk)

	await := func(notices chan client.Notice) (n client.Notice) {
		t.Helper()
		select {
		case n = <-notices:
		case <-ctx.Done():
			t.Fatal("the application did not resume")
		}
		return n
	}
	goesOn := func(from, to string) {
		t.Helper()
		if n := await(continued); n.From != from || n.URL != to || !n.Complete() {
			t.Errorf("%v", n)
		}
		l.await("the application", "com.count", int(talk.last.Load())+someTalk)
	}
	await(registered)
	first.kill()
	goesOn(first.ws(), second.rs())
	await(registered)
	first.start()
	c.awaitMesh()

	calls := make(chan error, 1)
	stopped, stop := context.WithCancel(ctx)
	go func() {
		for stopped.Err() == nil {
			if got, err := call(t, other, "com.answer"); err != nil || got != "[42]" {
				calls <- err
				return
			}
		}
		calls <- nil
	}()
	second.stop()
	goesOn(second.rs(), third.ws())
	stop()
	if err := <-calls; err != nil {
		t.Errorf("a call failed during the drain: %v", err)
	}
	last, err := talk.stop()
	if err != nil {
		t.Error(err)
	}
	l.complete("the application", "com.count", 1, last)
}

// TestProcessOnce: a publisher with Once loses its node by a crash and then by a drain. A subscriber at a third node gets each
// event once and in order.
func TestProcessOnce(t *testing.T) {
	c := startCluster(t, 3)
	ctx, cancel := contextOf(t)
	defer cancel()
	l := &listener{t: t, heard: map[string][]int{}, news: make(chan struct{}, 1)}
	subscriber := dialApplication(t, &client.Options{Notify: func(n client.Notice) {
		if !n.Complete() {
			t.Errorf("the subscriber: %v", n)
		}
	}}, c.nodes[2].ws())
	if _, err := subscriber.Subscribe(ctx, "com.count", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		var n int
		e.Decode(&n)
		l.note(e.Topic, n)
	}); err != nil {
		t.Fatal(err)
	}
	publisher := dialApplication(t, &client.Options{Serializer: client.CBOR}, c.nodes[0].ws(), c.nodes[1].rs(), c.nodes[2].ws())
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
	for _, fault := range []func(){func() {}, c.nodes[0].kill, c.nodes[1].stop} {
		fault()
		l.await("the subscriber", "com.count", int(last.Load())+someTalk)
	}
	stop.Store(true)
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	l.complete("the subscriber", "com.count", 1, int(last.Load()))
}

// TestProcessTestamentMoves: a drain neither fires a client's testament nor loses it.
func TestProcessTestamentMoves(t *testing.T) {
	c := startCluster(t, 2)
	ctx, cancel := contextOf(t)
	defer cancel()
	heard := make(chan string, 10)
	watcher := dialApplication(t, nil, c.nodes[1].ws())
	if _, err := watcher.Subscribe(ctx, "com.status", &client.SubscribeOptions{Keep: true}, func(e *client.Event) { heard <- e.String() }); err != nil {
		t.Fatal(err)
	}
	app := dialApplication(t, nil, c.nodes[0].ws(), c.nodes[1].ws())
	if _, err := app.Call(ctx, "wamp.session.add_testament", nil, "com.status", []string{"offline"}, map[string]any{}); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].stop()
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

func dialApplication(t *testing.T, o *client.Options, urls ...string) *client.Client {
	t.Helper()
	ctx, cancel := contextOf(t)
	defer cancel()
	c, err := client.Dial(ctx, urls, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
