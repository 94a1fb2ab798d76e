package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

func privateProcedureOf(run *client.Run) string {
	parts := strings.Fields(run.Handle())
	return "kleeblatt.run." + parts[0] + "." + parts[1]
}

func registerResumable(
	t *testing.T,
	c *client.Client,
	o client.ResumableOptions,
	handler client.Handler,
) *client.Registration {
	t.Helper()
	return must(c.Register(patient(t), "com.test.stream", &client.RegisterOptions{Resumable: &o}, handler))
}

// count is a handler that yields the numbers below its first argument, each with as many bytes of
// padding as the second one.
func count(_ context.Context, call *client.Invocation) (any, error) {
	var n, padding int
	if err := call.Decode(&n, &padding); err != nil {
		return nil, err
	}

	for i := range n {
		if err := call.Progress(i, strings.Repeat("a", padding)); err != nil {
			return nil, err
		}
	}
	return "done", nil
}

// readNumbers returns the first argument of each item, and the error that ends the run.
func readNumbers(run *client.Run) (numbers []int, err error) {
	for item, err := range run.Items() {
		var n int
		if err == nil {
			err = item.Decode(&n)
		}
		if err != nil {
			return numbers, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// TestStreamSurvivesLostConnections cuts the caller's and the callee's line at random items, with
// all pairs of serializers.
func TestStreamSurvivesLostConnections(t *testing.T) {
	const streams, items = 4, 150
	for seed := range uint64(9) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			n := startNode(t, "{}")
			lines := []*line{{node: n}, {node: n}}
			callee := lines[0].dial(t, client.Options{Serializer: client.Serializer(seed % 3)}, engine.Timers{})
			caller := lines[1].dial(t, client.Options{Serializer: client.Serializer(seed / 3)}, engine.Timers{})

			var starts atomic.Int32
			registerResumable(t, callee, client.ResumableOptions{Buffer: 8 << 10},
				func(ctx context.Context, call *client.Invocation) (any, error) {
					starts.Add(1)
					return count(ctx, call)
				})

			var runs []*client.Run
			for range streams {
				runs = append(runs, must(caller.Stream(patient(t), "com.test.stream", nil, items, 3000)))
			}

			var readers sync.WaitGroup
			for i, run := range runs {
				readers.Go(func() {
					random := rand.New(rand.NewPCG(seed, uint64(i)))
					want := 0
					for item, err := range run.Items() {
						if err != nil {
							t.Errorf("read item %d: %v", want, err)
							return
						}

						var got int
						if err := item.Decode(&got); err != nil {
							t.Errorf("decode item %d: %v", want, err)
							return
						}
						if got != want {
							t.Errorf("the stream delivered item %d, want %d", got, want)
							return
						}

						want++
						if random.IntN(50) == 0 {
							lines[random.IntN(2)].cut()
						}
					}

					if want != items {
						t.Errorf("the stream ended after %d items, want %d", want, items)
					}
					if result, err := run.Result(); result.String() != `["done"]` {
						t.Errorf("the stream ended with %v, %v, want the result done", result, err)
					}
				})
			}
			readers.Wait()

			if starts.Load() != streams {
				t.Errorf("the handler started %d times for %d streams, want once for each", starts.Load(), streams)
			}
		})
	}
}

func TestHandlerStartsAlthoughTheContextEndsAtOnce(t *testing.T) {
	const streams = 20
	url := startNode(t, "{}").URLs()[0]
	started := make(chan bool, streams)
	registerResumable(t, dial(t, url, nil), client.ResumableOptions{},
		func(context.Context, *client.Invocation) (any, error) {
			started <- true
			return nil, nil
		})

	caller := dial(t, url, nil)
	for range streams {
		ctx, cancel := context.WithCancel(patient(t))
		must(caller.Stream(ctx, "com.test.stream", nil))
		cancel()
	}

	for range streams {
		next(t, started)
	}
}

func TestLeavingTheLoopDoesNotCancel(t *testing.T) {
	url := startNode(t, tokenConfig).URLs()[0]
	as := func(user string) *client.Client { return dial(t, url, &client.Options{Login: loginAs(user)}) }
	ended := make(chan error, 1)
	registerResumable(t, as("service"), client.ResumableOptions{},
		func(ctx context.Context, call *client.Invocation) (any, error) {
			count(ctx, call)
			<-ctx.Done()
			ended <- call.Progress("too late")
			return nil, nil
		})

	run := must(as("ann").Stream(patient(t), "com.test.stream", nil, 3, 0))
	for range run.Items() {
		break
	}
	if _, err := run.Result(); !errors.Is(err, context.Canceled) {
		t.Errorf("Result after leaving the loop returned %v, want context.Canceled", err)
	}

	if _, err := must(as("eve").Attach(patient(t), run.Handle(), nil)).Result(); !errors.Is(err, client.ErrRunLost) {
		t.Errorf("attaching as another user returned %v, want ErrRunLost", err)
	}

	var got []string
	attached := must(as("ann").Attach(patient(t), run.Handle(), &client.AttachOptions{From: run.Position()}))
	for item, err := range attached.Items() {
		got = append(got, fmt.Sprint(item, err))
		if len(got) == 2 {
			must(0, run.Cancel(patient(t)))
		}
	}

	want := []string{`[1,""] <nil>`, `[2,""] <nil>`, "[] wamp.error.canceled: the run was canceled"}
	if !slices.Equal(got, want) {
		t.Errorf("the attached run delivered %q, want %q", got, want)
	}
	if err := next(t, ended); !hasURI(err, "wamp.error.canceled") {
		t.Errorf("Progress after the cancel returned %v, want wamp.error.canceled", err)
	}
}

// On RawSocket the callee knows the node's limit, and on a WebSocket the node closes the
// connection.
func TestOversizedItemOrResultFailsTheRun(t *testing.T) {
	large := strings.Repeat("a", 100<<10)
	for _, transport := range []string{"rawsocket", "websocket"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, "limits: {message: 64KiB}")
			callee := (&line{node: n}).dial(t, client.Options{}, engine.Timers{})
			if transport == "websocket" {
				callee = dial(t, n.URLs()[0], nil)
			}

			registerResumable(t, callee, client.ResumableOptions{},
				func(_ context.Context, call *client.Invocation) (any, error) {
					call.Progress(0)
					if call.Len() > 0 {
						call.Progress(large)
						call.Progress(2)
						return nil, nil
					}
					return large, nil
				})

			for _, args := range [][]any{{"large item"}, {}} {
				run := must(dial(t, n.URLs()[0], nil).Stream(patient(t), "com.test.stream", nil, args...))
				got, err := readNumbers(run)
				if !slices.Equal(got, []int{0}) {
					t.Errorf("the run with the arguments %v delivered %v, want only the first item", args, got)
				}
				if !hasURI(err, "wamp.error.payload_size_exceeded") {
					t.Errorf("the run with the arguments %v ended with %v, want payload_size_exceeded", args, err)
				}
			}
		})
	}
}

func TestEndedRunsOfTheLargestCallerAreForgottenFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("moves 70 MiB")
	}

	url := startNode(t, tokenConfig).URLs()[0]
	as := func(user string) *client.Client {
		return dial(t, url, &client.Options{Login: loginAs(user), Serializer: client.MsgPack})
	}
	registerResumable(t, as("service"), client.ResumableOptions{Buffer: 8 << 20}, count)
	finish := func(c *client.Client, padding int) string {
		run := must(c.Stream(patient(t), "com.test.stream", nil, 1, padding))
		must(run.Result())
		return run.Handle()
	}

	ann := as("ann")
	bob := as("bob")
	oldest := finish(ann, 10)
	var handles []string
	for range 10 {
		handles = append(handles, finish(bob, 7<<20))
	}

	attach := func(c *client.Client, handle string) error {
		return errorOf(must(c.Attach(patient(t), handle, &client.AttachOptions{From: 1})).Result())
	}
	if err := attach(ann, oldest); err != nil {
		t.Errorf("attaching to ann's small run returned %v, want it kept", err)
	}
	if err := attach(bob, handles[1]); err != nil {
		t.Errorf("attaching to bob's second run returned %v, want it kept", err)
	}
	if err := attach(bob, handles[0]); !errors.Is(err, client.ErrRunLost) {
		t.Errorf("attaching to bob's oldest run returned %v, want ErrRunLost", err)
	}
}

func TestUnreadResultsRefuseOnlyTheirCaller(t *testing.T) {
	if testing.Short() {
		t.Skip("holds 70 MiB")
	}

	url := startNode(t, tokenConfig).URLs()[0]
	as := func(user string) *client.Client {
		ctx := engine.WithTimers(patient(t), engine.Timers{GiveUpAfter: 1})
		c := must(client.Dial(ctx, []string{url}, &client.Options{Login: loginAs(user), Serializer: client.MsgPack}))
		t.Cleanup(func() { c.Close() })
		return c
	}

	large := strings.Repeat("a", 14<<20)
	registerResumable(t, as("service"), client.ResumableOptions{PerCaller: 1},
		func(_ context.Context, call *client.Invocation) (any, error) {
			if call.CallerAuthID == "ann" {
				return nil, nil
			}
			call.Progress(large[:300<<10]) // more than a reader's window, so that the end is not sent
			call.Progress(0)
			return large, nil
		})

	ann := as("ann")
	bob := as("bob")
	answer := must(ann.Stream(patient(t), "com.test.stream", nil))
	must(answer.Result())

	var err error
	// PerCaller makes the runs end one after the other, and its refusal is retried here.
	for ctx := patient(t); err == nil || strings.Contains(err.Error(), "unfinished"); {
		_, err = bob.Stream(ctx, "com.test.stream", nil)
	}
	if !hasURI(err, "wamp.error.unavailable") {
		t.Errorf("a stream of the caller with unread results returned %v, want unavailable", err)
	}

	must(must(ann.Attach(patient(t), answer.Handle(), nil)).Result())
	must(must(ann.Stream(patient(t), "com.test.stream", nil)).Result())
}

func TestStreamsAreNotLimitedLikeCalls(t *testing.T) {
	const streams = 1100 // more than the 1,024 calls that a client handles concurrently
	url := startNode(t, "realms: {realm1: {disclose: never}}").URLs()[0]
	var started sync.WaitGroup
	started.Add(streams)
	release := make(chan bool)
	registerResumable(t, dial(t, url, nil), client.ResumableOptions{},
		func(ctx context.Context, _ *client.Invocation) (any, error) {
			started.Done()
			select {
			case <-release:
			case <-ctx.Done():
			}
			return nil, nil
		})

	caller := dial(t, url, nil)
	ctx := patient(t)
	var runs []*client.Run
	for range streams {
		runs = append(runs, must(caller.Stream(ctx, "com.test.stream", nil)))
	}

	go func() {
		started.Wait()
		close(release)
	}()
	for _, run := range runs {
		must(run.Result())
	}
}

func TestDrainWaitsForHandlers(t *testing.T) {
	for name, resumable := range map[string]*client.ResumableOptions{"ordinary": nil, "resumable": {}} {
		c := (&line{node: startNode(t, "{}")}).dial(t, client.Options{},
			engine.Timers{DrainQuietTime: time.Millisecond})
		started := make(chan bool)
		release := make(chan bool)
		outcome := make(chan error, 1)
		r := must(c.Register(patient(t), "com.test.job", &client.RegisterOptions{Resumable: resumable},
			func(context.Context, *client.Invocation) (any, error) {
				close(started)
				<-release
				return nil, nil
			}))

		go func() {
			if resumable == nil {
				outcome <- errorOf(c.Call(patient(t), "com.test.job", nil))
			} else {
				outcome <- errorOf(must(c.Stream(patient(t), "com.test.job", nil)).Result())
			}
		}()
		next(t, started)

		brief, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if err := r.Drain(brief); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: Drain with a running handler returned %v, want it to wait until its deadline", name, err)
		}
		cancel()
		if _, err := c.Call(patient(t), "com.test.job", nil); !hasURI(err, "wamp.error.no_such_procedure") {
			t.Errorf("%s: a call after Drain returned %v, want no_such_procedure", name, err)
		}

		close(release)
		if err := r.Drain(patient(t)); err != nil {
			t.Errorf("%s: Drain failed after the handler was released: %v", name, err)
		}
		if err := next(t, outcome); err != nil {
			t.Errorf("%s: the call that was running during Drain failed: %v", name, err)
		}
	}
}

func TestRequestsWaitForABackgroundConnection(t *testing.T) {
	l := &line{node: startNode(t, "{}"), isDown: true}
	c := l.dial(t, client.Options{Background: true}, engine.Timers{})
	outcomes := []chan error{
		startWaiting(t, func(ctx context.Context) error { return errorOf(c.Subscribe(ctx, "com.test.a", nil, nil)) }),
		startWaiting(t, func(ctx context.Context) error {
			return errorOf(c.Subscribe(ctx, "com.test.b", &client.SubscribeOptions{Keep: true}, nil))
		}),
		startWaiting(t, func(ctx context.Context) error { return errorOf(c.Register(ctx, "com.test.c", nil, nil)) }),
		startWaiting(t, func(ctx context.Context) error { return errorOf(c.Presence(ctx, "com.test.d", nil, nil)) }),
		startWaiting(t, func(ctx context.Context) error {
			return c.Publish(ctx, "com.test.e", &client.PublishOptions{Once: true})
		}),
		startWaiting(t, func(ctx context.Context) error { return errorOf(c.Call(ctx, "wamp.session.count", nil)) }),
	}

	l.setDown(false)
	for i, outcome := range outcomes {
		if err := next(t, outcome); err != nil {
			t.Errorf("request %d failed although it should wait for the connection: %v", i, err)
		}
	}
}
