package results

import (
	"fmt"
	"slices"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/internal/testing/stats"
)

// safetyTable sums the events over the runs, so that a loss in a single run shows.
func safetyTable(records []Record) string {
	t := newTable("fault", "system", "runs", "fewest publications in flight",
		"acknowledged, total", "missing from storage, total",
		"duplicated or out of order, total")
	for _, runs := range group(filter(records, func(r Record) bool {
		return r.Spec.Scene != Split
	}), bySceneAndSystem) {
		t.sceneRow(runs[0].Spec, systemNames[runs[0].Spec.System], fmt.Sprint(len(runs)),
			fmt.Sprint(slices.Min(collect(runs, func(r Record) int { return r.Fault.InFlight }))),
			total(runs, func(r Record) int { return r.Fault.Stored.Acknowledged }),
			totalStoredLosses(runs),
			total(runs, func(r Record) int { return anomalies(r.Fault.Stored) }))
	}
	return t.String()
}

func totalStoredLosses(runs []Record) string {
	text := total(runs, func(r Record) int { return r.Fault.Stored.Lost })
	if hasLosses := func(r Record) bool { return r.Fault.Stored.Lost > 0 }; slices.ContainsFunc(runs, hasLosses) {
		text += " in " + countRuns(runs, hasLosses) + " runs"
	}
	return text + unreadableNote(runs)
}

func splitTable(records []Record) string {
	system := func(r Record) string {
		switch name := systemNames[r.Spec.System]; {
		case r.Spec.System.IsKleeblatt():
			return name
		case r.Spec.JoinsReplicas():
			return name + ", two replicas in the first pair"
		default:
			return name + ", one replica on each side"
		}
	}
	t := newTable("system", "runs", "acknowledged during the split, first pair",
		"second pair", "single node", "missing from storage afterwards, total")
	for _, runs := range group(filter(records, func(r Record) bool { return r.Spec.Scene == Split }), system) {
		side := func(i int) string {
			return spread(runs, func(r Record) float64 { return float64(r.Fault.SideAcknowledgements[i]) })
		}
		t.row(system(runs[0]), fmt.Sprint(len(runs)), side(0), side(1), side(2), totalStoredLosses(runs))
	}
	return t.String()
}

func disksStallTable(records []Record) string {
	longestWait := func(t ledger.Timing) float64 { return t.AcknowledgementLatency.Max.Seconds() }
	t := newTable("system, and the machine that is lost",
		"runs", "longest wait for an acknowledgement, other nodes' clients, s",
		"clients of the lost node, s", "missing from storage, total")
	for _, runs := range group(records, bySceneAndTarget) {
		t.row(systemAndTarget(runs[0].Spec), fmt.Sprint(len(runs)),
			spread(runs, otherSide(longestWait)), spread(runs, targetSide(longestWait)), totalStoredLosses(runs))
	}
	return t.String()
}

// speedTable has a row for each figure, with the ratio of the two systems' medians.
func speedTable(records []Record) string {
	t := newTable("figure", systemNames[Disks], systemNames[FileSync], "ratio")
	ofSystem := func(records []Record, system System) []Record {
		return filter(records, func(r Record) bool { return r.Spec.System == system })
	}
	for _, figure := range []struct {
		name      string
		saturated bool
		value     func(*SteadyResult) float64
	}{
		{"saturated: events per second", true, deliveriesPerSecond},
		{"saturated: events per CPU second of all nodes", true, deliveriesPerCPUSecond},
		{"1,000 events a second: acknowledgement p50, ms", false, medianLatency},
		{"1,000 events a second: acknowledgement p99, ms", false, p99Latency},
	} {
		runs := filter(records, func(r Record) bool { return (r.Spec.Load.Rate == 0) == figure.saturated })
		ours := ofSystem(runs, Disks)
		theirs := ofSystem(runs, FileSync)
		if len(ours) == 0 || len(theirs) == 0 {
			continue
		}
		value := func(r Record) float64 { return figure.value(r.Steady) }
		ratio := stats.Median(collect(ours, value)) / stats.Median(collect(theirs, value))
		t.row(figure.name, spread(ours, value), spread(theirs, value), formatNumber(ratio))
	}
	t.row("not acknowledged, lost, duplicated or out of order, total",
		total(ofSystem(records, Disks), steadyFailures), total(ofSystem(records, FileSync), steadyFailures), "–")
	return t.String()
}
