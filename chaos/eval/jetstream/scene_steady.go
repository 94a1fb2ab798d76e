//go:build linux

package main

import (
	"context"
	"os"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/task"
)

const (
	warmUp = 500 * time.Millisecond
	// drainTimeout bounds the wait for outstanding acknowledgements, and then for outstanding
	// deliveries.
	drainTimeout = 5 * time.Second
)

// runSteady measures a load without faults. A topic's subscribers are spread over the nodes,
// beginning with the one after the publisher's.
func runSteady(ctx context.Context, t *traffic) (*results.SteadyResult, error) {
	for topic := range t.load.Topics {
		for i := range t.load.Subscribers {
			if err := t.subscribe(ctx, (topic+1+i)%nodeCount, topic); err != nil {
				return nil, err
			}
		}
	}
	// RePublish has no confirmation that the other nodes know about a subscription.
	task.Pause(ctx, 100*time.Millisecond)
	t.sleepUntil(ctx, t.start(ctx, false)+warmUp)

	result := &results.SteadyResult{NodeCPU: make([]time.Duration, nodeCount)}
	addCPU := func(sign time.Duration) {
		for node := range nodeCount {
			result.NodeCPU[node] += sign * t.cluster.usage(node).CPU
		}
		result.GeneratorCPU += sign * processUsage(os.Getpid()).CPU
	}
	addCPU(-1)
	window := ledger.Period{Start: t.now()}
	task.Pause(ctx, time.Duration(t.cluster.spec.Seconds)*time.Second)
	addCPU(+1)
	window.End = t.stop(drainTimeout)

	task.Within(ctx, drainTimeout, 10*time.Millisecond, func() bool { return t.backlog() <= 0 })
	result.Window = window.End - window.Start
	result.Timing = t.ledger.Timing(window, t.cluster.all...)
	result.Audit = t.ledger.Audit()
	return result, nil
}
