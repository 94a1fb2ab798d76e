package client

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// expectHello accepts a connection whose HELLO demands more than the given reach.
func (f *fake) expectHello(reachAbove int) *line {
	f.t.Helper()
	l := f.accept()
	l.expect(fmt.Sprintf(`[1,"realm1",{"x_reach_above":%d,`, reachAbove))
	return l
}

// welcomeMover opens a session that supports the move, and answers its first request.
func (l *line) welcomeMover(session int) *line {
	l.t.Helper()
	l.sendf(`[2,%d,{"roles":{"broker":{"features":{"x_repeat":true}},"dealer":{}}}]`, session)
	l.expect(`[32,1,{},"kleeblatt.node.on_drain"]`)
	l.sendf(`[33,1,5]`)
	return l
}

func (l *line) announceMinority() {
	l.t.Helper()
	l.sendf(`[36,%d,1,{},[2,0,"token"]]`, uint64(wamp.MinoritySubscriptionID))
}

func TestCallOfAShortProgramWaitsForABetterNode(t *testing.T) {
	balancer := newFake(t)
	tale(t, func() {
		old := balancer.expectHello(0)
		old.sendf(`[2,1,{"roles":{"broker":{"features":{"x_repeat":true}},"dealer":{}}}]`)
		old.announceMinority()
		go func() { // it has to respond to the ping meanwhile
			old.expect(`[32,1,`)
			old.bye()
		}()

		for range 4 {
			balancer.expectHello(2).sendf(`[3,{},"wamp.error.unavailable"]`)
		}
		next := balancer.expectHello(2).welcomeMover(2)
		next.expect(`[48,2,{"x_fallback":true},"app.quote"]`)
		next.sendf(`[50,2,{}]`)
		next.bye()
	})
	c, notices := dial(t, Config{MoveOnDrain: true}, balancer)

	c.AwaitBestNode(patient(t))
	if _, err := c.Call(patient(t), "app.quote", Payload{}, nil); err != nil {
		t.Fatalf("call after the move: %v", err)
	}

	for len(notices) > 0 {
		if n := <-notices; n.Kind == Unreached {
			t.Errorf("a refusal was reported: %v", n.Err)
		}
	}
}

// The call can leave before the client has read the notice that follows WELCOME.
func TestFirstRelayedCallIsRetriedOnABetterNode(t *testing.T) {
	first, second := newFake(t), newFake(t)
	tale(t, func() {
		old := first.expectHello(0)
		old.sendf(`[2,1,{"roles":{"broker":{"features":{"x_repeat":true}},"dealer":{}}}]`)
		old.expect(`[32,1,`)
		old.expect(`[48,2,{},"app.quote",[7]]`)
		old.announceMinority()
		old.sendf(`[33,1,5]`)
		old.sendf(`[8,48,2,{"x_cause":"cut_off"},"wamp.error.no_such_procedure"]`)
		go old.bye() // it has to respond to the ping meanwhile

		next := second.expectHello(2).welcomeMover(2)
		next.expect(`[48,2,{"x_fallback":true},"app.quote",[7]]`)
		next.sendf(`[50,2,{}]`)
		next.bye()
	})

	ctx := patient(t)
	login := &RelayLogin{OnWelcome: func(*codec.Message) {}}
	relay, err := DialRelay(ctx, Config{URLs: []string{first.url, second.url}}, login)
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Close()

	var m codec.Message
	if err := new(codec.Parser).Parse(wamp.JSON, []byte(`[48,9,{},"app.quote",[7]]`), &m); err != nil {
		t.Fatal(err)
	}
	outcomes := make(chan error, 2)
	if _, err := relay.Call(ctx, &m, func(_ *codec.Message, err error) { outcomes <- err }); err != nil {
		t.Fatal(err)
	}
	relay.Flush()

	select {
	case err := <-outcomes:
		if err != nil {
			t.Errorf("the call ended with %v, want the result from the better node", err)
		}
	case <-ctx.Done():
		t.Fatal("the call got no response")
	}
}

func TestRelayedCallContinuesInTheFormerSession(t *testing.T) {
	first, second := newFake(t), newFake(t)
	moved := make(chan struct{})
	continued := make(chan struct{})
	tale(t, func() {
		old := first.expectHello(0).welcomeMover(1)
		old.announceMinority()
		next := second.expectHello(2).welcomeMover(2)
		close(moved)

		next.expect(`[48,2,{"x_fallback":true,`)
		next.sendf(`[8,48,2,{},"wamp.error.no_such_procedure"]`)

		call := old.expect(`[48,2,{"x_fallback":true,`)
		close(continued)
		var options struct{ Timeout int }
		json.Unmarshal([]byte(call[strings.Index(call, "{"):strings.Index(call, "}")+1]), &options)
		if options.Timeout <= 0 || options.Timeout > 60000 || !strings.HasSuffix(call, `"app.quote",[7]]`) {
			t.Errorf("the former session got %s, want the call with the rest of its timeout", call)
		}

		old.expect(`[49,2,`)
		old.sendf(`[8,48,2,{},"wamp.error.canceled"]`)
		old.bye()
		next.bye()
	})

	login := &RelayLogin{OnWelcome: func(*codec.Message) {}}
	relay, err := DialRelay(patient(t), Config{URLs: []string{first.url, second.url}}, login)
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Close()
	parse := func(text string) (m codec.Message) {
		if err := new(codec.Parser).Parse(wamp.JSON, []byte(text), &m); err != nil {
			t.Fatal(err)
		}
		return m
	}
	ctx := patient(t)
	await := func(signal <-chan struct{}) {
		select {
		case <-signal:
		case <-ctx.Done():
			t.Fatal(context.Cause(ctx))
		}
	}

	await(moved)
	outcomes := make(chan error, 2)
	m := parse(`[48,9,{"timeout":60000},"app.quote",[7]]`)
	call, err := relay.Call(ctx, &m, func(_ *codec.Message, err error) { outcomes <- err })
	if err != nil {
		t.Fatal(err)
	}
	relay.Flush()

	await(continued)
	m = parse(`[49,9,{}]`)
	relay.Cancel(call, &m)
	relay.Flush()

	if err := <-outcomes; !HasURI(err, wamp.ErrCanceled) {
		t.Errorf("the call ended with %v, want only the former session's response", err)
	}
}

func TestPublicationsAgeWhileTheMachineSleeps(t *testing.T) {
	var s suspensions
	for _, c := range []struct {
		name                  string
		monotonic, wall, want time.Duration
	}{
		{"awake", time.Minute, time.Minute + time.Millisecond, time.Minute},
		{"after sleeping for an hour", time.Minute, time.Hour + time.Minute, time.Hour + time.Minute},
		{"with the clock set back", 2 * time.Minute, 0, time.Hour + 2*time.Minute},
		{"after another hour of sleep", 2 * time.Minute, time.Hour, 2*time.Hour + 2*time.Minute},
	} {
		if got := s.add(c.monotonic, c.wall); got != c.want {
			t.Errorf("%s: the time is %v, want %v", c.name, got, c.want)
		}
	}
}
