package results

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Blocks reads the raw results in dir, and returns Markdown tables by name. A key that ends in
// ".svg" is the file name of a chart. The map is empty if dir has no results. The output does not
// depend on the order of the records.
func Blocks(dir string) (map[string]string, error) {
	records, err := Read(dir)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	slices.SortStableFunc(records, func(a, b Record) int { return compareSpecs(a.Spec, b.Spec) })
	part := func(p Part) []Record {
		return filter(records, func(r Record) bool { return r.Failure == "" && r.Spec.Part == p })
	}
	completed := part(Recovery)
	return map[string]string{
		"jetstream-conditions":    conditionsTable(records),
		"jetstream-steady":        steadyTable(completed),
		"jetstream-stalls":        stallTable(completed),
		"jetstream-partitions":    partitionTable(completed),
		"jetstream-losses":        lossTable(completed),
		"jetstream-absences":      absenceTable(completed),
		"jetstream-key":           keyTable(completed),
		"jetstream-isolation":     isolationTable(part(Isolation)),
		"jetstream-moves":         movesTable(part(Moves)),
		"disks-safety":            safetyTable(part(DisksSafety)),
		"disks-split":             splitTable(part(DisksSafety)),
		"disks-stall":             disksStallTable(part(DisksStall)),
		"disks-speed":             speedTable(part(DisksSpeed)),
		"regions-waits":           regionWaitsTable(part(Regions)),
		"regions-bulk":            regionBulkTable(part(Regions)),
		"evaluation-timeline.svg": timelineChart(completed),
	}, nil
}

var (
	partOrder  = []Part{Recovery, Isolation, Moves, DisksSafety, DisksStall, DisksSpeed, Regions}
	sceneOrder = []Scene{
		Steady, Kill, MachineLoss, Pause, RollingRestart, Partition, Destroy, KillAll, PowerLoss, LostDisk, LostZone,
		Split, OneKey, Absence, Distance,
	}
	systemOrder = []System{Kleeblatt, Disks, Zones, Memory, MemoryPerNode, RePublish, File, FileSync, FileMoving}
	systemNames = map[System]string{
		Kleeblatt:     "kleeblatt",
		Disks:         "kleeblatt, `disks=2`",
		Zones:         "kleeblatt, zones and TLS",
		Memory:        "JetStream, memory",
		MemoryPerNode: "JetStream, memory, stream per node",
		RePublish:     "JetStream, memory, RePublish",
		File:          "JetStream, file",
		FileSync:      "JetStream, file, sync always",
		FileMoving:    "JetStream, file, the application reconnects",
	}
)

func compareSpecs(a, b Spec) int {
	return cmp.Or(
		cmp.Compare(slices.Index(partOrder, a.Part), slices.Index(partOrder, b.Part)),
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
	case LostDisk:
		return "all machines lose power, and one its disk"
	case LostZone:
		return "one of three zones is lost"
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

// targetName returns the role of the node that a fault hit. It is empty if the system or the scene
// makes no such difference.
func targetName(s Spec) string {
	switch {
	case s.System.IsKleeblatt(), s.Scene == KillAll, s.Scene == PowerLoss, s.Scene == RollingRestart:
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

// conditionsTable has a row for each part, and one for each failed run.
func conditionsTable(records []Record) string {
	t := newTable("part", "commit", "date", "versions", "machine", "idle CPU time, %", "runs")
	for _, runs := range group(records, func(r Record) string { return string(r.Spec.Part) }) {
		distinct := func(value func(Record) string) string {
			values := collect(runs, value)
			slices.Sort(values)
			return strings.Join(slices.Compact(values), "; ")
		}
		failed := filter(runs, func(r Record) bool { return r.Failure != "" })
		t.row(cmp.Or(string(runs[0].Spec.Part), "steady, faults"), distinct(commitName),
			distinct(func(r Record) string { return r.Started.Format(time.DateOnly) }),
			distinct(func(r Record) string {
				return fmt.Sprintf("nats-server %s, nats.go %s, %s",
					r.Conditions.NATSServer, r.Conditions.NATSClient, r.Conditions.Go)
			}),
			distinct(func(r Record) string { return r.Conditions.Machine }),
			spread(runs, func(r Record) float64 { return math.Round(100 * r.IdleShare) }),
			fmt.Sprintf("%d, of which %d failed", len(runs), len(failed)))
		for _, r := range failed {
			t.row("", "", "", "", "", fmt.Sprintf("failed: %s; %s; seed %d",
				sceneName(r.Spec), systemNames[r.Spec.System], r.Spec.Seed), r.Failure)
		}
	}
	return t.String()
}

func commitName(r Record) string {
	commit := fmt.Sprintf("%.8s", r.Conditions.Commit)
	if r.Conditions.Dirty {
		return commit + " with uncommitted changes"
	}
	return commit
}
