package scenario

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/client/bench"
	"kleeblatt/internal/testing/task"
)

// manyRealms is the number of realms in the second half of the run.
const manyRealms = 1000

// links measures the number and cost of link connections, with one realm and
// with many.
func links(ctx context.Context, l *lab) error {
	if err := l.across(ctx, "1 realm: "); err != nil {
		return err
	}
	sessions, err := l.fill(ctx, manyRealms)
	defer task.CloseAll(sessions)
	if err != nil {
		return err
	}
	return l.across(ctx, fmt.Sprintf("%d realms: ", manyRealms))
}

// across sends events from one node to another, and counts the connections
// between all nodes.
func (l *lab) across(ctx context.Context, name string) error {
	cfg := bench.Config{
		Flow:         bench.PubSub,
		Senders:      10,
		Receivers:    10,
		Topics:       10,
		InFlight:     16,
		PayloadBytes: payload,
		Duration:     l.cell.For / 2,
	}
	r, cpu, err := l.load(ctx, cfg, 0, 1)
	if err != nil {
		return err
	}
	n, err := l.cluster.Links()
	if err != nil {
		return err
	}
	pairs := l.cell.Nodes * (l.cell.Nodes - 1) / 2
	l.figure(name+"connections per pair of nodes", float64(n)/float64(pairs), "", pairs)
	l.figure(name+"events per second", r.ReceivedRate, "1/s", int(r.Received))
	if r.ReceivedRate > 0 && cpu > 0 {
		l.figure(name+"processor time per event, all nodes", 1e6*cpu/r.ReceivedRate, "µs", int(r.Received))
	}
	l.latency(name+"delivery", r.Latency)
	return nil
}

// fill opens sessions on two nodes in each of n realms, and waits until an
// event has passed between them. The caller must close the sessions.
func (l *lab) fill(ctx context.Context, n int) (sessions []*client.Client, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	pairs := make([][]*client.Client, n)
	began := time.Now()
	err = task.Parallel(n, openers, func(k int) (err error) {
		pairs[k], err = l.inRealm(ctx, k)
		return err
	})
	l.figure("time until events cross in all realms", time.Since(began).Seconds(), "s", n)
	return slices.Concat(pairs...), err
}

// inRealm opens a session in realm k on each of two nodes, and waits until an
// event has passed between them.
func (l *lab) inRealm(ctx context.Context, k int) (pair []*client.Client, err error) {
	for i := range 2 {
		cfg := l.config((k + i) % l.cell.Nodes)
		cfg.Realm = fmt.Sprintf("tenant.r%d", k)
		s, err := client.Dial(ctx, cfg)
		if err != nil {
			return pair, err
		}
		pair = append(pair, s)
	}
	if !route(ctx, wampClient{pair[0]}, wampClient{pair[1]}, "scenario.realm", "") {
		return pair, fmt.Errorf("no event was delivered in realm %d: %w", k+1, context.Cause(ctx))
	}
	return pair, nil
}
