package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
)

// Warnings returns the sentences with which a report begins: which results are missing because the
// machine was saturated, and which for other reasons.
func (b *Book) Warnings() (sentences []string) {
	type omission struct{ what, reason string }
	var order []omission
	systems := map[omission][]string{}
	saturated := 0
	repeated := 0 // saturated runs that a valid one has replaced

	for _, r := range b.Void {
		if strings.HasPrefix(r.Void, scenario.Saturated) {
			isRepeated := slices.ContainsFunc(b.validRunsLike(r), func(valid *raw.Run) bool {
				return valid.Header.Seed == r.Header.Seed
			})
			if isRepeated {
				repeated++
			} else {
				saturated++
			}
			continue
		}
		if len(b.validRunsLike(r)) > 0 {
			continue
		}

		h := &r.Header
		o := omission{
			what:   fmt.Sprintf("%s (%v)", h.Scenario, scenario.ParametersOf(h)),
			reason: oneCell.Replace(cmp.Or(r.Void, "interrupted")),
		}
		if systems[o] == nil {
			order = append(order, o)
		}
		if !slices.Contains(systems[o], h.System) {
			systems[o] = append(systems[o], h.System)
		}
	}

	if saturated > 0 {
		sentences = append(sentences, fmt.Sprintf(
			"The machine was saturated in %d of %s. Those are not valid, and their figures are left out. "+
				"Stop other programs or use fewer nodes, and run the same command again.",
			saturated, plural(len(b.Void)-repeated+len(b.runs()), "run")))
	}
	for _, o := range order {
		sentences = append(sentences,
			fmt.Sprintf("%s has no result with %s: %s.", o.what, strings.Join(systems[o], ", "), o.reason))
	}
	return sentences
}

// validRunsLike returns the valid runs that have the scenario, system and parameters of r.
func (b *Book) validRunsLike(r *raw.Run) []*raw.Run {
	return slices.DeleteFunc(b.runs(), func(valid *raw.Run) bool {
		return valid.Header.Scenario != r.Header.Scenario || valid.Header.System != r.Header.System ||
			scenario.ParametersOf(&valid.Header) != scenario.ParametersOf(&r.Header)
	})
}
