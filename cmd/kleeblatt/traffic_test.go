//go:build unix

package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// This file has the numbered event streams and node metrics with which the process tests detect
// lost events, duplicates and memory growth.

// talker publishes 1, 2, 3, … to its topic until it is stopped.
type talker struct {
	t      *testing.T
	last   atomic.Int64
	cancel context.CancelFunc
	done   chan error
}

// talk starts a talker that publishes once per interval.
func talk(t *testing.T, c *client.Client, topic string, interval time.Duration) *talker {
	ctx, cancel := context.WithCancel(t.Context())
	k := &talker{t: t, cancel: cancel, done: make(chan error, 1)}
	go func() { k.done <- k.run(ctx, c, topic, interval) }()
	t.Cleanup(func() { k.stop() })
	return k
}

func (k *talker) run(ctx context.Context, c *client.Client, topic string, interval time.Duration) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var failed error
	for n := int64(1); ; n++ {
		// Ignore cancellation, so that a started publication is always sent.
		if _, err := c.Publish(context.WithoutCancel(ctx), topic, client.Args(n), nil); err != nil && failed == nil {
			failed = fmt.Errorf("%s %d: %w", topic, n, err)
		}
		k.last.Store(n)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return failed
		}
	}
}

// stop stops the talker and returns its last number and its first error.
func (k *talker) stop() (last int, err error) {
	k.cancel()
	err = <-k.done
	k.done <- err
	return int(k.last.Load()), err
}

// listener records the numbers that it receives, by topic and in order of arrival.
type listener struct {
	t     *testing.T
	mu    sync.Mutex
	heard map[string][]int
	news  chan struct{}
}

// listen subscribes c to the topics.
func listen(t *testing.T, c *client.Client, topics ...string) *listener {
	t.Helper()
	l := &listener{t: t, heard: map[string][]int{}, news: make(chan struct{}, 1)}
	ctx, cancel := contextOf(t)
	defer cancel()
	for _, topic := range topics {
		if _, err := c.Subscribe(ctx, topic, wamp.Exact, l.hear); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func (l *listener) hear(e client.Event) {
	l.note(e.Topic, numberOf(e.Payload))
}

func (l *listener) note(topic string, n int) {
	l.mu.Lock()
	l.heard[topic] = append(l.heard[topic], n)
	l.mu.Unlock()
	task.Offer(l.news, struct{}{})
}

// numberOf returns the payload's first argument, or -1 if that is not a number.
func numberOf(p client.Payload) int {
	text, _, _ := strings.Cut(strings.TrimPrefix(p.String(), "["), ",")
	n, err := strconv.Atoi(strings.TrimSuffix(text, "]"))
	if err != nil {
		return -1
	}
	return n
}

func (l *listener) numbers(topic string) []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heard[topic][:len(l.heard[topic]):len(l.heard[topic])]
}

// last returns the last number received on topic, or 0.
func (l *listener) last(topic string) int {
	if n := l.numbers(topic); len(n) > 0 {
		return n[len(n)-1]
	}
	return 0
}

// await waits for a number of at least n on topic.
func (l *listener) await(what, topic string, n int) {
	l.t.Helper()
	over := time.After(patience)
	for l.last(topic) < n {
		select {
		case <-l.news:
		case <-over:
			l.t.Fatalf("%s has received %d on %s, want %d", what, l.last(topic), topic, n)
		}
	}
}

// complete checks that the numbers first to last arrived on topic, each once and in order. If first
// is 0, the sequence may start at any number.
func (l *listener) complete(what, topic string, first, last int) {
	l.t.Helper()
	l.await(what, topic, last)
	numbers := l.numbers(topic)
	if first == 0 {
		first = numbers[0]
	}
	for i, n := range numbers {
		if n != first+i {
			l.t.Errorf("%s: %s: got %d, want %d", what, topic, n, first+i)
			return
		}
	}
}

// growing checks that the numbers received on topic are strictly increasing.
func (l *listener) growing(what, topic string) {
	l.t.Helper()
	before := 0
	for _, n := range l.numbers(topic) {
		if n <= before {
			l.t.Errorf("%s: %s %d after %d", what, topic, n, before)
			return
		}
		before = n
	}
}

// hanging is a procedure that never returns a result.
type hanging struct {
	procedure string
	called    chan struct{}
}

func hang(t *testing.T, c *client.Client, procedure string) hanging {
	t.Helper()
	h := hanging{procedure, make(chan struct{}, 100)}
	ctx, cancel := contextOf(t)
	defer cancel()
	if _, err := c.Register(ctx, procedure, nil, func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
		h.called <- struct{}{}
		<-ctx.Done()
		return client.Payload{}, ctx.Err()
	}); err != nil {
		t.Fatal(err)
	}
	return h
}

// call starts a call and returns once the callee has been invoked.
func (h hanging) call(t *testing.T, c *client.Client) *client.PendingCall {
	t.Helper()
	ctx, cancel := contextOf(t)
	defer cancel()
	p, err := c.StartCall(ctx, h.procedure, client.Payload{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-h.called:
	case <-ctx.Done():
		t.Fatalf("the callee of %s was not invoked", h.procedure)
	}
	return p
}

const (
	// callFailsIn is the deadline for calls to an unreachable node to fail.
	callFailsIn = 1500 * time.Millisecond
	// busyFor is the additional allowance for a busy machine.
	busyFor = time.Second
)

// canceled checks that the calls fail with wamp.error.canceled within callFailsIn+busyFor of since.
func canceled(t *testing.T, since time.Time, calls ...*client.PendingCall) {
	t.Helper()
	ctx, cancel := context.WithDeadline(t.Context(), since.Add(callFailsIn+busyFor))
	defer cancel()
	for _, p := range calls {
		if _, err := p.Next(ctx); !client.HasURI(err, wamp.ErrCanceled) {
			t.Errorf("%v after the callee's node was lost, the call ended with: %v", time.Since(since), err)
		}
	}
}

// answers calls the procedure n times and returns the number of results by callee. Every call must
// succeed.
func answers(t *testing.T, c *client.Client, procedure string, n int) map[string]int {
	t.Helper()
	seen := map[string]int{}
	for range n {
		got, err := call(t, c, procedure)
		if err != nil {
			t.Errorf("%s: %v", procedure, err)
		}
		seen[strings.Trim(got, `["]`)]++
	}
	return seen
}

// metric returns a value from /metrics, or 0 if the series is missing. label is "" for a metric
// without labels.
func (p *proc) metric(name, label string) float64 {
	p.t.Helper()
	status, body, err := p.get("/metrics")
	if err != nil || status != http.StatusOK {
		p.t.Fatalf("%s: /metrics: %d, %v", p.name, status, err)
	}
	for head, value := range scrape.Samples(string(body)) {
		if head == name || label != "" && strings.HasPrefix(head, name+"{") && strings.Contains(head, `="`+label+`"`) {
			v, err := strconv.ParseFloat(value, 64)
			if err != nil {
				p.t.Fatal(err)
			}
			return v
		}
	}
	return 0
}

// state returns p's view of another node, or "" if p does not respond or does not know the node.
func (p *proc) state(other *proc) string {
	s, err := p.cluster()
	if err != nil {
		return ""
	}
	for _, m := range s.Members {
		if m.Name == other.name {
			return m.State
		}
	}
	return ""
}

// memory returns a field of /proc/PID/status in bytes: VmRSS for the current resident memory, or
// VmHWM for the peak since forgetPeak.
func (p *proc) memory(field string) int {
	p.t.Helper()
	if runtime.GOOS != "linux" {
		p.t.Skip("resident memory is read from /proc")
	}
	n, err := procfs.Memory(p.PID(), field)
	if err != nil {
		p.t.Fatal(err)
	}
	return int(n)
}

// forgetPeak resets the peak resident memory, and returns the current value.
func (p *proc) forgetPeak() int {
	p.t.Helper()
	const resetPeak = "5" // proc_pid_clear_refs(5)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID()), []byte(resetPeak), 0); err != nil {
		p.t.Skip("the peak of resident memory cannot be reset: ", err)
	}
	return p.memory("VmRSS")
}

// others returns all nodes except p.
func (c *cluster) others(p *proc) (out []*proc) {
	for _, o := range c.nodes {
		if o != p {
			out = append(out, o)
		}
	}
	return out
}
