package report

import "fmt"

// State is whether a system has a property. The package no longer decides that, so it only returns
// [Open].
type State int

// The states.
const (
	Open State = iota
	Yes
	No
)

// Verdict holds the measured figures for a topic. [Book.Verdicts] sets only ID, Property and Sheet.
type Verdict struct {
	ID, Property string
	Does         string
	Gossip, Raft State
	Answered     bool
	Sentence     string
	Sheet        *Sheet
	Side         string
	Objection    string
	Answer       string
}

// Says returns "open".
//
// Deprecated: Read the figures in Sheet.
func (v *Verdict) Says() string { return "open" }

// Class returns "open".
//
// Deprecated: Read the figures in Sheet.
func (v *Verdict) Class() string { return "open" }

// Verdicts returns the figures of the scenarios about each topic, without a judgement.
//
// Deprecated: Use [Book.Chapters] or [Book.Figures].
func (b *Book) Verdicts() []*Verdict {
	return []*Verdict{
		{
			ID:       "T1",
			Property: "Service during a partition",
			Sheet:    b.allFigures("A2", ownerScenario, noMajorityScenario, leaderScenario),
		},
		{ID: "T1b", Property: "Owners of a procedure during a partition", Sheet: b.allFigures("A2", ownerScenario)},
		{ID: "T2", Property: "Session churn with more nodes", Sheet: b.allFigures("C1", capacityScenario)},
		{ID: "T3", Property: "Events right after SUBSCRIBED", Sheet: b.allFigures("C2", farScenario)},
		{ID: "T4", Property: "Frames between nodes per publication", Sheet: b.allFigures("S1")},
		{ID: "T5", Property: "Memory after subscription churn", Sheet: b.allFigures("M1")},
		{ID: "T5b", Property: "Unexpected node exits", Sheet: b.allFigures("A1")},
		{ID: "T6", Property: "Availability while nodes crash", Sheet: b.allFigures("L1", "A1")},
	}
}

// allFigures returns one sheet with every figure of the scenarios.
func (b *Book) allFigures(ids ...string) *Sheet {
	var items []item
	for _, id := range ids {
		for _, t := range b.tables(id) {
			for _, name := range t.Names() {
				label := fmt.Sprintf("%s, %s: %s", id, plural(t.Nodes, "node"), displayName(name))
				items = append(items, item{label: label, id: id, figure: name, nodes: t.Nodes})
			}
		}
	}
	return b.sheet("figure", items)
}

// Point is a figure of both protocols.
//
// Deprecated: Use [Cell.Value]. Nothing returns a Point.
type Point struct {
	Label        string
	Gossip, Raft Value
	Better       string
}

// String returns the label and both medians.
func (p Point) String() string {
	return fmt.Sprintf("%s: gossip %s, Raft %s", p.Label, brief(p.Gossip), brief(p.Raft))
}
