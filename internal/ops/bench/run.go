package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench/histogram"
	"kleeblatt/internal/wamp/codec"
)

const (
	// openTimeout bounds the opening of one session.
	openTimeout = 30 * time.Second
	// probeTimeout is how long to wait for probe messages to reach all receivers before the test
	// starts.
	probeTimeout = 30 * time.Second
	// probeInterval is the time between two probe messages of a sender.
	probeInterval = 20 * time.Millisecond
	// drainIdleTimeout is how long the test waits for missing messages after the last one has
	// arrived. It exceeds the time that a link between nodes takes to reconnect.
	drainIdleTimeout  = 3 * time.Second
	drainPollInterval = 5 * time.Millisecond
	// inFlightAbandonTimeout is how long a sender that has the maximum number of messages in flight
	// waits before it gives up on the oldest one.
	inFlightAbandonTimeout = 2 * time.Second
	abandonCheckInterval   = 250 * time.Millisecond
	// flushThresholdBytes is how much a writer buffers before it flushes.
	flushThresholdBytes = 64 << 10
	// idleReadBufferBytes is the read buffer size of an idle session. Busy sessions have larger
	// buffers.
	idleReadBufferBytes = 512
)

// run holds the state and the counters of one load test.
type run struct {
	cfg            Config
	sessionOpener  *client.BareSessionOpener // opens the sessions of publishers and callers
	receiverOpener *client.BareSessionOpener // opens the sessions of subscribers and callees
	uriRunID       string                    // a random name that makes the run's URIs unique
	startedAt      time.Time
	ctx            context.Context // ends when the senders must stop
	stopSenders    context.CancelCauseFunc
	phase          atomic.Pointer[string]

	// the start and end of the measured period, in ns since startedAt; 0 until each is reached
	measureFrom, measureTo atomic.Int64

	openedSessionCount atomic.Uint64
	sentCount          atomic.Uint64
	receivedCount      atomic.Uint64
	duplicateCount     atomic.Uint64
	outOfOrderCount    atomic.Uint64
	failedCount        atomic.Uint64
	acknowledgedCount  atomic.Uint64
	runningSenderCount atomic.Int64

	// the number of received messages that were scheduled within the measured period
	receivedInMeasuredPeriod atomic.Uint64
	sentInMeasuredPeriod     atomic.Uint64
	lastArrivalNanos         atomic.Int64

	latency, ackLatency, sendDelay latencyRecorder

	mu               sync.Mutex
	firstError       error  // the first error that recordFirstError has recorded
	lostSessionCount uint64 // the number of sessions that ended unexpectedly
	// totalExpectedEvents is the number of events that subscribers should have received, and
	// missingAcknowledgements is the number of publications that got no response. Both are set at
	// the end of a PubSub test.
	totalExpectedEvents, missingAcknowledgements uint64

	openSessions []interface{ Close() }
	isClosing    atomic.Bool
	goroutines   sync.WaitGroup
	loadMonitor  generatorLoadMonitor

	// routerUsage is the resource usage of the router processes during the measured period.
	// routerResidentBytes is their resident memory in bytes at the end of that period.
	routerUsage         processUsage
	routerResidentBytes int64
	routerUsageErr      error
}

// latencyRecorder is a histogram that is safe for concurrent use.
type latencyRecorder struct {
	mu        sync.Mutex
	histogram histogram.Histogram
}

func (r *latencyRecorder) add(values ...int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range values {
		r.histogram.Record(v)
	}
}

func (r *latencyRecorder) copyHistogram() *histogram.Histogram {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.histogram
	return &h
}

// Run runs one flow until it finishes or ctx ends, and reports the measurements so far. It returns
// an error if nothing could be measured.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}

	r, err := newRun(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer r.stopSenders(nil)

	done := r.startProgressReports()
	defer done()
	defer r.closeAllSessions()

	flow := map[string]func(context.Context) error{
		PubSub:  r.runPubSubFlow,
		RPC:     r.runRPCFlow,
		Connect: r.runConnectFlow,
		Idle:    r.runIdleFlow,
	}[cfg.Flow]
	if err := flow(ctx); err != nil {
		return nil, err
	}
	return r.buildReport(), nil
}

func newRun(ctx context.Context, cfg Config) (*run, error) {
	r := &run{cfg: cfg, uriRunID: randomRunName(), startedAt: time.Now()}
	var err error
	if _, err = readProcessUsage(cfg.PIDs); err != nil {
		return nil, err
	}

	if cfg.Dial == nil {
		r.sessionOpener, err = client.NewBareSessionOpener(cfg.Client)
		if err != nil {
			return nil, err
		}

		if len(cfg.ReceiverURLs) > 0 {
			cfg.Client.URLs = cfg.ReceiverURLs
		}
		cfg.Client.Serializer = cmp.Or(cfg.ReceiverSerializer, cfg.Client.Serializer)
		r.receiverOpener = r.sessionOpener
		if len(cfg.ReceiverURLs) > 0 || cfg.ReceiverSerializer != 0 {
			r.receiverOpener, err = client.NewBareSessionOpener(cfg.Client)
			if err != nil {
				return nil, err
			}
		}
	}

	r.setPhase("opening")
	r.ctx, r.stopSenders = context.WithCancelCause(ctx)
	return r, nil
}

func (r *run) setPhase(phase string) { r.phase.Store(&phase) }

// elapsedNanos returns the nanoseconds since the run began.
func (r *run) elapsedNanos() int64 { return int64(time.Since(r.startedAt)) }

// isInMeasuredPeriod reports whether the given time, in nanoseconds since the run began, is within
// the measured period.
func (r *run) isInMeasuredPeriod(at int64) bool {
	from := r.measureFrom.Load()
	to := r.measureTo.Load()
	return from > 0 && at >= from && (to == 0 || at < to)
}

// recordFirstError records an error for the report, unless there is one already.
func (r *run) recordFirstError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.firstError == nil {
		r.firstError = err
	}
}

// onSessionLost records a session that ended unexpectedly. It stops the run, because the load would
// no longer be the configured one.
func (r *run) onSessionLost(b interface{ URL() string }, err error) {
	if r.isClosing.Load() {
		return
	}

	r.recordFirstError(fmt.Errorf("a session at %s was lost: %w", b.URL(), err))
	r.mu.Lock()
	r.lostSessionCount++
	r.mu.Unlock()
	r.stopSenders(err)
}

// openBareSession opens a session to URL i of the opener, and records it so that closeAllSessions
// closes it.
func (r *run) openBareSession(
	ctx context.Context,
	o *client.BareSessionOpener,
	i int,
	opt client.BareOptions,
) (*client.BareSession, error) {
	ctx, cancel := withOpenTimeout(ctx)
	defer cancel()
	b, err := o.Open(ctx, i, opt)
	if err != nil {
		return nil, err
	}
	return trackSession(r, b), nil
}

// withOpenTimeout returns the context for opening one session.
func withOpenTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, openTimeout, fmt.Errorf("a session could not join within %v", openTimeout))
}

// trackSession counts an open session and registers it for closeAllSessions.
func trackSession[S interface{ Close() }](r *run, s S) S {
	r.openedSessionCount.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.openSessions = append(r.openSessions, s)
	return s
}

// closeAllSessions ends all sessions and their goroutines.
func (r *run) closeAllSessions() {
	r.stopSenders(nil)
	r.isClosing.Store(true)

	r.mu.Lock()
	open := r.openSessions
	r.mu.Unlock()
	for _, b := range open {
		b.Close()
	}
	r.goroutines.Wait()
}

// forEachConcurrently calls f for 0 … n-1, with at most Config.Concurrency calls at a time, and
// returns the first error.
func (r *run) forEachConcurrently(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(n, r.cfg.Concurrency) {
		wg.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := f(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// messageSource is the receiving side of a session.
type messageSource interface {
	URL() string
	Receive(m *codec.Message) error
	More() bool
}

// startReceiveLoop passes each message to handle, on a new goroutine, until the session ends. It
// calls onIdle whenever no further message is buffered.
func (r *run) startReceiveLoop(b messageSource, handle func(m *codec.Message), onIdle func()) {
	r.goroutines.Go(func() {
		var m codec.Message
		for {
			if err := b.Receive(&m); err != nil {
				onIdle()
				r.onSessionLost(b, err)
				return
			}
			handle(&m)
			if !b.More() {
				onIdle()
			}
		}
	})
}

// warmUpAndMeasure waits for the warm-up and the measured period, and then stops the senders. It
// then waits until allArrived returns true, or until no message has arrived for drainIdleTimeout.
func (r *run) warmUpAndMeasure(allArrived func() bool) {
	r.setPhase("warming up")
	if r.sleepUnlessStopped(r.cfg.Warmup) {
		r.setPhase("measuring")
		r.beginMeasuring()
		r.measureFrom.Store(max(r.elapsedNanos(), 1))
		r.sleepUnlessStopped(r.cfg.Duration)
		r.measureTo.Store(r.elapsedNanos())
		r.endMeasuring()
	}

	r.stopSenders(nil)
	// A sender that has not stopped yet may still count another message.
	r.awaitInFlightMessages(func() bool { return r.runningSenderCount.Load() == 0 && allArrived() })
}

func (r *run) awaitInFlightMessages(allArrived func() bool) {
	r.setPhase("draining")
	r.lastArrivalNanos.Store(max(r.elapsedNanos(), r.lastArrivalNanos.Load()))
	for !allArrived() && r.elapsedNanos()-r.lastArrivalNanos.Load() < int64(drainIdleTimeout) {
		time.Sleep(drainPollInterval)
	}
}

// sleepUnlessStopped waits for d and reports whether the run is still active.
func (r *run) sleepUnlessStopped(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return r.ctx.Err() == nil
	case <-r.ctx.Done():
		return false
	}
}

// startProgressReports calls Config.Progress periodically until the returned function is called.
func (r *run) startProgressReports() func() {
	if r.cfg.Progress == nil {
		return func() {}
	}
	if r.cfg.ProgressInterval == 0 {
		r.cfg.ProgressInterval = time.Second
	}

	stopSignal := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		t := time.NewTicker(r.cfg.ProgressInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				r.cfg.Progress(r.currentProgress())
			case <-stopSignal:
				return
			}
		}
	})

	return func() {
		close(stopSignal)
		wg.Wait()
	}
}

func (r *run) currentProgress() Progress {
	h := r.latency.copyHistogram()
	return Progress{
		Phase:    *r.phase.Load(),
		Elapsed:  time.Since(r.startedAt),
		Sessions: r.openedSessionCount.Load(),
		Sent:     r.sentCount.Load(),
		Received: r.receivedCount.Load(),
		P50:      time.Duration(h.Quantile(0.5)),
		P99:      time.Duration(h.Quantile(0.99)),
	}
}
