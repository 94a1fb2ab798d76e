package continuity

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/lab/figure"
)

// maxContextLines bounds the timeline that is printed with a violation. timeline.log has all of it.
const maxContextLines = 40

// sceneAt returns the scene of a moment in the run, or nil before the first one.
func (l *ledger) sceneAt(at time.Duration) *scene {
	i := slices.IndexFunc(l.scenes, func(s *scene) bool { return s.includes(at) })
	if i < 0 {
		return nil
	}
	return l.scenes[i]
}

// explain describes a violation, with the faults of its scene and the statuses
// and notices of its subscriber and publisher.
func (l *ledger) explain(v violation) string {
	s := l.sceneAt(v.at)
	involved := []*account{l.clients[v.client]}
	text := fmt.Sprintf("%s at %v in scene %d (%s: %s): %v",
		v.rule, figure.Short(v.at), s.number, s.kind, s.guarantee, involved[0])
	if v.publisher != noClient && v.publisher != v.client {
		involved = append(involved, l.clients[v.publisher])
		text += fmt.Sprint(", from ", involved[1])
	}
	lines := timeline(s, involved)
	if len(lines) > maxContextLines {
		lines = append(lines[:maxContextLines], "… (timeline.log has the rest)")
	}
	return text + ": " + v.text + "\n    " + strings.Join(lines, "\n    ")
}

// timeline merges the steps of a scene with the statuses and notices of some clients.
func timeline(s *scene, clients []*account) (lines []string) {
	steps := slices.Clone(s.timeline)
	for _, a := range clients {
		start := step{s.began, ""}
		for i, e := range a.history {
			switch {
			case e.at < s.began && e.Type == recordConnected:
				start.text = fmt.Sprintf("%v is at n%d", a, nodeOfURL(e.URL))
			case e.Type == recordFailed && i > 0 && a.history[i-1].Type == recordFailed:
				// the first of a series is enough
			case s.includes(e.at):
				steps = append(steps, step{e.at, fmt.Sprintf("client %d: %v", a.Client, e.record)})
			}
		}
		if start.text != "" {
			steps = append(steps, start)
		}
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	for _, x := range steps {
		lines = append(lines, fmt.Sprintf("%-10v %s", figure.Short(x.at), x.text))
	}
	return lines
}

// writeTimeline writes every scene with its violations and the statuses and notices of all clients.
func writeTimeline(file string, l *ledger) error {
	var b strings.Builder
	fmt.Fprintln(&b, "times count from", l.epoch.Format(time.RFC3339Nano))
	for _, a := range l.clients {
		fmt.Fprintln(&b, a, a.Patterns)
	}
	for _, s := range l.scenes {
		fmt.Fprintf(&b, "\nscene %d (%s: %s)\n%s\n",
			s.number, s.kind, s.guarantee, strings.Join(timeline(s, l.clients), "\n"))
		for _, v := range l.audit(s).violations {
			fmt.Fprintf(&b, "VIOLATION %s at %v: client %d, publisher %d: %s\n",
				v.rule, figure.Short(v.at), v.client, v.publisher, v.text)
		}
	}
	return os.WriteFile(file, []byte(b.String()), 0o644)
}
