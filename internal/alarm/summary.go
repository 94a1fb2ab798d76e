package alarm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// leftTold is how long the summary mentions a node that said goodbye.
const leftTold = time.Hour

// Summary says how the cluster is: the sentence that an operator reads first.
func Summary(f *Facts, now time.Time) string {
	here, away := []string{f.Name}, []Node(nil)
	var first, then []string
	for _, n := range f.Nodes {
		switch n.State {
		case Reached:
			here = append(here, n.Name)
		case CutOff:
			away = append(away, n)
		case Crashed:
			first = append(first, fmt.Sprintf("%s exited without a graceful shutdown %s ago.", n.Name, Duration(now.Sub(n.Since))))
		case Joining:
			then = append(then, n.Name+" is joining.")
		case Left:
			if ago := now.Sub(n.Since); ago < leftTold {
				then = append(then, fmt.Sprintf("%s shut down %s ago.", n.Name, Duration(ago)))
			}
		}
	}
	slices.Sort(here)
	if len(away) > 0 {
		first = append([]string{cutSentence(here, away, now)}, first...)
	} else {
		first = append(first, wholeSentence(f, here, len(first) > 0))
	}
	return strings.Join(append(first, then...), " ")
}

// wholeSentence tells of the nodes that this one reaches. others says that a node has been named before that it
// does not reach.
func wholeSentence(f *Facts, here []string, others bool) string {
	for _, n := range f.Nodes {
		if n.State == Reached && len(n.Apart) > 0 {
			return fmt.Sprintf("%s has no direct link to %s: other nodes relay their messages.", n.Name, And(n.Apart))
		}
	}
	if others && len(here) > 1 {
		return "The other nodes are connected."
	}
	switch len(here) {
	case 1:
		return "This node is running alone."
	case 2:
		return "Both nodes are connected."
	}
	return fmt.Sprintf("All %d nodes are connected.", len(here))
}

// cutSentence names the smaller side first: that is the one that has been cut off.
func cutSentence(here []string, away []Node, now time.Time) string {
	var names []string
	since, sessions := away[0].Since, 0
	for _, n := range away {
		names = append(names, n.Name)
		sessions += n.Sessions
		if n.Since.Before(since) {
			since = n.Since
		}
	}
	ago := Duration(now.Sub(since))
	if len(here) < len(names) {
		return fmt.Sprintf("%s %s been unreachable from %s for %s. This side keeps serving its clients.", And(here), has(here), And(names), ago)
	}
	text := fmt.Sprintf("%s %s been unreachable from %s for %s.", And(names), has(names), And(here), ago)
	switch {
	case sessions == 1:
		text += " It had 1 client when last seen."
	case sessions > 1 && len(names) == 1:
		text += fmt.Sprintf(" It had %d clients when last seen.", sessions)
	case sessions > 1:
		text += fmt.Sprintf(" They had %d clients when last seen.", sessions)
	}
	return text
}

func has(names []string) string {
	if len(names) == 1 {
		return "has"
	}
	return "have"
}

// namesMax is how many names a sentence bears.
const namesMax = 5

// And lists names: "n1", "n1 and n2", "n1, n2 and n3", "n1, n2, n3, n4 and 9 others".
func And(names []string) string {
	if len(names) > namesMax {
		return fmt.Sprintf("%s and %d others", strings.Join(names[:namesMax-1], ", "), len(names)-namesMax+1)
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// Duration is d as people say it: "40 s", "4 min 10 s", "3 h 5 min", "2 d 4 h".
func Duration(d time.Duration) string {
	s := int64(max(d, 0) / time.Second)
	units := []struct {
		name string
		of   int64
	}{{"d", 24 * 3600}, {"h", 3600}, {"min", 60}, {"s", 1}}
	for i, u := range units {
		if s < u.of || u.of == 1 {
			continue
		}
		text := fmt.Sprintf("%d %s", s/u.of, u.name)
		if next := units[i+1]; s%u.of >= next.of {
			text += fmt.Sprintf(" %d %s", s%u.of/next.of, next.name)
		}
		return text
	}
	return fmt.Sprintf("%d s", s)
}
