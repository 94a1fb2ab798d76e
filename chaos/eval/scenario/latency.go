package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// latencyPeriod is the time between two subscriptions on one node. It exceeds the slowest
// SUBSCRIBE, so no request waits for another one from its node, and every node contributes the same
// number of samples.
const latencyPeriod = 330 * time.Millisecond

// latencyRun measures SUBSCRIBE in one mode, with one subscriber per node.
type latencyRun struct {
	lab        *lab
	mode       string
	publishers []*client.Client // by node
	published  atomic.Int64
	delivered  atomic.Int64
}

// subscribeLatency measures how long SUBSCRIBE takes, and how many events are
// missed right after SUBSCRIBED: first with the system's default
// acknowledgement, and then with x_barrier.
func subscribeLatency(ctx context.Context, l *lab) error {
	if err := (&latencyRun{lab: l, mode: "plain"}).run(ctx, 0); err != nil {
		return err
	}
	return (&latencyRun{lab: l, mode: "barrier"}).run(ctx, barrierTime)
}

func (r *latencyRun) run(ctx context.Context, barrier time.Duration) error {
	l := r.lab
	var subscribers []*client.Client
	for node := range l.cell.Nodes {
		cfg := l.config(node)
		cfg.SubscribeBarrierTimeout = barrier
		for _, role := range []*[]*client.Client{&subscribers, &r.publishers} {
			c, err := client.Dial(ctx, cfg)
			if err != nil {
				return err
			}
			defer c.Close()
			*role = append(*role, c)
		}
	}
	leader := l.leader(ctx)
	latencies := make([][]float64, l.cell.Nodes)
	failures := make([]error, l.cell.Nodes)
	start := time.Since(l.began)
	var running sync.WaitGroup
	for node, subscriber := range subscribers {
		running.Go(func() {
			offset := latencyPeriod * time.Duration(node) / time.Duration(l.cell.Nodes)
			l.every(ctx, start+offset, latencyPeriod, start+offset+l.cell.For/2, func(k int) {
				ms, err := r.subscribe(ctx, subscriber, node, k)
				latencies[node] = append(latencies[node], ms)
				failures[node] = errors.Join(failures[node], err)
			})
		})
	}
	running.Wait()
	if err := errors.Join(append(failures, task.Pause(ctx, l.cell.Spec.Apart+latencyPeriod))...); err != nil {
		return err
	}
	r.figures(latencies, leader)
	return nil
}

// subscribe times one SUBSCRIBE, and then publishes to its topic from every other node.
func (r *latencyRun) subscribe(ctx context.Context, subscriber *client.Client, node, k int) (ms float64, err error) {
	topic := fmt.Sprintf("scenario.latency.%s.%d.%d", r.mode, node, k)
	at := r.lab.now()
	_, err = subscriber.Subscribe(ctx, topic, wamp.Exact, func(client.Event) { r.delivered.Add(1) })
	ms = (r.lab.now() - at) * 1e3
	r.lab.raw.Add(raw.Row{
		Kind: raw.Attempt,
		T:    at,
		Node: node + 1,
		What: r.mode + ": SUBSCRIBE",
		OK:   err == nil,
		Ms:   ms,
	})
	for other, publisher := range r.publishers {
		if other != node && err == nil {
			r.published.Add(1)
			_, err = publisher.Publish(ctx, topic, client.Payload{}, nil)
		}
	}
	return ms, err
}

func (r *latencyRun) figures(latencies [][]float64, leader int) {
	var all, followers []float64
	for node, ms := range latencies {
		all = append(all, ms...)
		if node != leader {
			followers = append(followers, ms...)
		}
	}
	l := r.lab
	name := r.mode + ": SUBSCRIBED "
	l.figure(name+"p50", stats.Quantile(all, 0.5), "ms", len(all))
	l.figure(name+"max", stats.Quantile(all, 1), "ms", len(all))
	if leader >= 0 {
		l.figure(name+"p50 on the leader", stats.Quantile(latencies[leader], 0.5), "ms", len(latencies[leader]))
		l.figure(name+"p50 on followers", stats.Quantile(followers, 0.5), "ms", len(followers))
	}
	published := int(r.published.Load())
	l.figure(r.mode+": missed right after SUBSCRIBED", percent(published-int(r.delivered.Load()), published), "%",
		published)
}
