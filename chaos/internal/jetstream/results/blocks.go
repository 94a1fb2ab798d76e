package results

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Blocks reads the raw results in dir, and returns Markdown tables by name. A key that ends in ".svg" is the file name of
// a chart. The map is empty if dir has no results. The output does not depend on the order of the records.
func Blocks(dir string) (map[string]string, error) {
	records, err := Read(dir)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	slices.SortStableFunc(records, func(a, b Record) int { return compareSpecs(a.Spec, b.Spec) })
	completed := filter(records, func(r Record) bool { return r.Failure == "" })
	return map[string]string{
		"jetstream-conditions":    conditionsTable(records),
		"jetstream-summary":       summaryTable(completed),
		"jetstream-steady":        steadyTable(completed),
		"jetstream-stalls":        stallTable(completed),
		"jetstream-partitions":    partitionTable(completed),
		"jetstream-losses":        lossTable(completed),
		"jetstream-absences":      absenceTable(completed),
		"jetstream-key":           keyTable(completed),
		"evaluation-timeline.svg": timelineChart(completed),
	}, nil
}

var (
	sceneOrder  = []Scene{Steady, Kill, MachineLoss, Pause, RollingRestart, Partition, Destroy, KillAll, PowerLoss, OneKey, Absence}
	systemOrder = []System{Kleeblatt, Memory, MemoryPerNode, RePublish, File, FileSync}
	systemNames = map[System]string{
		Kleeblatt:     "kleeblatt",
		Memory:        "JetStream, memory",
		MemoryPerNode: "JetStream, memory, stream per node",
		RePublish:     "JetStream, memory, RePublish",
		File:          "JetStream, file",
		FileSync:      "JetStream, file, sync always",
	}
)

func compareSpecs(a, b Spec) int {
	return cmp.Or(
		cmp.Compare(slices.Index(sceneOrder, a.Scene), slices.Index(sceneOrder, b.Scene)),
		cmp.Compare(a.Load.Rate, b.Load.Rate),
		cmp.Compare(a.Load.Subscribers, b.Load.Subscribers),
		cmp.Compare(a.Load.Bytes, b.Load.Bytes),
		cmp.Compare(a.DelayMillis, b.DelayMillis),
		cmp.Compare(a.Seconds, b.Seconds),
		cmp.Compare(slices.Index(systemOrder, a.System), slices.Index(systemOrder, b.System)),
		cmp.Compare(a.Seed, b.Seed),
	)
}

// sceneName describes the fault or the load of a run.
func sceneName(s Spec) string {
	switch s.Scene {
	case Steady:
		return loadName(s)
	case Kill:
		return fmt.Sprintf("kill -9 of a node, restart after %d s", s.Seconds)
	case MachineLoss:
		return "silent loss of a machine"
	case Pause:
		return fmt.Sprintf("a node pauses for %d s", s.Seconds)
	case RollingRestart:
		return "rolling restart"
	case Partition:
		return fmt.Sprintf("a node is isolated for %d s", s.Seconds)
	case Destroy:
		return fmt.Sprintf("a node is isolated for %d s, then destroyed", s.Seconds)
	case KillAll:
		return "kill -9 of all nodes"
	case PowerLoss:
		return "all machines lose power"
	}
	return string(s.Scene)
}

func loadName(s Spec) string {
	name := fmt.Sprintf("%d rooms of %d", s.Load.Topics, s.Load.Subscribers)
	if s.Load.Subscribers == 1 {
		name = fmt.Sprintf("%d pairs", s.Load.Topics)
	} else if s.Load.Topics == 1 {
		name = fmt.Sprintf("1 to %d", s.Load.Subscribers)
	}
	if s.Load.Rate == 0 {
		name += ", saturated"
	} else {
		name += ", " + formatNumber(float64(s.Load.Rate)) + "/s"
	}
	name += ", " + formatNumber(float64(s.Load.Bytes)) + " bytes"
	if s.DelayMillis > 0 {
		name += fmt.Sprintf(", %d ms between nodes", s.DelayMillis)
	}
	return name
}

// targetName tells which kind of node a fault hit. It is empty if the system or the scene makes no such difference.
func targetName(s Spec) string {
	switch {
	case s.System == Kleeblatt, s.Scene == KillAll, s.Scene == PowerLoss, s.Scene == RollingRestart:
		return ""
	case s.HitsLeader():
		return "leader"
	}
	return "follower"
}

// systemAndTarget names the system, and the kind of node that the fault hit.
func systemAndTarget(s Spec) string {
	return strings.TrimSuffix(systemNames[s.System]+", "+targetName(s), ", ")
}

func conditionsTable(records []Record) string {
	distinct := func(value func(Record) string) string {
		values := collect(records, value)
		slices.Sort(values)
		return strings.Join(slices.Compact(values), "; ")
	}
	idle := func(steady bool) string {
		runs := filter(records, func(r Record) bool { return r.Failure == "" && (r.Spec.Scene == Steady) == steady })
		return spread(runs, func(r Record) float64 { return 100 * r.IdleShare })
	}
	t := newTable("condition", "value")
	t.row("commit", distinct(func(r Record) string {
		commit := fmt.Sprintf("%.8s", r.Conditions.Commit)
		if r.Conditions.Dirty {
			return commit + " with uncommitted changes"
		}
		return commit
	}))
	t.row("date", distinct(func(r Record) string { return r.Started.Format(time.DateOnly) }))
	t.row("versions", distinct(func(r Record) string {
		return fmt.Sprintf("nats-server %s, nats.go %s, %s", r.Conditions.NATSServer, r.Conditions.NATSClient, r.Conditions.Go)
	}))
	t.row("machine", distinct(func(r Record) string { return r.Conditions.Machine }))
	t.row("idle CPU time during steady loads, %", idle(true))
	t.row("idle CPU time during the other runs, %", idle(false))
	t.row("longest scheduling delay in a run with a fault, ms",
		spread(faultRecords(records), func(r Record) float64 { return millis(r.LongestLag) }))
	failed := filter(records, func(r Record) bool { return r.Failure != "" })
	t.row("runs", fmt.Sprintf("%d, of which %d failed", len(records), len(failed)))
	for _, r := range failed {
		t.row(fmt.Sprintf("failed: %s; %s; seed %d", sceneName(r.Spec), systemNames[r.Spec.System], r.Spec.Seed), r.Failure)
	}
	return t.String()
}
