package safety

import (
	"cmp"
	"fmt"
	"slices"
)

// Options are the operator's choices for a check.
type Options struct {
	// AcceptLackOfCapacity allows a stop that makes other nodes evict or refuse events. A missing
	// copy remains an obstacle, unless a full budget has evicted it.
	AcceptLackOfCapacity bool
}

// Verdict is the result of a check.
type Verdict struct {
	Obstacles, Notes []Finding
	// IsLoneNode is set if the cluster has one node. What a stop would lose is then a note, because
	// no waiting could prevent it.
	IsLoneNode bool
}

// IsSafe reports whether the check has found no obstacle.
func (v Verdict) IsSafe() bool { return len(v.Obstacles) == 0 }

// String returns the obstacles in one line, or "".
func (v Verdict) String() string { return Describe(v.Obstacles) }

// IsUnsettled reports whether some report has that flag.
func IsUnsettled(reports []Report) bool {
	return slices.ContainsFunc(reports, func(r Report) bool { return r.IsUnsettled })
}

// Evaluate combines the reports of all nodes. It takes the absences from the first report that has
// any.
func Evaluate(reports []Report, o Options) Verdict {
	var all []Finding
	if i := slices.IndexFunc(reports, func(r Report) bool { return len(r.Absences) > 0 }); i >= 0 {
		all = slices.Clone(reports[i].Absences)
	}
	for _, r := range reports {
		all = append(all, r.Findings...)
	}

	if !IsUnsettled(reports) {
		all = append(all, findRealmsOnOneNode(reports)...)
		for _, r := range reports {
			for _, b := range r.Budgets {
				all = append(all, evaluateBudget(r.Node, b, reports)...)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b Finding) int {
		// NeedsOperator precedes Pending.
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Text, b.Text), cmp.Compare(a.Kind, b.Kind))
	})

	v := Verdict{IsLoneNode: len(reports) == 1}
	for _, f := range slices.CompactFunc(all, isSameProblem) {
		switch {
		case f.Kind == Note:
			v.Notes = append(v.Notes, f)
		case f.Kind == LacksCapacity && o.AcceptLackOfCapacity:
			v.Notes = append(v.Notes, Finding{Kind: Note, Node: f.Node, Text: f.Text + ", because of " + f.Limit})
		default:
			v.Obstacles = append(v.Obstacles, f)
		}
	}

	return v
}

func isSameProblem(a, b Finding) bool {
	return a.Node == b.Node && a.Text == b.Text && (a.Kind == Note) == (b.Kind == Note)
}

// findRealmsOnOneNode returns an obstacle for the first realm whose retained events all nodes but
// one would drop.
func findRealmsOnOneNode(reports []Report) []Finding {
	counts := map[string]int{}
	for _, r := range reports {
		for _, realm := range r.UnservedRealms {
			counts[realm]++
			if counts[realm] == len(reports)-1 {
				text := fmt.Sprintf(
					"the retained events of realm %q lack a copy, because only one node serves it", realm)
				return []Finding{{Kind: NeedsOperator, Text: text, Remedy: ReloadRemedy}}
			}
		}
	}

	return nil
}
