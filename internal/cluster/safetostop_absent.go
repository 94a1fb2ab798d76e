package cluster

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/cluster/safety"
)

// absenceObstacles describes the absent nodes. Waiting may always help, because a node may be about
// to return.
func (sc *stopChecker) absenceObstacles() (all []safety.Finding) {
	if u := sc.membership.unlisted; u != nil {
		return u.describeAbsences()
	}

	stranded := sc.roll.NodeSummary().StrandedNodes
	for _, name := range stranded {
		all = append(all, safety.Finding{
			Kind:   safety.NeedsOperator,
			Text:   "node " + name + " has failed to hand over its events",
			Remedy: "start it with its data directory, or run kleeblatt forget " + name,
		})
	}

	for _, f := range sc.roll.Forecasts() {
		if !slices.Contains(stranded, f.Name) {
			all = append(all, describeForecast(f))
		}
	}
	return all
}

func describeForecast(f roll.Forecast) safety.Finding {
	if f.Objection != "" {
		return safety.Finding{
			Kind:   safety.Pending,
			Text:   "node " + f.Name + " is absent, and will not be forgotten automatically, because " + f.Objection,
			Remedy: "start it, or if it is lost, run kleeblatt forget " + f.Name,
		}
	}

	text := "node " + f.Name + " is absent, and will be forgotten"
	if f.Remaining > 0 {
		text += " within " + formatCoarsely(f.Remaining)
	}
	if f.Condition != "" {
		text += " once " + f.Condition
	}
	return safety.Finding{Kind: safety.Pending, Text: text, Remedy: "start it, or wait"}
}

// formatCoarsely rounds a duration up, because kleeblatt wait prints a line whenever the text
// changes.
func formatCoarsely(d time.Duration) string {
	if d > time.Minute {
		return fmt.Sprintf("%d min", (d+time.Minute-1)/time.Minute)
	}
	return fmt.Sprintf("%d s", (d+10*time.Second-1)/(10*time.Second)*10)
}
