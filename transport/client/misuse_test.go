package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

// arbitrary generates arguments and options, of which many are invalid.
type arbitrary struct{ *rand.Rand }

func oneOf[T any](a arbitrary, values ...T) T { return values[a.IntN(len(values))] }

// rarely returns the zero value most of the time, so that a request often has only one odd field.
func rarely[T any](a arbitrary, v T) (zero T) {
	if a.IntN(5) == 0 {
		return v
	}
	return zero
}

func (a arbitrary) text() string {
	return oneOf(a, "", " ", "a..b", "a.", "#", "\xff", "a\xc3", "\xed\xa0\x80", "\x00", "\x00AAAA", "\x00?", "\"\\\n",
		"ü", "wamp.x", strings.Repeat("a", 9000))
}

func (a arbitrary) uri() string {
	if a.IntN(3) == 0 {
		return a.text()
	}
	return fmt.Sprint("com.test.arbitrary.n", a.Uint64())
}

func (a arbitrary) number() int {
	return oneOf(a, -1, 1, 2, 1000, math.MaxInt32, math.MaxInt, math.MinInt)
}

func (a arbitrary) value() any {
	cycle := map[string]any{}
	cycle["self"] = cycle
	nested := func(depth int) any {
		return map[string]any{"a": json.RawMessage(strings.Repeat("[", depth) + strings.Repeat("]", depth))}
	}
	raw := oneOf(a,
		"", "{", "\"\xff\"", `"\ud800"`, `{"a":1,"a":2}`, "1e999", "123456789012345678901234567890", `"\u0000!"`)

	values := []any{
		nil, a.text(), a.number(), 16.5, true, math.NaN(), math.Inf(1), uint64(math.MaxUint64), []byte{0, 255},
		make(chan int), func() {},
		json.RawMessage(raw), nested(510), nested(511), nested(600), map[string]any{a.text(): 1, a.text(): 2},
		make([]float64, 2000),
		client.Keywords{a.text(): 1, a.text(): 2}, client.Args(1), client.Args(make(chan int)), (*int)(nil), []int{42},
	}

	if a.IntN(200) == 0 { // encoding/json needs 1,000 levels to detect a cycle
		return cycle
	}
	return oneOf(a, values...)
}

func (a arbitrary) args() []any {
	args := make([]any, a.IntN(3))
	for i := range args {
		args[i] = a.value()
	}
	return args
}

func (a arbitrary) custom() *client.Custom {
	name := oneOf(a, "x_a", "x_"+a.text(), a.text(),
		"x_barrier", "x_presence", "x_member", "x_order", "x_retain_required", "x_once", "x_run", "x_key")
	return rarely(a, &client.Custom{name: a.value()})
}

func (a arbitrary) receivers() *client.Receivers {
	users := client.ByUser(a.text())
	if ids := rarely(a, []uint64{uint64(a.number())}); ids != nil {
		users = users.BySession(ids...)
	}
	if roles := rarely(a, []string{a.text()}); roles != nil {
		users = users.ByRole(roles...)
	}
	return rarely(a, users)
}

// outcome returns from a handler in an arbitrary way.
func (a arbitrary) outcome() func() (any, error) {
	value := a.value()
	text := a.text()
	return oneOf(a,
		func() (any, error) { return value, nil },
		func() (any, error) { return nil, errors.New(text) },
		func() (any, error) { return nil, client.NewError(text, "message") },
		func() (any, error) { return nil, client.NewError("com.test.error", value) },
		func() (any, error) { return nil, (*client.Error)(nil) },
		func() (any, error) { return nil, (*json.SyntaxError)(nil) },
		func() (any, error) { panic(text) },
		func() (any, error) {
			runtime.Goexit()
			return nil, nil
		},
	)
}

// useArbitrarily calls one of the client's methods, and the methods of its result. Each may fail.
func useArbitrarily(ctx context.Context, c *client.Client, a arbitrary) {
	flag := func() bool { return a.IntN(2) == 0 }

	switch a.IntN(7) {
	case 0:
		o := &client.PublishOptions{
			IncludeMe: flag(), Disclose: flag(), Retain: rarely(a, true),
			RetainFor: rarely(a, time.Duration(a.number())), Once: flag(),
			Eligible: a.receivers(), Exclude: a.receivers(), Custom: a.custom(),
		}
		c.Publish(ctx, a.uri(), o, a.args()...)
		c.PublishAcknowledged(ctx, a.uri(), o, a.args()...)
	case 1:
		procedure := oneOf(a, a.uri(),
			"wamp.session.add_testament", "wamp.session.flush_testaments", "wamp.session.get")
		c.Call(ctx, procedure, &client.CallOptions{
			Idempotent: flag(),
			Disclose:   flag(),
			Key:        rarely(a, a.text()),
			Custom:     a.custom(),
		}, a.args()...)
	case 2:
		s, err := c.Subscribe(ctx, a.uri(), &client.SubscribeOptions{
			Match: rarely(a, client.Match(a.IntN(4))), Keep: flag(), Newest: rarely(a, time.Duration(a.number())),
			GetRetained: flag(),
			Last:        rarely(a, a.number()), Custom: a.custom(),
		}, nil)
		if err == nil {
			s.Unsubscribe(ctx)
			s.Unsubscribe(ctx)
		}
	case 3:
		room, err := c.Presence(ctx, a.uri(), &client.PresenceOptions{State: rarely(a, a.value())}, nil)
		if err == nil {
			room.Update(ctx, a.value())
			room.Leave(ctx)
			room.Update(ctx, nil)
		}
	case 4:
		procedure := a.uri()
		progress := a.args()
		outcome := a.outcome()
		r, err := c.Register(ctx, procedure, &client.RegisterOptions{
			Match: rarely(a, client.Match(a.IntN(4))), Invoke: rarely(a, client.Invoke(a.IntN(6))),
			Concurrency: rarely(a, a.number()),
			Force:       flag(), Shard: rarely(a, a.text()), DiscloseCaller: flag(), Custom: a.custom(),
		}, func(_ context.Context, call *client.Invocation) (any, error) {
			call.Progress(progress...)
			return outcome()
		})
		if err == nil {
			c.Call(ctx, procedure, &client.CallOptions{Progress: func(client.Values) {}})
			r.Drain(ctx)
			r.Unregister(ctx)
		}
	case 5:
		procedure := a.uri()
		item := a.args()
		outcome := a.outcome()
		resumable := &client.ResumableOptions{
			Buffer:    rarely(a, a.number()),
			KeepFor:   rarely(a, time.Duration(a.number())),
			PerCaller: rarely(a, a.number()),
		}
		r, err := c.Register(ctx, procedure, &client.RegisterOptions{Resumable: resumable, Custom: a.custom()},
			func(_ context.Context, call *client.Invocation) (any, error) {
				call.Progress(item...)
				return outcome()
			})
		if err == nil {
			defer r.Unregister(ctx)
		}

		options := &client.StreamOptions{Key: rarely(a, a.text()), Custom: a.custom()}
		if run, err := c.Stream(ctx, procedure, options, a.args()...); err == nil {
			run.Result()
			run.Cancel(ctx)
			c.Call(ctx, privateProcedureOf(run), nil, oneOf[any](a, "read", "cancel", a.value()), a.value(), a.value(),
				a.value())
		}
	case 6:
		handle := a.uri() + " " + a.text() + " " + a.text()
		if run, err := c.Attach(ctx, handle, &client.AttachOptions{From: uint64(a.number())}); err == nil {
			run.Close()
			run.Result()
		}
	}
}

// TestArbitraryValues checks that every method returns, and that the session survives, whatever the
// arguments are.
func TestArbitraryValues(t *testing.T) {
	seeds := uint64(1500)
	if testing.Short() {
		seeds = 150
	}

	for _, serializer := range []client.Serializer{client.JSON, client.MsgPack, client.CBOR} {
		t.Run(fmt.Sprint("serializer ", serializer), func(t *testing.T) {
			t.Parallel()
			// The node is the subtest's own, because a callee of another subtest could leave while
			// this one reads its run.
			c := dial(t, startNode(t, "{}").URLs()[0],
				&client.Options{Serializer: serializer, Notify: func(client.Notice) {}})
			session := c.Session()

			for seed := range seeds {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				useArbitrarily(ctx, c, arbitrary{rand.New(rand.NewPCG(seed, uint64(serializer)))})

				_, err := c.Call(ctx, "wamp.session.count", nil)
				if ctx.Err() != nil {
					t.Fatalf("seed %d: a method has not returned before its deadline", seed)
				}
				if err != nil {
					t.Fatalf("seed %d: the next valid call failed: %v", seed, err)
				}
				if c.Session() != session {
					t.Fatalf("seed %d: the client has a new session, want the first one to survive", seed)
				}
				cancel()
			}
		})
	}
}

func TestInvalidRequestFailsWhileDisconnected(t *testing.T) {
	l := &line{node: startNode(t, "{}")}
	notify, lost := noticesOf(client.Lost)
	c := l.dial(t, client.Options{Serializer: client.MsgPack, Notify: notify}, engine.Timers{})
	l.setDown(true)
	next(t, lost)

	_, call := c.Call(patient(t), "com.test", &client.CallOptions{Custom: &client.Custom{"trace": 1}})
	_, subscribe := c.Subscribe(patient(t), "\xff", nil, nil)
	_, register := c.Register(patient(t), "com.test", &client.RegisterOptions{Shard: "\xff"}, nil)
	publish := c.Publish(patient(t), "com.test", nil, json.RawMessage("\"\xff\""))

	for name, err := range map[string]error{
		"Call":      call,
		"Subscribe": subscribe,
		"Register":  register,
		"Publish":   publish,
	} {
		if !errors.Is(err, client.ErrInvalidRequest) {
			t.Errorf("an invalid %s without a connection returned %v, want ErrInvalidRequest", name, err)
		}
	}
}

func TestOnlyAWAMPErrorChoosesTheURI(t *testing.T) {
	c := (&line{node: startNode(t, "limits: {message: 4KiB, first_message: 4KiB}")}).dial(t,
		client.Options{ShowErrors: true}, engine.Timers{})
	for i, test := range []struct {
		err  error
		want string
	}{
		{errors.New("no row"), "wamp.error.runtime_error: no row"},
		{fmt.Errorf("loading: %w", client.NewError("com.test.missing", "no row")), "com.test.missing: no row"},
		{client.NewError("", "no row"), `wamp.error.runtime_error: the handler's error has the invalid URI ""`},
		{client.NewError("com.test.long", strings.Repeat("a", 5000)), "com.test.long"},
	} {
		procedure := fmt.Sprint("com.test.n", i)
		must(c.Register(patient(t), procedure, nil, func(context.Context, *client.Invocation) (any, error) {
			return nil, test.err
		}))

		_, err := c.Call(patient(t), procedure, nil)
		if err == nil {
			t.Fatalf("the call of %s succeeded, want the error %s", procedure, test.want)
		}
		if err.Error() != test.want {
			t.Errorf("the call of %s returned %v, want %s", procedure, err, test.want)
		}
	}
}

// A WebSocket client does not know the node's size limit, and the node closes the connection at a
// larger message.
func TestOversizedRequestIsNotRepeated(t *testing.T) {
	url := startNode(t, "limits: {message: 64KiB}").URLs()[0]
	for _, size := range []int{100 << 10, 4 << 20} {
		large := strings.Repeat("a", size)
		notify, lost := noticesOf(client.Lost)
		c := dial(t, url, &client.Options{Notify: notify})

		err := c.Publish(patient(t), "com.test", &client.PublishOptions{Once: true}, large)
		if !errors.Is(err, client.ErrTooLarge) {
			t.Errorf("a publication of %d bytes returned %v, want ErrTooLarge", size, err)
		}

		_, err = c.Call(patient(t), "com.test", &client.CallOptions{Idempotent: true}, large)
		if !hasURI(err, "wamp.error.payload_size_exceeded") {
			t.Errorf("a call of %d bytes returned %v, want payload_size_exceeded", size, err)
		}

		if err := c.Publish(patient(t), "com.test", &client.PublishOptions{Once: true}, "small"); err != nil {
			t.Errorf("a small publication after the oversized requests failed: %v", err)
		}
		if len(lost) > 2 {
			t.Errorf("two requests of %d bytes cost %d connections, want at most one each", size, len(lost))
		}
	}
}

func TestRefusedResultFailsOnlyItsCall(t *testing.T) {
	url := startNode(t,
		"anonymous: guest\nroles: {guest: {rules: [{uri: '', match: prefix, allow: [register, call, subscribe]}], limits: {message: 4KiB}}}").URLs()[0]
	a := dial(t, url, nil)
	b := dial(t, url, nil)

	started := make(chan bool)
	release := make(chan bool)
	must(b.Register(patient(t), "com.test.slow", nil, func(context.Context, *client.Invocation) (any, error) {
		close(started)
		<-release
		return nil, nil
	}))
	must(a.Register(patient(t), "com.test.large", nil, func(context.Context, *client.Invocation) (any, error) {
		return strings.Repeat("a", 5000), nil
	}))

	own := make(chan error)
	go func() {
		_, err := a.Call(patient(t), "com.test.slow", nil)
		own <- err
	}()
	next(t, started)

	for range 8 { // one of these invocations has the id of a's own call
		if _, err := b.Call(patient(t), "com.test.large", nil); !hasURI(err, "wamp.error.payload_size_exceeded") {
			t.Errorf("a call with an oversized result returned %v, want payload_size_exceeded", err)
		}
	}

	close(release)
	if err := next(t, own); err != nil {
		t.Errorf("the callee's own call failed after its results were refused: %v", err)
	}
}
