//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

const (
	// roomCount is the number of rooms, and of samples for each operation. As many topics without
	// events follow them.
	roomCount  = 21
	roomEvents = 5
	// requestInterval is shorter than a round trip, so that the requests overlap.
	requestInterval = 70 * time.Millisecond
)

// regionConnection has the operations of the scene Distance.
type regionConnection interface {
	connection
	// keep returns when a subscription that can resume has begun.
	keep(ctx context.Context, topic int) error
	// openRoom is keep, and also delivers the topic's stored events.
	openRoom(ctx context.Context, topic int, to receiver) error
}

// runDistance measures the operations of clients at node 0, or for JetStream at the stream's leader
// and then at a follower.
func runDistance(ctx context.Context, t *traffic) (*results.RegionsResult, error) {
	nodes, err := t.cluster.system.replicas(ctx)
	if err != nil {
		return nil, err
	}
	backend, err := t.connect(ctx, nodes[2])
	if err != nil {
		return nil, err
	}
	r := regionRun{traffic: t}
	if err := task.Each(roomCount*roomEvents, func(i int) error {
		return r.publish(ctx, backend, i%roomCount)
	}); err != nil {
		return nil, err
	}
	task.Pause(ctx, time.Second) // for the last copies
	var result results.RegionsResult
	result.Waits, err = r.measureWaits(ctx, nodes[0])
	if err != nil {
		return nil, err
	}
	if !t.cluster.spec.System.IsKleeblatt() {
		result.FollowerWaits, err = r.measureWaits(ctx, nodes[1])
		return &result, err
	}
	if err := r.measureTransfers(ctx, &result); err != nil {
		return nil, err
	}
	return &result, r.measureCatchUp(ctx, &result)
}

type regionRun struct {
	*traffic
	lastSequence atomic.Int32
}

func (r *regionRun) publish(ctx context.Context, c connection, topic int) error {
	id := ledger.ID{Sequence: r.lastSequence.Add(1)}
	if c.publish(ctx, topic, id, encodePayload(id, r.load.Bytes)) != ledger.Acknowledged {
		return errors.New("a publication was not acknowledged")
	}
	return nil
}

// measureWaits leaves its clients subscribed, so that a repeated step finds its topics kept.
func (r *regionRun) measureWaits(ctx context.Context, node int) (w results.Waits, err error) {
	subscribe := func(c regionConnection, i int) error { return c.keep(ctx, roomCount+i) }
	publish := func(c regionConnection, i int) error { return r.publish(ctx, c, roomCount+i) }
	open := func(c regionConnection, i int) error {
		events := newCountdown(roomEvents)
		if err := c.openRoom(ctx, i, events.receiver()); err != nil {
			return err
		}
		return events.wait(ctx)
	}
	for _, step := range []struct {
		median    *time.Duration
		operation func(regionConnection, int) error
	}{
		{&w.SubscribeNew, subscribe}, {&w.SubscribeKept, subscribe}, {&w.OpenNew, open}, {&w.OpenKept, open},
		{&w.Publish, publish},
	} {
		samples := make([]time.Duration, roomCount)
		err := task.Each(roomCount, func(i int) error {
			c, err := r.connect(ctx, node)
			if err != nil {
				return err
			}
			task.Pause(ctx, warmUp+time.Duration(i)*requestInterval)
			began := time.Now()
			err = step.operation(c.(regionConnection), i)
			samples[i] = time.Since(began)
			return err
		})
		if err != nil {
			return w, err
		}
		*step.median = stats.Median(samples)
	}
	return w, nil
}

// countdown waits for a number of events, and fails at a gap.
type countdown struct {
	remaining atomic.Int64
	result    chan error
}

func newCountdown(events int) *countdown {
	c := &countdown{result: make(chan error, 1)}
	c.remaining.Store(int64(events))
	return c
}

func (c *countdown) count() {
	if c.remaining.Add(-1) == 0 {
		task.Offer(c.result, nil)
	}
}

func (c *countdown) fail(reason string, _ bool) {
	task.Offer(c.result, fmt.Errorf("a subscriber got the gap %s", reason))
}

func (c *countdown) receiver() receiver {
	return receiver{event: func(ledger.ID) { c.count() }, gap: c.fail}
}

func (c *countdown) wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	select {
	case err := <-c.result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%d events did not arrive", c.remaining.Load())
	}
}
