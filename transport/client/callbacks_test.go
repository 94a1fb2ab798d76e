package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/transport/client"
)

var callbackSeeds = flag.Uint64("callback-seeds", 3, "the number of seeds of TestRequestsFromCallbacksEnd")

const (
	floodQueueBytes     = 32 << 10
	floodMessages       = 12 // messages of floodPayload, which together exceed floodQueueBytes
	requestsPerCallback = 8
)

var floodPayload = strings.Repeat("x", 4<<10)

var callbackKinds = []string{"event", "presence", "progress", "procedure", "notice", "stream", "sync"}

// floodedClient makes random requests from its callbacks, each behind a flood of events.
type floodedClient struct {
	*testing.T
	ctx       context.Context // has no deadline, so only the client can end a request
	c, peer   *client.Client
	room      *client.Room
	plans     map[string]chan plannedRequest // by the kind of callback
	remaining sync.WaitGroup                 // the planned requests, and the published events

	mu       sync.Mutex
	running  map[string]string // the request in progress, by the kind of callback
	failures int               // the requests that have failed behind a full queue
}

type plannedRequest struct {
	name    string
	timeout time.Duration // 0 means none
}

var callbackRequests = map[string]func(context.Context, *floodedClient) error{
	"call": func(ctx context.Context, f *floodedClient) error {
		return errorOf(f.c.Call(ctx, "app.rows", &client.CallOptions{Idempotent: true}))
	},
	"call with progress": func(ctx context.Context, f *floodedClient) error {
		return errorOf(f.c.Call(ctx, "app.rows", &client.CallOptions{Progress: func(client.Values) {}}))
	},
	"publish": func(ctx context.Context, f *floodedClient) error {
		return f.c.Publish(ctx, "app.other", plain, floodPayload)
	},
	"publish without waiting": func(ctx context.Context, f *floodedClient) error {
		return f.c.Publish(ctx, "app.other", &client.PublishOptions{NoWait: true}, floodPayload)
	},
	"publish acknowledged": func(ctx context.Context, f *floodedClient) error {
		return errorOf(f.c.PublishAcknowledged(ctx, "app.other", plain))
	},
	"publish once": func(ctx context.Context, f *floodedClient) error {
		return f.c.Publish(ctx, "app.other", nil)
	},
	"subscribe": func(ctx context.Context, f *floodedClient) error {
		s, err := f.c.Subscribe(ctx, "app.quiet", &client.SubscribeOptions{Keep: true}, func(*client.Event) {})
		if err != nil {
			return err
		}
		return s.Unsubscribe(ctx)
	},
	"register": func(ctx context.Context, f *floodedClient) error {
		r, err := f.c.Register(ctx, "app.p"+engine.NewSecret(), nil, sendRows)
		if err != nil {
			return err
		}
		return r.Drain(ctx)
	},
	"join": func(ctx context.Context, f *floodedClient) error {
		room, err := f.c.Presence(ctx, "app.r"+engine.NewSecret(), nil, nil)
		if err != nil {
			return err
		}
		return room.Leave(ctx)
	},
	"update": func(ctx context.Context, f *floodedClient) error {
		return f.room.Update(ctx, map[string]int{"n": 1})
	},
	"stream": func(ctx context.Context, f *floodedClient) error { return f.readStream(ctx, func() {}) },
}

func sendRows(_ context.Context, call *client.Invocation) (any, error) {
	for range floodMessages {
		call.Progress(floodPayload)
	}
	return nil, nil
}

func (f *floodedClient) readStream(ctx context.Context, onItem func()) error {
	run, err := f.c.Stream(ctx, "app.stream", nil)
	if err != nil {
		return err
	}

	for _, err := range run.Items() {
		if err != nil {
			return err
		}
		onItem()
	}
	return nil
}

// makeRequests makes the requests that are planned for a kind of callback.
func (f *floodedClient) makeRequests(kind string) {
	for request := range f.plans[kind] {
		f.mu.Lock()
		f.running[kind] = request.name
		f.mu.Unlock()

		f.flood()
		ctx, cancel := f.ctx, func() {}
		if request.timeout > 0 {
			ctx, cancel = context.WithTimeout(ctx, request.timeout)
		}
		err := callbackRequests[request.name](ctx, f)
		cancel()

		f.mu.Lock()
		delete(f.running, kind)
		switch {
		case errors.Is(err, client.ErrMayHaveRun):
			f.failures++
		case err != nil && !errors.Is(err, context.DeadlineExceeded) && f.ctx.Err() == nil:
			f.Errorf("%s from a %s callback failed with %v", request.name, kind, err)
		}
		f.mu.Unlock()
		f.remaining.Done()
	}
}

func (f *floodedClient) flood() {
	f.remaining.Add(floodMessages)
	for range floodMessages - 1 {
		f.peer.Publish(f.ctx, "app.flood", plain, floodPayload)
	}
	f.peer.PublishAcknowledged(f.ctx, "app.flood", nil, floodPayload)
}

func (f *floodedClient) plan(random *rand.Rand) {
	names := slices.Sorted(maps.Keys(callbackRequests))
	for _, kind := range callbackKinds {
		f.plans[kind] = make(chan plannedRequest, requestsPerCallback)
		for range requestsPerCallback {
			request := plannedRequest{name: names[random.IntN(len(names))]}
			if random.IntN(4) == 0 {
				request.timeout = time.Duration(random.IntN(2000)) * time.Microsecond
			}
			f.plans[kind] <- request
			f.remaining.Add(1)
		}
		close(f.plans[kind])
	}
}

func (f *floodedClient) must(_ any, err error) {
	f.Helper()
	if err != nil {
		f.Fatalf("setting up the clients: %v", err)
	}
}

// connect installs the callbacks, without making them run their requests yet.
func (f *floodedClient) connect(url string) {
	f.peer = dial(f.T, url, nil)
	f.must(f.peer.Register(f.ctx, "app.rows", nil, sendRows))

	resumable := &client.RegisterOptions{Resumable: &client.ResumableOptions{}}
	f.must(f.peer.Register(f.ctx, "app.stream", resumable, sendRows))

	onNotice := func(n client.Notice) {
		if n.Kind == client.Panicked {
			f.makeRequests("notice")
		}
	}
	impatient := engine.WithTimers(f.ctx, engine.Timers{StuckHandler: 20 * time.Millisecond})
	c, err := client.Dial(impatient, []string{url}, &client.Options{MaxQueuedBytes: floodQueueBytes, Notify: onNotice})
	f.must(c, err)
	f.c = c
	f.Cleanup(func() { c.Close() })

	f.room, err = c.Presence(f.ctx, "app.room", nil, func(members []client.Member, _ client.PresenceChange) {
		if len(members) > 1 {
			f.makeRequests("presence")
		}
	})
	f.must(f.room, err)

	f.must(c.Subscribe(f.ctx, "app.flood", nil, func(*client.Event) { f.remaining.Done() }))
	f.must(c.Subscribe(f.ctx, "app.event", nil, func(*client.Event) { f.makeRequests("event") }))
	f.must(c.Subscribe(f.ctx, "app.notice", nil, func(*client.Event) { panic("this causes a notice") }))
	f.must(c.Register(f.ctx, "app.procedure", nil, func(context.Context, *client.Invocation) (any, error) {
		f.makeRequests("procedure")
		return nil, nil
	}))
}

// trigger makes a kind of callback run, except those of enterResultCallbacks.
func (f *floodedClient) trigger(kind string) {
	switch kind {
	case "event", "notice":
		f.peer.Publish(f.ctx, "app."+kind, plain)
	case "presence":
		f.peer.Presence(f.ctx, "app.room", nil, nil)
	case "procedure":
		f.peer.Call(f.ctx, "app.procedure", nil)
	case "sync":
		load := func(context.Context) (client.Snapshot[int], error) {
			f.makeRequests(kind)
			return client.Snapshot[int]{}, nil
		}
		client.Sync(f.ctx, f.c, "app.state", client.SyncOptions[int]{Load: load})
	}
}

// enterResultCallbacks returns when the callbacks of a stream and of a call wait for start. Their
// calls precede the floods, because they would fail behind a full queue.
func (f *floodedClient) enterResultCallbacks(start <-chan struct{}) {
	entered := make(chan struct{})
	callback := func(kind string) func() {
		return sync.OnceFunc(func() {
			entered <- struct{}{}
			<-start
			f.makeRequests(kind)
		})
	}

	go f.readStream(f.ctx, callback("stream"))
	<-entered

	onRow := callback("progress")
	go f.c.Call(f.ctx, "app.rows", &client.CallOptions{Progress: func(client.Values) { onRow() }})
	<-entered
}

// TestRequestsFromCallbacksEnd checks that every request ends although the queue is full, and that
// no event is lost.
func TestRequestsFromCallbacksEnd(t *testing.T) {
	for seed := range *callbackSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			n := nodetest.Start(t, "--admin", "off", "--gossip", "off", "--listen", "ws://127.0.0.1:0/ws")
			random := rand.New(rand.NewPCG(seed, 0))
			f := &floodedClient{
				T: t, ctx: t.Context(),
				plans: map[string]chan plannedRequest{}, running: map[string]string{},
			}
			f.plan(random)
			f.connect(n.URLs()[0])

			start := make(chan struct{})
			f.enterResultCallbacks(start)
			close(start)
			for _, i := range random.Perm(len(callbackKinds)) {
				go f.trigger(callbackKinds[i])
			}

			ended := make(chan struct{})
			go func() {
				f.remaining.Wait()
				close(ended)
			}()

			select {
			case <-ended:
			case <-time.After(time.Minute):
				f.mu.Lock()
				defer f.mu.Unlock()
				t.Fatalf("events are missing, or these requests hang: %v", f.running)
			}

			if f.failures == 0 {
				t.Error("no request has failed, so the queue was never full")
			}
		})
	}
}
