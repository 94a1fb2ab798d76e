//go:build linux

package main

import (
	"context"
	"sync"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/task"
)

// runOneKey cuts one node off, and writes the same key once on each side, within the same second.
// The partition heals when both writes have an outcome, so a write cannot succeed by waiting for
// that.
func runOneKey(ctx context.Context, t *traffic) (*results.FaultResult, error) {
	c := t.cluster
	random := newRandom(c.spec)
	task.Pause(ctx, leadTime)
	result, err := chooseTarget(ctx, c, random)
	if err != nil {
		return nil, err
	}
	if err := c.isolate(result.Target); err != nil {
		return nil, err
	}
	result.Start = t.now()
	var writes sync.WaitGroup
	for _, node := range []int{result.Target, otherNodes(result.Target)[0]} {
		due := result.Start + time.Second + time.Duration(random.Int64N(int64(time.Second)))
		writes.Go(func() {
			t.sleepUntil(ctx, due)
			ctx, cancel := context.WithTimeout(ctx, publishTimeout)
			defer cancel()
			lane := t.lanes[node]
			outcome := lane.connection.put(ctx, encodePayload(lane.Next(), t.load.Bytes))
			lane.Record(ledger.Publication{Due: due, Done: t.now(), Outcome: outcome})
		})
	}
	writes.Wait()
	t.sleepUntil(ctx, result.Start+time.Duration(c.spec.Seconds)*time.Second)
	result.End = t.now()
	if err := c.network.Mend(); err != nil {
		return nil, err
	}
	task.Pause(ctx, recoveryTime)

	result.TargetAcknowledgements = t.ledger.Timing(ledger.Period{Start: result.Start, End: result.End},
		result.Target).Acknowledgements
	result.Values = make([]int, nodeCount)
	readBack(ctx, t, result, c.all, func(ctx context.Context, c connection, node int, to receiver) error {
		result.Values[node] = -1
		return c.get(ctx, receiver{gap: to.gap, event: func(id ledger.ID) {
			result.Values[node] = int(id.Publisher) // each node has one lane
			to.event(id)
		}})
	})
	return result, nil
}
