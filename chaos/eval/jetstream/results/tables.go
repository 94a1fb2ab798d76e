package results

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
)

func bySceneAndSystem(r Record) string { return sceneName(r.Spec) + systemNames[r.Spec.System] }

func bySceneAndTarget(r Record) string { return sceneName(r.Spec) + systemAndTarget(r.Spec) }

// faultRecords returns the runs with a fault under load.
func faultRecords(records []Record) []Record {
	return filter(records, func(r Record) bool { return r.Fault != nil && r.Spec.Scene != OneKey })
}

func peakMiB(r Record) float64 {
	return slices.Max(collect(r.Nodes, func(u Usage) float64 { return float64(u.PeakBytes) / (1 << 20) }))
}

// anomalies counts the deliveries that should not have happened, or not in that order.
func anomalies(a ledger.Audit) int {
	return a.Duplicates + a.OutOfOrder + a.RefusedDelivered + a.Unexpected
}

func steadyTable(records []Record) string {
	t := newTable("load", "system", "deliveries per second", "deliveries per CPU second of all nodes",
		"generator, % of a CPU", "acknowledgement p50, ms", "acknowledgement p99, ms",
		"largest node, MiB", "not acknowledged, lost, duplicated or out of order, total")
	for _, runs := range group(filter(records, func(r Record) bool { return r.Steady != nil }), bySceneAndSystem) {
		figure := func(value func(*SteadyResult) float64) string {
			return spread(runs, func(r Record) float64 { return value(r.Steady) })
		}
		t.sceneRow(runs[0].Spec, systemNames[runs[0].Spec.System],
			figure(deliveriesPerSecond),
			figure(deliveriesPerCPUSecond),
			figure(generatorPercent), figure(medianLatency), figure(p99Latency),
			median(runs, peakMiB), total(runs, steadyFailures))
	}
	return t.String()
}

func deliveriesPerSecond(s *SteadyResult) float64 {
	return float64(s.Timing.Deliveries) / s.Window.Seconds()
}

func generatorPercent(s *SteadyResult) float64 {
	return 100 * s.GeneratorCPU.Seconds() / s.Window.Seconds()
}

func medianLatency(s *SteadyResult) float64 { return millis(s.Timing.AcknowledgementLatency.Median) }

func p99Latency(s *SteadyResult) float64 { return millis(s.Timing.AcknowledgementLatency.P99) }

func steadyFailures(r Record) int {
	a := r.Steady.Audit
	return a.Refused + a.Unknown + a.Lost + anomalies(a)
}

func deliveriesPerCPUSecond(s *SteadyResult) float64 {
	var cpu time.Duration
	for _, node := range s.NodeCPU {
		cpu += node
	}
	return float64(s.Timing.Deliveries) / cpu.Seconds()
}

// tenths rounds a stall to the interval between a publisher's events, which limits its precision.
func tenths(d time.Duration) float64 { return math.Round(d.Seconds()*10) / 10 }

func acknowledgementStall(t ledger.Timing) float64 { return tenths(t.AcknowledgementStall) }
func deliveryStall(t ledger.Timing) float64        { return tenths(t.DeliveryStall) }

func targetSide(value func(ledger.Timing) float64) func(Record) float64 {
	return func(r Record) float64 { return value(r.Fault.TargetSide) }
}

func otherSide(value func(ledger.Timing) float64) func(Record) float64 {
	return func(r Record) float64 { return value(r.Fault.OtherSide) }
}

// storedLosses formats the events that were missing when they were read back. Runs in which no node
// could be read have no such figure.
func storedLosses(runs []Record) string {
	readable := filter(runs, func(r Record) bool { return r.Fault.ReadErrors == nil || r.Fault.Stored.Expected > 0 })
	return spread(readable, func(r Record) float64 { return float64(r.Fault.Stored.Lost) }) + unreadableNote(runs)
}

// unreadableNote returns a remark to append to a number of stored events, or "" if all nodes were
// read.
func unreadableNote(runs []Record) string {
	hasErrors := func(r Record) bool { return r.Fault.ReadErrors != nil }
	if slices.ContainsFunc(runs, hasErrors) {
		return "; a node was unreadable in " + countRuns(runs, hasErrors) + " runs"
	}
	return ""
}

func countRuns(runs []Record, holds func(Record) bool) string {
	return fmt.Sprintf("%d of %d", len(filter(runs, holds)), len(runs))
}

func stallTable(records []Record) string {
	t := newTable("fault", "system", "runs", "no acknowledgement, clients of the node that was hit, s",
		"other clients, s",
		"no delivery, clients of the node that was hit, s", "other clients, s",
		"acknowledgements to the clients of the node that was hit, during the fault")
	for _, runs := range group(faultRecords(records), bySceneAndTarget) {
		t.sceneRow(runs[0].Spec, systemAndTarget(runs[0].Spec), fmt.Sprint(len(runs)),
			spread(runs, targetSide(acknowledgementStall)), spread(runs, otherSide(acknowledgementStall)),
			spread(runs, targetSide(deliveryStall)), spread(runs, otherSide(deliveryStall)),
			spread(runs, func(r Record) float64 { return float64(r.Fault.TargetAcknowledgements) }))
	}
	return t.String()
}

// partitionTable separates the majority's stall at the start of a partition from its stall when the
// node returns.
func partitionTable(records []Record) string {
	t := newTable("fault", "system", "runs", "no delivery to any subscriber of the majority during the partition, s",
		"after it has ended, s")
	for _, runs := range group(filter(records, func(r Record) bool {
		return r.Spec.Scene == Partition
	}), bySceneAndTarget) {
		healStep := func(f *FaultResult) int { return int((f.End - f.TimelineStart) / ledger.TimelineStep) }
		t.sceneRow(runs[0].Spec, systemAndTarget(runs[0].Spec), fmt.Sprint(len(runs)),
			spread(runs, func(r Record) float64 {
				return longestSilence(r.Fault.OtherSide.Timeline[:healStep(r.Fault)])
			}),
			spread(runs, func(r Record) float64 {
				timeline := r.Fault.OtherSide.Timeline
				return longestSilence(timeline[healStep(r.Fault) : len(timeline)-1]) // the last step is incomplete
			}))
	}
	return t.String()
}

// longestSilence returns the seconds of the longest series of steps without a delivery.
func longestSilence(timeline []int) float64 {
	longest := 0
	current := 0
	for _, deliveries := range timeline {
		current++
		if deliveries > 0 {
			current = 0
		}
		longest = max(longest, current)
	}
	return float64(longest) * ledger.TimelineStep.Seconds()
}

func lossTable(records []Record) string {
	t := newTable("fault", "system", "acknowledged",
		"missed by a subscriber",
		"of these without a notice", "missing from storage at the end", "of these without a notice",
		"age of the oldest of these at the fault, s",
		"duplicated, out of a publisher's order, or refused but delivered",
		"in conflicting order between subscribers", "runs with gap notices")
	for _, runs := range group(faultRecords(records), bySceneAndSystem) {
		figure := func(value func(*FaultResult) int) string {
			return spread(runs, func(r Record) float64 { return float64(value(r.Fault)) })
		}
		lostEarlier := filter(runs, func(r Record) bool {
			return r.Fault.Stored.Lost > 0 && r.Fault.Stored.FirstLost < r.Fault.Start
		})
		t.sceneRow(runs[0].Spec, systemNames[runs[0].Spec.System],
			median(runs, func(r Record) float64 { return float64(r.Fault.Live.Acknowledged) }),
			figure(func(f *FaultResult) int { return f.Live.Lost }),
			figure(func(f *FaultResult) int { return f.Live.LostSilently }),
			storedLosses(runs),
			figure(func(f *FaultResult) int { return f.Stored.LostSilently }),
			spread(lostEarlier, func(r Record) float64 { return (r.Fault.Start - r.Fault.Stored.FirstLost).Seconds() }),
			// isolationTable has the order of stored events, because older records read a
			// publisher's topics in any order.
			figure(func(f *FaultResult) int { return anomalies(f.Live) + anomalies(f.Stored) - f.Stored.OutOfOrder }),
			figure(func(f *FaultResult) int { return f.Live.OrderConflicts }),
			notices(runs))
	}
	return t.String()
}

// isolationTable shows the partitions in which a publisher's events span several topics.
func isolationTable(records []Record) string {
	t := newTable("fault", "events per second and publisher",
		"system", "runs", "acknowledged", "missed by a subscriber",
		"of these without a notice", "missing from storage", "stored out of a publisher's order")
	for _, runs := range group(records, bySceneAndSystem) {
		figure := func(value func(*FaultResult) int) string {
			return spread(runs, func(r Record) float64 { return float64(value(r.Fault)) })
		}
		spec := runs[0].Spec
		t.row(sceneName(spec), fmt.Sprint(spec.Load.Rate/spec.Load.Topics), systemNames[spec.System],
			fmt.Sprint(len(runs)),
			figure(func(f *FaultResult) int { return f.Live.Acknowledged }),
			figure(func(f *FaultResult) int { return f.Live.Lost }),
			figure(func(f *FaultResult) int { return f.Live.LostSilently }),
			storedLosses(runs),
			figure(func(f *FaultResult) int { return f.Stored.OutOfOrder }))
	}
	return t.String()
}

// notices lists the reasons of the subscribers' gap notices, each with the number of runs that had
// it.
func notices(runs []Record) string {
	counts := map[string]int{}
	for _, r := range runs {
		for reason := range r.Fault.Live.Notices {
			counts[reason]++
		}
	}
	if len(counts) == 0 {
		return "0"
	}
	return strings.Join(collect(slices.Sorted(maps.Keys(counts)), func(reason string) string {
		return fmt.Sprintf("%d `%s`", counts[reason], reason)
	}), ", ")
}

func absenceTable(records []Record) string {
	type absence struct {
		*AbsenceResult
		spec Spec // with the duration of this absence
	}
	var all []absence
	for _, r := range records {
		for _, result := range r.Absences {
			spec := r.Spec
			spec.Seconds = result.Seconds
			all = append(all, absence{result, spec})
		}
	}
	slices.SortStableFunc(all, func(a, b absence) int { return compareSpecs(a.spec, b.spec) })

	t := newTable("events per second",
		"absence, s", "system", "clusters", "subscribers", "published meanwhile", "missed",
		"of these without a notice", "duplicated or out of order", "time to catch up, s")
	for _, runs := range group(all, func(a absence) string {
		return fmt.Sprint(a.spec.Load.Rate, a.Seconds, a.spec.System)
	}) {
		figure := func(value func(ledger.Audit) int) string {
			return spread(runs, func(a absence) float64 { return float64(value(a.Audit)) })
		}
		caughtUp := filter(runs, func(a absence) bool { return a.CatchUp > 0 })
		catchUp := spread(caughtUp, func(a absence) float64 { return a.CatchUp.Seconds() })
		if len(caughtUp) < len(runs) {
			catchUp += fmt.Sprintf("; %d not within the time limit", len(runs)-len(caughtUp))
		}
		if slices.ContainsFunc(caughtUp, func(a absence) bool { return a.Audit.Lost > 0 }) {
			catchUp = "events lost"
		}
		spec := runs[0].spec
		clusters := group(runs, func(a absence) string { return fmt.Sprint(a.spec.Seed) })
		t.row(formatNumber(float64(spec.Load.Rate)), fmt.Sprint(spec.Seconds), systemNames[spec.System],
			fmt.Sprint(len(clusters)), fmt.Sprint(len(runs)),
			figure(func(a ledger.Audit) int { return a.Expected }),
			figure(func(a ledger.Audit) int { return a.Lost }),
			figure(func(a ledger.Audit) int { return a.LostSilently }),
			figure(anomalies), catchUp)
	}
	return t.String()
}

func keyTable(records []Record) string {
	t := newTable("system", "runs in which the isolated side's write was acknowledged",
		"the other side's write was acknowledged",
		"all nodes returned the same value at the end")
	for _, runs := range group(filter(records, func(r Record) bool {
		return r.Spec.Scene == OneKey
	}), bySceneAndTarget) {
		count := func(holds func(*FaultResult) bool) string {
			return countRuns(runs, func(r Record) bool { return holds(r.Fault) })
		}
		t.row(systemAndTarget(runs[0].Spec),
			count(func(f *FaultResult) bool { return f.TargetAcknowledgements > 0 }),
			count(func(f *FaultResult) bool { return f.Stored.Acknowledged > f.TargetAcknowledgements }),
			count(func(f *FaultResult) bool {
				return f.ReadErrors == nil && slices.Min(f.Values) == slices.Max(f.Values)
			}))
	}
	return t.String()
}
