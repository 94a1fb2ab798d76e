package report

import (
	"testing"

	"kleeblatt/chaos/lab/raw"
)

func TestLoopBoundUsesBusiestLoopOfAnyNode(t *testing.T) {
	run := &raw.Run{
		Header: raw.Header{Scenario: "churn", System: "raft-etcd-1s", Nodes: 2},
		Done:   true,
		Rows: []raw.Row{
			{Kind: raw.Point, Name: "CPU time in the window, by node", X: 1, Value: 3},
			{Kind: raw.Point, Name: "CPU time of the router's loop, by node", X: 1, Value: 1},
			{Kind: raw.Point, Name: "CPU time of Raft's loop, by node", X: 1, Value: 0.5},
			{Kind: raw.Point, Name: "CPU time in the window, by node", X: 2, Value: 2.5},
			{Kind: raw.Point, Name: "CPU time of the router's loop, by node", X: 2, Value: 2},
			{Kind: raw.Figure, Name: "sessions per second", Unit: "1/s", Value: 200, Count: 1000},
		},
	}
	cell := Bind([]*raw.Run{run}).Chapters[0].Tables[0].Cells[0]
	if bound, _ := cell.Value(loopBound); bound.Median != 500 {
		t.Errorf("got a bound of %g sessions per second, want 500 from the second node's loop", bound.Median)
	}
}
