package client_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/transport/client"
)

const (
	tokenSecret = "0123456789012345678901234567890123456789"
	tokenConfig = "jwt: {secret: '" + tokenSecret +
		"', issuer: shop, audience: chat, role: user}\nunlisted_roles: allow\n"
)

func tokenOf(user string) string {
	return certs.Token(tokenSecret,
		fmt.Sprintf(`{"iss":"shop","aud":"chat","sub":%q,"exp":%d}`, user, time.Now().Add(time.Hour).Unix()))
}

func loginAs(user string) client.Login {
	return client.Token(func(context.Context) (string, error) { return tokenOf(user), nil })
}

// waitingContext reports when a request first waits on it.
type waitingContext struct {
	context.Context
	waiting chan bool
}

func (c waitingContext) Done() <-chan struct{} {
	select {
	case c.waiting <- true:
	default:
	}
	return c.Context.Done()
}

// startWaiting runs a request in the background, and returns once the request waits.
func startWaiting(t *testing.T, request func(context.Context) error) chan error {
	ctx := waitingContext{patient(t), make(chan bool, 1)}
	outcome := make(chan error, 1)
	go func() { outcome <- request(ctx) }()
	next(t, ctx.waiting)
	return outcome
}

func errorOf[T any](_ T, err error) error { return err }

func TestRequestsAreNotSentAsAnotherUser(t *testing.T) {
	l := &line{node: startNode(t, tokenConfig+"realms: {realm1: {disclose: always}}")}
	observer := dial(t, l.node.URLs()[0], &client.Options{Login: loginAs("joe")})
	nextEvent := subscribe(t, observer, "com.test.chat", nil)

	var token atomic.Value
	token.Store(tokenOf("ann"))
	notices := make(chan client.Notice, 1000)
	c := l.dial(t, client.Options{
		Login: client.Token(func(context.Context) (string, error) { return token.Load().(string), nil }),
		Notify: func(n client.Notice) {
			switch n.Kind {
			case client.Lost, client.UserChanged, client.Revoked, client.Continued:
				notices <- n
			}
		},
	}, engine.Timers{})
	room := must(c.Presence(patient(t), "com.test.room", nil, nil))
	nextNews := subscribe(t, c, "com.test.news", &client.SubscribeOptions{Keep: true})

	l.setDown(true)
	next(t, notices)

	var outcomes []chan error
	for _, request := range []func(context.Context) error{
		func(ctx context.Context) error { return c.Publish(ctx, "com.test.chat", plain, "from ann") },
		func(ctx context.Context) error {
			return c.Publish(ctx, "com.test.chat", &client.PublishOptions{Once: true}, "from ann")
		},
		func(ctx context.Context) error {
			return errorOf(c.Call(ctx, "wamp.session.count", &client.CallOptions{Idempotent: true}))
		},
		func(ctx context.Context) error { return errorOf(c.Subscribe(ctx, "com.test.new", nil, nil)) },
		func(ctx context.Context) error { return errorOf(c.Register(ctx, "com.test.new", nil, nil)) },
		func(ctx context.Context) error { return errorOf(c.Presence(ctx, "com.test.new", nil, nil)) },
		func(ctx context.Context) error { return room.Update(ctx, client.Keywords{"from": "ann"}) },
	} {
		outcomes = append(outcomes, startWaiting(t, request))
	}

	// The client reconnects as bob while ann's requests wait.
	token.Store(tokenOf("bob"))
	l.setDown(false)
	for i, outcome := range outcomes {
		if err := next(t, outcome); !errors.Is(err, client.ErrUserChanged) {
			t.Errorf("ann's waiting request %d returned %v, want ErrUserChanged", i, err)
		}
	}

	changed := next(t, notices)
	if changed.Kind != client.UserChanged {
		t.Errorf("the first notice after the reconnect is %v, want UserChanged", changed)
	}
	if changed.Name != "bob" {
		t.Errorf("the notice names the new user %q, want bob", changed.Name)
	}
	if c.AuthID() != "bob" {
		t.Errorf("the client is logged in as %q after the reconnect, want bob", c.AuthID())
	}

	revoked := next(t, notices)
	if revoked.Kind != client.Revoked {
		t.Errorf("the second notice after the reconnect is %v, want Revoked", revoked)
	}
	if revoked.Name != "com.test.room" {
		t.Errorf("the notice revokes %q, want ann's room", revoked.Name)
	}
	if !errors.Is(revoked.Err, client.ErrUserChanged) {
		t.Errorf("the room was revoked with %v, want ErrUserChanged", revoked.Err)
	}

	if n := next(t, notices); !slices.Equal(n.Missing, []string{"com.test.news"}) {
		t.Errorf("the third notice after the reconnect is %v, want missing events on com.test.news", n)
	}

	must(c.PublishAcknowledged(patient(t), "com.test.chat", &client.PublishOptions{Once: true}, "from bob"))
	event := nextEvent()
	if event.PublisherAuthID != "bob" {
		t.Errorf("the observer's first event is by %q, want bob", event.PublisherAuthID)
	}
	if event.String() != `["from bob"]` {
		t.Errorf("the observer's first event is %v, want the one from bob", event)
	}

	must(observer.PublishAcknowledged(patient(t), "com.test.news", nil))
	nextNews()
}

func TestRetriedCallReportsThatProgressRestarts(t *testing.T) {
	l := &line{node: startNode(t, "{}")}
	var attempts atomic.Int32
	must(dial(t, l.node.URLs()[0], nil).Register(patient(t), "com.test.words", nil,
		func(ctx context.Context, call *client.Invocation) (any, error) {
			call.Progress("a")
			if attempts.Add(1) == 1 {
				<-ctx.Done()
			}
			return nil, call.Progress("b")
		}))

	var got []string
	must(l.dial(t, client.Options{}, engine.Timers{}).Call(patient(t), "com.test.words", &client.CallOptions{
		Idempotent: true,
		Restart:    func() { got = append(got, "restart") },
		Progress: func(v client.Values) {
			got = append(got, v.String())
			if len(got) == 1 {
				l.cut()
			}
		},
	}))

	if want := []string{`["a"]`, "restart", `["a"]`, `["b"]`}; !slices.Equal(got, want) {
		t.Errorf("the retried call reported %v, want %v", got, want)
	}
}

// TestEndingFreesTheHandler keeps the subscription, registration or room itself, as an application
// may.
func TestEndingFreesTheHandler(t *testing.T) {
	type jobData [1 << 10]byte
	c := dial(t, urls[0], nil)
	subscribeWith := func(o *client.SubscribeOptions) func(*jobData) func(context.Context) error {
		return func(data *jobData) func(context.Context) error {
			return must(c.Subscribe(patient(t), "com.test.job", o, func(*client.Event) { data[0]++ })).Unsubscribe
		}
	}

	for name, begin := range map[string]func(*jobData) (end func(context.Context) error){
		"subscription":      subscribeWith(&client.SubscribeOptions{NoKeep: true}),
		"kept subscription": subscribeWith(nil),
		"registration": func(data *jobData) func(context.Context) error {
			return must(c.Register(patient(t), "com.test.job", nil,
				func(context.Context, *client.Invocation) (any, error) { return data[0], nil })).Unregister
		},
		"room": func(data *jobData) func(context.Context) error {
			return must(c.Presence(patient(t), "com.test.job", nil, func([]client.Member, client.PresenceChange) {
				data[0]++
			})).Leave
		},
	} {
		ctx := patient(t)
		data := new(jobData)
		reference := weak.Make(data)
		end := begin(data)
		if err := end(ctx); err != nil {
			t.Fatalf("end the %s: %v", name, err)
		}

		for reference.Value() != nil && ctx.Err() == nil {
			runtime.GC()
		}
		if ctx.Err() != nil {
			t.Errorf("the client still refers to the handler of a %s", name)
		}
		runtime.KeepAlive(end)
	}
}
