package results

import (
	"fmt"

	"kleeblatt/chaos/eval/jetstream/ledger"
)

// movesTable shows the partitions in which the clients can reach all nodes. It is empty without
// records.
func movesTable(records []Record) string {
	if len(records) == 0 {
		return ""
	}

	longestWait := func(latency func(ledger.Timing) ledger.Latency) func(Record) float64 {
		return func(r Record) float64 {
			return tenths(max(latency(r.Fault.TargetSide).Max, latency(r.Fault.OtherSide).Max))
		}
	}
	callOutage := func(side int) func(Record) float64 {
		return func(r Record) float64 { return tenths(r.Fault.CallOutages[side]) }
	}

	t := newTable("system, and the node that is cut off", "runs",
		"calls from that node fail for, s", "calls to it, s",
		"longest wait for an acknowledgement, s", "for an event, s",
		"acknowledged, total", "missed, duplicated or out of order, total", "missing from storage, total")
	for _, runs := range group(records, bySceneAndTarget) {
		t.row(systemAndTarget(runs[0].Spec), fmt.Sprint(len(runs)),
			spread(runs, callOutage(0)), spread(runs, callOutage(1)),
			spread(runs, longestWait(func(t ledger.Timing) ledger.Latency { return t.AcknowledgementLatency })),
			spread(runs, longestWait(func(t ledger.Timing) ledger.Latency { return t.DeliveryLatency })),
			total(runs, func(r Record) int { return r.Fault.Live.Acknowledged }),
			total(runs, func(r Record) int {
				return r.Fault.Live.Lost + anomalies(r.Fault.Live) + anomalies(r.Fault.Stored)
			}),
			totalStoredLosses(runs))
	}
	return t.String()
}
