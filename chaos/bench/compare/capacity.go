package compare

import (
	"context"
	"fmt"

	"kleeblatt/chaos/bench/lockstep"
	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
)

// The part capacity estimates what more nodes and workers carry.
const (
	capacityName  = "capacity"
	capacityPages = 4800
)

// clusterShape is the size of a cluster, and the workers of each node.
type clusterShape struct{ nodes, workers int }

func (s clusterShape) String() string { return fmt.Sprintf("%d × %d workers", s.nodes, s.workers) }

func (s clusterShape) cpus() int { return s.nodes * s.workers }

var (
	moreNodes   = []clusterShape{{3, 1}, {6, 1}, {12, 1}}
	moreWorkers = []clusterShape{{1, manyLoops}, {3, manyLoops}}
)

// capacityRows are the operations. A result has a factor for each of them, and then the link bytes
// of each.
var capacityRows = []struct {
	what  string
	steps []lockstep.Step
}{
	{"page load", []lockstep.Step{lockstep.LoadPages}},
	{"short visit: page load and close", []lockstep.Step{lockstep.LoadPages, lockstep.ClosePages}},
	{"HTTP publication", []lockstep.Step{lockstep.PostEvents}},
	{"room join", []lockstep.Step{lockstep.JoinRooms}},
	{"room message", []lockstep.Step{lockstep.SendMessages}},
}

func (r *run) measureCapacity(ctx context.Context) error {
	return r.runExperiments(ctx, []experiment{
		{figures: []figure{{what: capacityName}}, measure: (*trial).estimateCapacity, rounds: 1},
	})
}

// estimateCapacity runs each cluster in a process of its own. All run each step at the same time on
// one CPU, so that the machine's noise affects them alike.
func (t *trial) estimateCapacity(ctx context.Context) ([]float64, error) {
	shapes := append(append([]clusterShape{{1, 1}}, moreNodes...), moreWorkers...)
	pages := max(t.scaled(capacityPages)/100, 1) * 100

	var clusters []lockstep.Measurement
	var processes []*stepGenerator[lockstep.Cost]
	for _, shape := range shapes {
		cfg := lockstep.Config{Nodes: shape.nodes, Workers: shape.workers, Pages: pages}
		process, err := startStepGenerator[lockstep.Cost](ctx, t.run, load{Lockstep: &cfg})
		if err != nil {
			return nil, err
		}
		defer process.stop()
		if _, err := process.nextReport(); err != nil {
			return nil, err
		}

		processes = append(processes, process)
		clusters = append(clusters, lockstep.Measurement{Config: cfg, Costs: map[lockstep.Step]lockstep.Cost{}})
	}

	for _, step := range lockstep.Steps {
		for _, process := range processes {
			process.steps.Encode(step) // a failure shows in the next report
		}
		for i, process := range processes {
			cost, err := process.nextReport()
			if err != nil {
				return nil, fmt.Errorf("%v: %w", shapes[i], err)
			}
			clusters[i].Costs[step] = cost
		}
	}

	for i, cluster := range clusters {
		values := capacityValues(cluster, clusters[0])
		t.record(Result{Round: t.round, What: shapes[i].String(), Program: oneNode.name, Values: &values})
		fmt.Fprintf(t.Progress, "  %v: %.1f\n", shapes[i], values)
	}
	return nil, nil
}

func capacityValues(cluster, single lockstep.Measurement) []float64 {
	values := make([]float64, 2*len(capacityRows))
	for i, row := range capacityRows {
		values[i] = lockstep.Capacity(cluster, single, row.steps...)
		for _, step := range row.steps {
			values[len(capacityRows)+i] += cluster.Costs[step].LinkBytes
		}
	}
	return values
}

func capacityTables(results []Result) string {
	return moreNodesTable(results) + "\n" + moreWorkersTable(results)
}

func moreNodesTable(results []Result) string {
	return capacityTable(results, "estimated rate, relative to one node", moreNodes, func(clusterShape) clusterShape {
		return clusterShape{1, 1}
	})
}

func moreWorkersTable(results []Result) string {
	title := fmt.Sprintf("estimated rate with %d workers, relative to one worker", manyLoops)
	return capacityTable(results, title, moreWorkers, func(s clusterShape) clusterShape {
		return clusterShape{s.nodes, 1}
	})
}

// capacityTable has a column for each shape, with its rates relative to its baseline. They are
// capped at the ratio of the CPUs.
func capacityTable(
	results []Result,
	title string,
	shapes []clusterShape,
	baseline func(clusterShape) clusterShape,
) string {
	head := []string{title}
	for _, shape := range shapes {
		head = append(head, nodeCount(shape.nodes))
	}

	var rows [][]string
	for i, row := range capacityRows {
		factors := func(s clusterShape) map[int]float64 { return valuesByRound(results, s.String(), oneNode.name, i) }
		cells := []string{row.what}
		for _, shape := range shapes {
			cell := absent
			if measured := ratios(factors(shape), factors(baseline(shape))); len(measured) > 0 {
				cpuRatio := float64(shape.cpus()) / float64(baseline(shape).cpus())
				cell = fmt.Sprintf("%.1f", min(stats.Median(measured), cpuRatio))
			}
			cells = append(cells, cell)
		}
		rows = append(rows, cells)
	}
	return blocks.Table(head, rows)
}
