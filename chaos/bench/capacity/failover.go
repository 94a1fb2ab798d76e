package capacity

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	failoverNodes    = 4
	failoverSessions = 100_000
	// eventsPerSecond is the total number of events that are published per second, across all
	// topics. Each topic has sessionsPerRoom subscribers.
	eventsPerSecond = 100
	// concurrentDialers is the number of sessions that connect concurrently before the failure.
	concurrentDialers = 64
	failoverTimeout   = 15 * time.Minute
	// faultFreeDuration is how long the load runs without faults, both before the node is killed
	// and after the last session has resumed.
	faultFreeDuration = 10 * time.Second
	// postKillWaitTimeout limits each wait after the kill: for the node to exit, for its sessions
	// to resume, and for the last events to arrive.
	postKillWaitTimeout = 2 * time.Minute
	// sessionSilenceTimeout is the clients' SilenceTimeout option. The value is high so that the
	// clients send almost no pings. The keep-alives of their shared QUIC connection detect a failed
	// node instead.
	sessionSilenceTimeout = 5 * time.Minute

	failoverConfigYAML = "limits: {connections_per_address: 0}\n"
)

// subscriber is one session with a kept subscription.
type subscriber struct {
	lastEventNumber atomic.Int64 // the sequence number of the last event that this subscriber received
	resumedAt       atomic.Int64 // when the session resumed on another node, in Unix nanoseconds; 0 until then
}

// failoverRun holds the state of one run of the Failover benchmark.
type failoverRun struct {
	*Config
	nodes             nodeProcesses
	conns             []*sharedConn
	subscribers       []subscriber
	publishedPerTopic []int64 // the number of events published so far, indexed by topic

	replayedEvents, outOfOrderEvents, gapNotices atomic.Int64
}

// BenchmarkFailover kills one of four nodes, and measures how long that node's sessions take to
// resume on the others. It fails if a session misses an event or receives one twice.
func BenchmarkFailover(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	r := &failoverRun{
		Config:      &cfg,
		subscribers: make([]subscriber, max(cfg.scaledSessionCount(failoverSessions), eventsPerSecond*sessionsPerRoom)),
	}
	r.publishedPerTopic = make([]int64, len(r.subscribers)/sessionsPerRoom)
	authority := certs.Loopback()
	cert, key := authority.PEM()
	var err error
	// Each node listens for QUIC on the UDP port with the same number as its TCP admin port.
	r.nodes, err = cfg.startNodes(ctx, failoverNodes, failoverConfigYAML,
		map[string]string{"cert.pem": cert, "key.pem": key},
		"--listen", "quic://{host}:{admin}", "--cert", "{dir}/cert.pem", "--key", "{dir}/key.pem")
	if err != nil {
		return err
	}
	defer r.nodes.Kill()
	for node := range failoverNodes {
		if err := systems.AwaitMetric(ctx, r.nodes.Cluster, node, reachablePeersMetric, func(n float64) bool {
			return n == failoverNodes-1
		}); err != nil {
			return err
		}
		t, err := dialSharedConn(ctx, r.nodes.Fill(node, "{host}:{admin}"), &tls.Config{RootCAs: authority.Pool()})
		if err != nil {
			return err
		}
		defer t.close()
		r.conns = append(r.conns, t)
	}
	if err := r.connectSubscribers(ctx); err != nil {
		return err
	}
	return r.killAndMeasure(ctx)
}

func topicOf(i int) string { return fmt.Sprintf("app.topic.%08d", i) }

// connectSubscribers connects and subscribes all sessions, and prints the time and memory that this
// took. The sessions end with ctx.
func (r *failoverRun) connectSubscribers(ctx context.Context) error {
	began := time.Now()
	cpuAtStart := r.nodes.CPUs()
	if err := task.Parallel(len(r.subscribers), concurrentDialers, func(i int) error {
		return r.subscribe(ctx, i)
	}); err != nil {
		return err
	}
	cpuPerSession := (r.nodes.CPUs() - cpuAtStart) / time.Duration(len(r.subscribers))
	heap, err := r.nodes.liveHeapBytes(ctx, 0)
	r.printf(
		"%d sessions have joined %d nodes in %.0f s, for %d µs of the nodes' CPU time each; a node's live heap is %.0f MB",
		len(r.subscribers),
		failoverNodes,
		time.Since(began).Seconds(),
		cpuPerSession.Microseconds(),
		heap/1e6,
	)
	return err
}

func (r *failoverRun) subscribe(ctx context.Context, i int) error {
	s := &r.subscribers[i]
	primary := i % failoverNodes
	fallback := (primary + 1 + i/failoverNodes%(failoverNodes-1)) % failoverNodes
	c, err := client.Dial(ctx, nil, &client.Options{
		Serializer: client.MsgPack, Connect: dialerWithFallback(r.conns[primary], r.conns[fallback]),
		SilenceTimeout: sessionSilenceTimeout,
		Notify: func(n client.Notice) {
			if n.Kind == client.Continued {
				s.resumedAt.CompareAndSwap(0, time.Now().UnixNano())
				r.replayedEvents.Add(int64(n.Late))
			}
		},
	})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	onGap := client.GapFunc(func(g client.Gap) {
		if !g.Complete {
			r.gapNotices.Add(1)
		}
	})
	_, err = c.Subscribe(ctx, topicOf(i%len(r.publishedPerTopic)), &client.SubscribeOptions{Keep: true, OnGap: onGap},
		func(e *client.Event) {
			var n int64
			if e.Decode(&n) != nil || s.lastEventNumber.Swap(n) != n-1 {
				r.outOfOrderEvents.Add(1)
			}
		})
	return err
}

// publish publishes to the topics round-robin until stop is closed. The publishing client first
// connects to the node that the benchmark later kills, so it has to fail over as well.
func (r *failoverRun) publish(ctx context.Context, stop <-chan struct{}) error {
	c, err := client.Dial(ctx, r.nodes.URLs, &client.Options{Notify: func(client.Notice) {}})
	if err != nil {
		return err
	}
	defer c.Close()
	began := time.Now()
	var sent atomic.Int64
	return task.Parallel(eventsPerSecond, eventsPerSecond, func(first int) error {
		for i := first; ; i += eventsPerSecond {
			select {
			case <-stop:
				if first == 0 {
					r.printf("published %.0f events per second", float64(sent.Load())/time.Since(began).Seconds())
				}
				return nil
			case <-time.After(time.Until(began.Add(time.Duration(i) * time.Second / eventsPerSecond))):
			}
			// Only one goroutine publishes to any given topic, so the topic's events stay in order.
			topic := i % (len(r.publishedPerTopic) / eventsPerSecond * eventsPerSecond)
			r.publishedPerTopic[topic]++
			if _, err := c.PublishAcknowledged(ctx, topicOf(topic), &client.PublishOptions{Once: true},
				r.publishedPerTopic[topic]); err != nil {
				return err
			}
			sent.Add(1)
		}
	})
}

func (r *failoverRun) killAndMeasure(ctx context.Context) error {
	stop := make(chan struct{})
	published := make(chan error, 1)
	go func() { published <- r.publish(ctx, stop) }()
	cpuAtStart := r.nodes.CPUs()
	task.Pause(ctx, faultFreeDuration)
	r.printf("before the failure, the nodes use %.2f CPUs together",
		(r.nodes.CPUs()-cpuAtStart).Seconds()/faultFreeDuration.Seconds())
	killedAt := time.Now()
	r.nodes.End(0, syscall.SIGKILL, postKillWaitTimeout)
	affectedSessions := (len(r.subscribers) + failoverNodes - 1) / failoverNodes
	allResumed := task.Within(ctx, postKillWaitTimeout, pollInterval, func() bool {
		return len(r.sortedResumeDelays(killedAt)) >= affectedSessions
	})
	task.Pause(ctx, faultFreeDuration)
	close(stop)
	if err := <-published; err != nil {
		return err
	}
	task.Within(ctx, postKillWaitTimeout, pollInterval, func() bool { return r.missingEventCount() == 0 })
	times := r.sortedResumeDelays(killedAt)
	if !allResumed {
		return fmt.Errorf("only %d of %d sessions have resumed", len(times), affectedSessions)
	}
	r.printf("%d sessions have resumed %.1f to %.1f s after the kill (median %.1f s), with %d replayed events",
		len(times), times[0].Seconds(), times[len(times)-1].Seconds(), stats.Median(times).Seconds(),
		r.replayedEvents.Load())
	r.printf("%d events missing, %d duplicated or out of order, %d gap notices that report a loss",
		r.missingEventCount(), r.outOfOrderEvents.Load(), r.gapNotices.Load())
	if r.missingEventCount()+r.outOfOrderEvents.Load()+r.gapNotices.Load() > 0 {
		return errors.New("the sessions have not received all events once and in order")
	}
	return nil
}

// sortedResumeDelays returns the sorted times from the kill until each session has resumed.
func (r *failoverRun) sortedResumeDelays(killedAt time.Time) (times []time.Duration) {
	for i := range r.subscribers {
		if at := r.subscribers[i].resumedAt.Load(); at != 0 {
			times = append(times, time.Unix(0, at).Sub(killedAt))
		}
	}
	slices.Sort(times)
	return times
}

// missingEventCount returns the number of published events that have not arrived yet, summed over
// all subscribers. Publishing must have stopped.
func (r *failoverRun) missingEventCount() (n int64) {
	for i := range r.subscribers {
		n += r.publishedPerTopic[i%len(r.publishedPerTopic)] - r.subscribers[i].lastEventNumber.Load()
	}
	return n
}
