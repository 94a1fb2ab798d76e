package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
)

// omissions returns sentences about the results that are missing, with the reasons. A report begins
// with them, because the scenarios without a partition alone would suggest that the protocols
// behave alike.
func (b *Book) omissions() (sentences []string) {
	if b.lacksOwners() {
		sentences = append(sentences,
			"The partition was not measured, so this report does not show the main difference between gossip and Raft.")
	}
	type omission struct{ id, reason string }
	var order []omission
	systems := map[omission][]string{}
	valid := b.runs()
	for _, r := range b.Void {
		h := &r.Header
		if slices.ContainsFunc(valid, func(v *raw.Run) bool {
			return v.Header.Scenario == h.Scenario && v.Header.System == h.System && v.Header.Nodes == h.Nodes
		}) {
			continue
		}
		o := omission{h.Scenario, oneCell.Replace(cmp.Or(r.Void, "interrupted"))}
		if systems[o] == nil {
			order = append(order, o)
		}
		if !slices.Contains(systems[o], h.System) {
			systems[o] = append(systems[o], h.System)
		}
	}
	for _, o := range order {
		sentences = append(sentences, fmt.Sprintf("%s (%s) with %s: %s.",
			o.id, scenario.Find(o.id).Title, strings.Join(systems[o], ", "), o.reason))
	}
	var unstarted []string
	for _, c := range scenario.Published("", 1) {
		if b.chapter(c.Spec.ID) == nil && !b.hasVoidRun(c.Spec.ID) {
			unstarted = append(unstarted, c.Spec.ID)
		}
	}
	if len(unstarted) > 0 {
		sentences = append(sentences,
			strings.Join(slices.Compact(unstarted), ", ")+": not selected, or the evaluation ended early.")
	}
	return sentences
}

// lacksOwners reports whether the scenario of the main chart was selected, but has no valid run.
func (b *Book) lacksOwners() bool {
	return b.chapter(ownerScenario) == nil && b.hasVoidRun(ownerScenario)
}

func (b *Book) hasVoidRun(id string) bool {
	return slices.ContainsFunc(b.Void, func(r *raw.Run) bool { return r.Header.Scenario == id })
}
