package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/raw"
	"kleeblatt/chaos/scenario"
)

// unbuilt is what the plan of this evaluation names and no scenario does: no run can fill these gaps.
var unbuilt = []string{
	"Not covered: A1 for `raft-paper` with more than 3 nodes, A2 with a flapping link, L3 and L4 with 20 to 100 clients, and L5 with 100 clients.",
	"Not covered: H1 with payloads other than 64 bytes, or with publishers and subscribers on the same node of a cluster.",
	"Not covered: H2 with shared registrations or a crashing callee, and M1 per session and per subscription.",
	"Not covered: C1 at fixed rates from 10 to 10,000 changes per second, and Q over TLS, over QUIC or with packet loss.",
	"Not covered: Raft with linearizable reads or a log on disk, and Emitter from the 2019 paper.",
}

// apartWanted is for how long the plan wants a cluster to be cut in two, in seconds.
const apartWanted = 3600

// want is a cell of the plan.
type want struct {
	spec   *scenario.Spec
	system string
	nodes  int
	runs   int
}

// planned are the cells of a full evaluation.
func planned() (all []*want) {
	cells, err := scenario.Plan(raw.Full, "", 0)
	if err != nil { // the systems' files are in this program
		panic(err)
	}
	for _, c := range cells {
		i := slices.IndexFunc(all, func(w *want) bool { return w.spec == c.Spec && w.system == c.System && w.nodes == c.Nodes })
		if i < 0 {
			i = len(all)
			all = append(all, &want{spec: c.Spec, system: c.System, nodes: c.Nodes})
		}
		all[i].runs++
	}
	return all
}

// has is how many runs that count there are of a cell.
func (b *Book) has(w *want, length string) int {
	if c := b.chapter(w.spec.ID); c != nil {
		for _, t := range c.Tables {
			if x := t.Cell(w.system); t.Length == length && x != nil && x.Nodes == w.nodes {
				return len(x.Runs)
			}
		}
	}
	return 0
}

// absent are the systems of the plan that no run has, not even one that does not count.
func (b *Book) absent(plan []*want) (systems []string) {
	seen := map[string]bool{}
	b.each(func(r *raw.Run) { seen[r.Header.System] = true })
	for _, r := range b.Void {
		seen[r.Header.System] = true
	}
	for _, w := range plan {
		if !seen[w.system] {
			seen[w.system] = true
			systems = append(systems, w.system)
		}
	}
	return systems
}

// gaps says what was not run, does not count, or was never built.
func (b *Book) gaps() (lines []string) {
	plan := planned()
	for _, r := range b.Void {
		if why, ok := strings.CutPrefix(r.Void, scenario.Skipped); ok && slices.ContainsFunc(plan, func(w *want) bool { return w.system == r.Header.System }) {
			lines = append(lines, fmt.Sprintf("`%s` was skipped: %s.", r.Header.System, why))
			plan = slices.DeleteFunc(plan, func(w *want) bool { return w.system == r.Header.System })
		}
	}
	if absent := b.absent(plan); len(absent) > 0 {
		lines = append(lines, fmt.Sprintf("There are no runs for `%s`.", strings.Join(absent, "`, `")))
		plan = slices.DeleteFunc(plan, func(w *want) bool { return slices.Contains(absent, w.system) })
	}
	for _, s := range scenario.All {
		var none, few, short []*want
		all := 0
		for _, w := range plan {
			if w.spec != s {
				continue
			}
			all++
			switch full := b.has(w, raw.Full); {
			case full == 0 && b.has(w, raw.Short) > 0:
				short = append(short, w)
			case full == 0:
				none = append(none, w)
			case full < w.runs:
				few = append(few, w)
			}
		}
		switch {
		case len(none) == all && b.chapter(s.ID) == nil:
			lines = append(lines, fmt.Sprintf("%s (%s) was not run.", s.ID, s.Title))
			continue
		case len(none) > 0:
			lines = append(lines, fmt.Sprintf("%s: no valid run for %s.", s.ID, inWords(none)))
		}
		if len(short) > 0 {
			lines = append(lines, fmt.Sprintf("%s: only short runs for %s.", s.ID, inWords(short)))
		}
		if len(few) > 0 {
			lines = append(lines, fmt.Sprintf("%s: fewer than the %d planned runs for %s.", s.ID, few[0].runs, inWords(few)))
		}
	}
	for _, r := range b.Void {
		if strings.HasPrefix(r.Void, scenario.Skipped) {
			continue
		}
		why := r.Void
		if !r.Done {
			why = "it was interrupted"
		}
		lines = append(lines, fmt.Sprintf("`%s` is invalid: %s.", r.File, why))
	}
	if v, ok := b.value("R1", ours, "apart for", 0); ok && v.Median < apartWanted {
		lines = append(lines, fmt.Sprintf("R1: the partition lasted %s. A one-hour partition, after which both protocols transfer full state instead of changes, was not run.", brief(v)))
	}
	return append(lines, unbuilt...)
}

// inWords names cells: each system with its numbers of nodes.
func inWords(cells []*want) string {
	var words []string
	for i := 0; i < len(cells); {
		system := cells[i].system
		var nodes []string
		for ; i < len(cells) && cells[i].system == system; i++ {
			nodes = append(nodes, fmt.Sprint(cells[i].nodes))
		}
		what := "nodes"
		if len(nodes) == 1 && nodes[0] == "1" {
			what = "node"
		}
		words = append(words, fmt.Sprintf("`%s` with %s %s", system, strings.Join(nodes, ", "), what))
	}
	return strings.Join(words, "; ")
}
