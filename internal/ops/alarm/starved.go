package alarm

import (
	"fmt"
	"time"
)

const (
	// StallPeriod is the time that Facts.Stalls and Facts.StalledFor cover.
	StallPeriod = 15 * time.Second
	// minStarvedStalls keeps a single pause, such as the migration of a virtual machine, from
	// raising an alarm.
	minStarvedStalls = 3

	starvationChecks = "the CPU limit of its container, swapping, and other processes or virtual machines on its host"
)

var nodeStarvedRule = rule{
	name: "node_starved", severity: Warning, clearAfter: flapHoldTime,
	remedyText: "Check " + starvationChecks +
		". If that takes time, stop the node, so that its clients move to the others",
	detectConditions: func(f, _ *Facts, found func(condition)) {
		if isStarved(f) {
			found(condition{text: fmt.Sprintf(
				"node %s is starved of CPU: its process has recently been paused %d times, for %v in total",
				f.Name, f.Stalls, f.StalledFor.Round(time.Second))})
		}
	},
}

func isStarved(f *Facts) bool { return f.Stalls >= minStarvedStalls && f.StalledFor >= StallPeriod/5 }

// stallsExplainDiskLag reports whether commits were late only because the process was not running.
// The factor allows for the part of a stall that precedes the timer that detects it.
func stallsExplainDiskLag(f *Facts) bool {
	return f.DiskError == "" && f.Stalls > 0 && f.DiskLag < 2*(f.StalledFor+time.Second)
}
