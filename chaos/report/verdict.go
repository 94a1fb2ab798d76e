package report

import (
	"fmt"
	"slices"

	"kleeblatt/chaos/raw"
)

// The systems that verdicts are about.
const (
	ours  = "gossip"
	plain = "raft"       // the library's timeouts
	lan   = "raft-lan"   // tuned
	etcd  = "raft-etcd"  // another library
	paper = "raft-paper" // the design of 2019
)

// rivals are the Rafts that stand for Raft: what one of them can do, Raft can do.
var rivals = []string{lan, etcd, plain}

// State says whether a system has a property.
type State int

// The states. Without a run that tells, a property is open.
const (
	Open State = iota
	Yes
	No
)

func has(yes bool) State {
	if yes {
		return Yes
	}
	return No
}

// Verdict is what the figures say of a property that a router may have. Both sides are judged by the same rule.
type Verdict struct {
	ID, Property string
	Does         string // what a router does that has the property: "Both …"
	Gossip, Raft State
	Answered     bool   // a run answers the objection; else the verdict is open
	Sentence     string // that both sides would accept
	Sheet        *Sheet
	Side         string // whose objection it is
	Objection    string
	Answer       string
}

// Says is for whom the property holds.
func (v *Verdict) Says() string {
	switch g, r := v.Gossip, v.Raft; {
	case !v.Answered || g == Open && r == Open:
		return "open"
	case g == Yes && r == Yes:
		return "holds for both"
	case g == No && r == No:
		return "holds for neither"
	case g == Yes && r == No:
		return "holds for gossip"
	case g == No && r == Yes:
		return "holds for Raft"
	case g == Yes:
		return "holds for gossip, open for Raft"
	case r == Yes:
		return "holds for Raft, open for gossip"
	case g == No:
		return "does not hold for gossip, open for Raft"
	}
	return "does not hold for Raft, open for gossip"
}

// Class is that of the verdict's mark on the page.
func (v *Verdict) Class() string {
	switch v.Says() {
	case "holds for both":
		return "both"
	case "holds for gossip":
		return "gossip"
	case "holds for Raft":
		return "raft"
	case "holds for neither":
		return "neither"
	}
	return "open"
}

// raftHas judges Raft by the best of its versions.
func raftHas(judge func(system string) State) State {
	says := Open
	for _, system := range rivals {
		switch judge(system) {
		case Yes:
			return Yes
		case No:
			says = No
		}
	}
	return says
}

// Sheet is a small table: what was measured, then a column for each system.
type Sheet struct {
	Head []string
	Rows [][]string
}

// item is a line of a sheet.
type item struct {
	label, id, figure string
	nodes             int // 0: the fewest that have it
}

// sheet has the medians of these items, and a column for each system that has one of them. What no system has is left out.
func (b *Book) sheet(head string, systems []string, items ...item) *Sheet {
	var used []string
	for _, system := range systems {
		if slices.ContainsFunc(items, func(i item) bool { _, ok := b.value(i.id, system, i.figure, i.nodes); return ok }) {
			used = append(used, system)
		}
	}
	s := &Sheet{Head: append([]string{head}, used...)}
	for _, i := range items {
		row, any := []string{i.label}, false
		for _, system := range used {
			v, ok := b.value(i.id, system, i.figure, i.nodes)
			if any = any || ok; ok {
				row = append(row, brief(v))
			} else {
				row = append(row, "–")
			}
		}
		if any {
			s.Rows = append(s.Rows, row)
		}
	}
	return s
}

func (b *Book) chapter(id string) *Chapter {
	i := slices.IndexFunc(b.Chapters, func(c *Chapter) bool { return c.Spec.ID == id })
	if i < 0 {
		return nil
	}
	return b.Chapters[i]
}

// value is a figure of a scenario: of the full runs where there are some, with the fewest nodes that have it; nodes 0: any.
func (b *Book) value(id, system, name string, nodes int) (Value, bool) {
	c := b.chapter(id)
	if c == nil {
		return Value{}, false
	}
	for _, length := range []string{raw.Full, raw.Short} {
		for _, t := range c.Tables {
			if t.Length != length || nodes > 0 && t.Nodes != nodes {
				continue
			}
			if x := t.Cell(system); x != nil {
				if v, ok := x.Value(name); ok {
					return v, true
				}
			}
		}
	}
	return Value{}, false
}

// cells are those of a system in a scenario, one for each number of nodes, of the full runs where there are some.
func (b *Book) cells(id, system string) (all []*Cell) {
	c := b.chapter(id)
	if c == nil {
		return nil
	}
	for _, length := range []string{raw.Full, raw.Short} {
		for _, t := range c.Tables {
			if x := t.Cell(system); t.Length == length && x != nil {
				all = append(all, x)
			}
		}
		if len(all) > 0 {
			break
		}
	}
	return all
}

// best is the best that a Raft shows of a figure, with as many nodes.
func (b *Book) best(id, name string, nodes int) (best Value, ok bool) {
	for _, system := range rivals {
		v, found := b.value(id, system, name, nodes)
		if found && (!ok || ahead(v, best)) {
			best, ok = v, true
		}
	}
	return best, ok
}

// Verdicts are those of the properties T1 to T6, by fixed rules.
func (b *Book) Verdicts() []*Verdict {
	all := []*Verdict{b.service(), b.owners(), b.scaling(), b.staleness(), b.locality(), b.growth(), b.crash(), b.rejoin()}
	for _, v := range all {
		if !v.Answered && v.Answer == "" {
			v.Answer = "No run addresses this objection."
		}
	}
	return all
}

// plural is a number with its noun.
func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%s %ss", Number(float64(n)), what)
}
