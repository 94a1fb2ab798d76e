package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
)

// table returns a sheet with a row for each figure and a column for each
// system.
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

// row formats values in one common unit, which the smallest of them determines.
func row(name string, values []Value) []string {
	large := !slices.ContainsFunc(values, func(v Value) bool {
		return v.Of >= 0 && (v.Unit != "bytes" || v.Least < million)
	})
	cells := []string{name}
	for _, v := range values {
		if v.Of < 0 {
			cells = append(cells, absent)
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

// quiet reports whether a figure is omitted from the table because it is not
// informative.
func (t *Table) quiet(name string) bool {
	switch name {
	case scenario.Idle, "cold start: all ready":
		return true
	case "a node ended by itself":
		return !slices.ContainsFunc(t.Cells, func(c *Cell) bool {
			v, _ := c.Value(name)
			return v.Most > 0
		})
	}
	return false
}

// heading describes the table's cluster size, number of runs and duration.
func (t *Table) heading() string {
	least := 0
	most := 0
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
