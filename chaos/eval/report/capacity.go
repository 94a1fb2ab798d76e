package report

import (
	"slices"

	"kleeblatt/chaos/lab/raw"
)

// The figures of the scenario churn. A run records all of them except loopBound.
const (
	loopBound    = "bound from the busiest loop of any node"
	measuredRate = "sessions per second"
)

// loopTimes are the names of the points that hold the CPU time of one loop of one node.
var loopTimes = []string{"CPU time of the router's loop, by node", "CPU time of Raft's loop, by node"}

// withLoopBound returns a copy of a run with the figure loopBound, or the run itself if it has no
// loop times. The busiest loop is often not in the busiest process: a Raft follower's router loop
// can be busier than the leader's.
func withLoopBound(run *raw.Run) *raw.Run {
	var busiest raw.Row
	for _, row := range run.Rows {
		if row.Kind == raw.Point && slices.Contains(loopTimes, row.Name) && row.Value > busiest.Value {
			busiest = row
		}
	}
	rate, ok := run.Figure(measuredRate)
	if !ok || busiest.Value == 0 {
		return run
	}
	bound := raw.Row{
		Kind:  raw.Figure,
		Name:  loopBound,
		Unit:  rate.Unit,
		Value: float64(rate.Count) / busiest.Value,
		Count: busiest.Count,
	}
	extended := *run
	extended.Rows = append(slices.Clone(run.Rows), bound)
	return &extended
}
