package compare

import (
	"context"
	"fmt"
	"slices"

	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/testbed"
)

// manyLoops is the number of workers of a node in the experiments about large machines.
const manyLoops = 8

// busiestLoop measures how evenly a node spreads its work over its loops. Every node has senders,
// whose receivers are on the next node. The figure is the highest share that any loop has of its
// node's busy time.
func busiestLoop(variant string, l load, linkTLS bool) experiment {
	measure := func(t *trial, ctx context.Context) ([]float64, error) {
		c, err := t.launch(ctx, setup{nodes: 3, workers: manyLoops, linkTLS: linkTLS})
		if err != nil {
			return nil, err
		}
		before, err := c.busyTimes(ctx)
		if err != nil {
			return nil, err
		}
		rate, err := t.throughput(ctx, c, l.with(func(l *load) {
			l.URLs, l.ReceiverURLs = c.URLs, testbed.Rotate(c.URLs, 1)
		}))
		if err != nil {
			return nil, err
		}
		after, err := c.busyTimes(ctx)
		if err != nil {
			return nil, err
		}
		var highest float64
		for node := range after {
			percent := shares(before[node], after[node])
			fmt.Fprintf(t.Progress, "  loops of node %d: %2.0f %%\n", node, percent)
			highest = max(highest, slices.Max(percent))
		}
		fmt.Fprintf(t.Progress, "  %.0f messages per CPU second\n", rate)
		return []float64{highest}, nil
	}
	return experiment{
		figures: []figure{{what: "busiest loop's share, 3 nodes of 8 workers: " + variant + " links", unit: " %"}},
		measure: measure,
	}
}

// busyTimes returns the busy seconds of each loop of each node.
func (p startedProgram) busyTimes(ctx context.Context) (nodes [][]float64, err error) {
	nodes = make([][]float64, len(p.URLs))
	for i := range nodes {
		nodes[i], err = testbed.Series(ctx, p.Cluster, i, "kleeblatt_loop_busy_seconds_total")
		if err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// shares returns each counter's part of the total increase, in percent.
func shares(before, after []float64) []float64 {
	total := stats.Sum(after) - stats.Sum(before)
	percent := make([]float64, len(after))
	for i := range after {
		percent[i] = 100 * (after[i] - before[i]) / total
	}
	return percent
}

// manyWorkers measures the CPU time of an event on a node with 8 workers, relative to a node with
// one.
func (t *trial) manyWorkers(ctx context.Context) ([]float64, error) {
	one, err := t.launch(ctx, setup{name: "one worker"})
	if err != nil {
		return nil, err
	}
	many, err := t.launch(ctx, setup{name: "eight workers", workers: manyLoops})
	if err != nil {
		return nil, err
	}
	return t.relative(ctx, one, many, pairs(100, 16))
}
