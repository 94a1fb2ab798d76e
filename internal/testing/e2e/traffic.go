//go:build unix

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// PublishInterval is the publishing interval, which is long enough for a busy machine.
	PublishInterval = 2 * time.Millisecond
	// SomeEvents is the number of new events that proves that events are flowing.
	SomeEvents = 50
)

// TopicOf returns the topic for a node's Publisher.
func TopicOf(p *Node) string { return "com.chat." + p.Name }

// This file has the numbered event streams and node metrics with which the process tests detect
// lost events, duplicates and memory growth.

// Publisher publishes 1, 2, 3, … to its topic until it is stopped.
type Publisher struct {
	t      *testing.T
	Last   atomic.Int64
	cancel context.CancelFunc
	done   chan error
}

// StartPublisher starts a publisher that publishes once per interval.
func StartPublisher(t *testing.T, c *client.Client, topic string, interval time.Duration) *Publisher {
	ctx, cancel := context.WithCancel(t.Context())
	k := &Publisher{t: t, cancel: cancel, done: make(chan error, 1)}
	go func() { k.done <- k.run(ctx, c, topic, interval) }()
	t.Cleanup(func() { k.Stop() })
	return k
}

func (p *Publisher) run(ctx context.Context, c *client.Client, topic string, interval time.Duration) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var failed error
	for n := int64(1); ; n++ {
		// Ignore cancellation, so that a started publication is always sent.
		if _, err := c.Publish(context.WithoutCancel(ctx), topic, client.Args(n), nil); err != nil && failed == nil {
			failed = fmt.Errorf("%s %d: %w", topic, n, err)
		}
		p.Last.Store(n)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return failed
		}
	}
}

// Stop stops the publisher and returns its last number and its first error.
func (p *Publisher) Stop() (last int, err error) {
	p.cancel()
	err = <-p.done
	p.done <- err
	return int(p.Last.Load()), err
}

// Recorder records the numbers that it receives, by topic and in order of arrival.
type Recorder struct {
	T        *testing.T
	mu       sync.Mutex
	Received map[string][]int
	Changed  chan struct{}
}

// Record subscribes c to the topics.
func Record(t *testing.T, c *client.Client, topics ...string) *Recorder {
	t.Helper()
	l := &Recorder{T: t, Received: map[string][]int{}, Changed: make(chan struct{}, 1)}
	ctx, cancel := Context(t)
	defer cancel()
	for _, topic := range topics {
		if _, err := c.Subscribe(ctx, topic, wamp.Exact, l.hear); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func (r *Recorder) hear(e client.Event) {
	r.Add(e.Topic, NumberOf(e.Payload))
}

// Add records a received number.
func (r *Recorder) Add(topic string, n int) {
	r.mu.Lock()
	r.Received[topic] = append(r.Received[topic], n)
	r.mu.Unlock()
	task.Offer(r.Changed, struct{}{})
}

// NumberOf returns the payload's first argument, or -1 if that is not a number.
func NumberOf(p client.Payload) int {
	text, _, _ := strings.Cut(strings.TrimPrefix(p.String(), "["), ",")
	n, err := strconv.Atoi(strings.TrimSuffix(text, "]"))
	if err != nil {
		return -1
	}
	return n
}

func (r *Recorder) numbers(topic string) []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Received[topic][:len(r.Received[topic]):len(r.Received[topic])]
}

// last returns the last number received on topic, or 0.
func (r *Recorder) last(topic string) int {
	if n := r.numbers(topic); len(n) > 0 {
		return n[len(n)-1]
	}
	return 0
}

// Await waits for a number of at least n on topic.
func (r *Recorder) Await(what, topic string, n int) {
	r.T.Helper()
	over := time.After(Patience)
	for r.last(topic) < n {
		select {
		case <-r.Changed:
		case <-over:
			r.T.Fatalf("%s has received %d on %s, want %d", what, r.last(topic), topic, n)
		}
	}
}

// ExpectComplete checks that the numbers first to last arrived on topic, each once and in order. If
// first is 0, the sequence may start at any number.
func (r *Recorder) ExpectComplete(what, topic string, first, last int) {
	r.T.Helper()
	r.Await(what, topic, last)
	numbers := r.numbers(topic)
	if first == 0 {
		first = numbers[0]
	}
	for i, n := range numbers {
		if n != first+i {
			r.T.Errorf("%s: %s: got %d, want %d", what, topic, n, first+i)
			return
		}
	}
}

// ExpectIncreasing checks that the numbers received on topic are strictly increasing.
func (r *Recorder) ExpectIncreasing(what, topic string) {
	r.T.Helper()
	before := 0
	for _, n := range r.numbers(topic) {
		if n <= before {
			r.T.Errorf("%s: %s %d after %d", what, topic, n, before)
			return
		}
		before = n
	}
}

// HangingProcedure is a procedure that never returns a result.
type HangingProcedure struct {
	Procedure string
	called    chan struct{}
}

// Hang registers a HangingProcedure.
func Hang(t *testing.T, c *client.Client, procedure string) HangingProcedure {
	t.Helper()
	h := HangingProcedure{procedure, make(chan struct{}, 100)}
	ctx, cancel := Context(t)
	defer cancel()
	if _, err := c.Register(ctx, procedure, nil,
		func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
			h.called <- struct{}{}
			<-ctx.Done()
			return client.Payload{}, ctx.Err()
		}); err != nil {
		t.Fatal(err)
	}
	return h
}

// Call starts a call and returns once the callee has been invoked.
func (h HangingProcedure) Call(t *testing.T, c *client.Client) *client.PendingCall {
	t.Helper()
	ctx, cancel := Context(t)
	defer cancel()
	p, err := c.StartCall(ctx, h.Procedure, client.Payload{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-h.called:
	case <-ctx.Done():
		t.Fatalf("the callee of %s was not invoked", h.Procedure)
	}
	return p
}

const (
	// callFailsIn is the deadline for calls to an unreachable node to fail.
	callFailsIn = 1500 * time.Millisecond
	// LoadAllowance is the additional allowance for a busy machine.
	LoadAllowance = time.Second
)

// ExpectCanceled checks that the calls fail with wamp.error.canceled within
// callFailsIn+LoadAllowance of since.
func ExpectCanceled(t *testing.T, since time.Time, calls ...*client.PendingCall) {
	t.Helper()
	ctx, cancel := context.WithDeadline(t.Context(), since.Add(callFailsIn+LoadAllowance))
	defer cancel()
	for _, p := range calls {
		if _, err := p.Next(ctx); !client.HasURI(err, wamp.ErrCanceled) {
			t.Errorf("%v after the callee's node was lost, the call ended with: %v", time.Since(since), err)
		}
	}
}

// ResultsByCallee calls the procedure n times and returns the number of results by callee. Every
// call must succeed.
func ResultsByCallee(t *testing.T, c *client.Client, procedure string, n int) map[string]int {
	t.Helper()
	seen := map[string]int{}
	for range n {
		got, err := Call(t, c, procedure)
		if err != nil {
			t.Errorf("calling %s failed: %v", procedure, err)
		}
		seen[strings.Trim(got, `["]`)]++
	}
	return seen
}
