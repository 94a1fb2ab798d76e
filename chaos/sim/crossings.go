package sim

import (
	"fmt"
	"io"

	"kleeblatt/internal/session/crossing"
)

// whyNotCrossed returns the reason for which no message can meet both a wait and an obstacle, or
// "".
func whyNotCrossed(w crossing.Wait, o crossing.Obstacle) string {
	switch {
	case w == crossing.ForLogin:
		return "a client sends no request before WELCOME"
	case o == crossing.LoneDrain:
		return "the pause of a lone drain never ends, so no message gets its turn afterwards"
	case w == crossing.ForRetention && o == crossing.FullInbox:
		return "the node does not read ahead during a retention"
	}
	return ""
}

// printCrossings writes a table with a column for each reason to wait. The impossible pairs refer
// to their reasons below it.
func printCrossings(out io.Writer, counts *crossing.Counts) {
	fmt.Fprintf(out, "%-20s", "a wait for")
	for w := crossing.NoWait + 1; w < crossing.WaitCount; w++ {
		fmt.Fprintf(out, "%14s", w)
	}

	marks := map[string]string{}
	notes := ""
	for o := range crossing.ObstacleCount {
		fmt.Fprintf(out, "\n%-20s", o)
		for w := crossing.NoWait + 1; w < crossing.WaitCount; w++ {
			reason := whyNotCrossed(w, o)
			if reason == "" {
				fmt.Fprintf(out, "%14d", counts[w][o])
				continue
			}

			if marks[reason] == "" {
				marks[reason] = fmt.Sprintf("(%c)", 'a'+len(marks))
				notes += fmt.Sprintln(marks[reason], reason)
			}
			fmt.Fprintf(out, "%14s", marks[reason])
		}
	}
	fmt.Fprint(out, "\n", notes)
}

// missingCrossings describes the pairs that have never met, although they can.
func missingCrossings(counts *crossing.Counts) (list []string) {
	for w := crossing.NoWait + 1; w < crossing.WaitCount; w++ {
		for o := range crossing.ObstacleCount {
			if counts[w][o] == 0 && whyNotCrossed(w, o) == "" {
				list = append(list, fmt.Sprintf("a wait for %q has never met %q", w, o))
			}
		}
	}
	return list
}
