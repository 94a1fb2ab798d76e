package report

import (
	"fmt"
	"slices"
	"strings"
)

// table returns a sheet with a row for each figure and a column for each
// system.
func (t *Table) table() *Sheet {
	var systems []string
	for _, c := range t.Cells {
		systems = append(systems, c.System)
	}

	s := &Sheet{Head: append([]string{""}, systems...)}
	for _, name := range t.Names() {
		if values, _ := t.values(systems, name); !t.quiet(name) {
			s.Rows = append(s.Rows, row(displayName(name), values))
		}
	}
	return s
}

// row formats values in one common unit, which the smallest of them determines.
func row(name string, values []Value) []string {
	large := !slices.ContainsFunc(values, func(v Value) bool {
		return v.Runs > 0 && (v.Unit != "bytes" || v.Least < million)
	})
	cells := []string{name}
	for _, v := range values {
		if v.Runs == 0 {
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
	case "cold start: all ready":
		return true
	case "a node ended by itself":
		return !slices.ContainsFunc(t.Cells, func(c *Cell) bool {
			v, _ := c.Value(name)
			return v.Most > 0
		})
	}
	return false
}
