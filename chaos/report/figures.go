package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/scenario"
)

// Figures are all tables, scenario by scenario.
func (b *Book) Figures() []byte {
	p := &page{}
	p.WriteString("# Evaluation figures\n")
	p.say(fmt.Sprintf("This page lists all figures of the [evaluation](%s). Each figure is the median of its runs, followed by (minimum..maximum). With an even number of runs, the median is the lower of the two middle values.", TextFile))
	p.say("The tables omit background load and time to readiness. They list unexpected node exits only if any occurred.")
	p.head(2, "Method")
	p.list(b.method())
	p.leftSheet(b.tested())
	for _, c := range b.Chapters {
		p.head(2, c.Spec.ID+": "+c.Spec.Title)
		p.say(c.Spec.Asks)
		p.say("Load: " + c.Spec.Offered + ".")
		if c.Spec.Note != "" {
			p.say(c.Spec.Note)
		}
		for _, t := range c.Tables {
			p.say("**" + t.heading() + "**")
			p.sheet(t.table())
		}
	}
	if wins := b.raftWins(); len(wins) > 0 {
		p.head(2, "Where Raft's figures are better")
		p.say(winners)
		p.list(wins)
	}
	return []byte(p.String())
}

// table is the table's sheet: the figure's name with its unit, then a value per system.
func (t *Table) table() *Sheet {
	s := &Sheet{Head: []string{""}}
	for _, c := range t.Cells {
		s.Head = append(s.Head, c.label())
	}
	for _, name := range t.Names() {
		if t.quiet(name) {
			continue
		}
		var values []Value
		for _, c := range t.Cells {
			v, ok := c.Value(name)
			if !ok {
				v.Of = -1
			}
			values = append(values, v)
		}
		s.Rows = append(s.Rows, row(displayName(name), values))
	}
	return s
}

// row has one unit for all its values: that of the least one.
func row(name string, values []Value) []string {
	large := !slices.ContainsFunc(values, func(v Value) bool { return v.Of >= 0 && (v.Unit != "bytes" || v.Least < million) })
	cells := []string{name}
	for _, v := range values {
		if v.Of < 0 {
			cells = append(cells, "–")
			continue
		}
		if large {
			v = scaled(v)
		}
		if u := unit(v); u != "" {
			cells[0] = fmt.Sprintf("%s (%s)", name, strings.TrimSpace(u))
		}
		cells = append(cells, v.String())
	}
	return cells
}

// quiet says that a figure has nothing to tell a reader of this table.
func (t *Table) quiet(name string) bool {
	switch name {
	case scenario.Idle, "cold start: all ready":
		return true
	case "a node ended by itself":
		return !slices.ContainsFunc(t.Cells, func(c *Cell) bool { v, _ := c.Value(name); return v.Most > 0 })
	}
	return false
}

// heading says what the runs of a table were.
func (t *Table) heading() string {
	least, most := 0, 0
	var seconds float64
	for i, c := range t.Cells {
		n := len(c.Runs)
		if i == 0 || n < least {
			least = n
		}
		most = max(most, n)
		seconds = c.Runs[0].Header.Seconds
	}
	runs := plural(most, "run")
	if least != most {
		runs = fmt.Sprintf("%d to %s", least, runs)
	}
	return fmt.Sprintf("%s, %s of %s s (%s length)", plural(t.Nodes, "node"), runs, Number(seconds), t.Length)
}
