package report

import (
	"slices"
	"time"

	"kleeblatt/chaos/lab/blocks"
)

// absent is the cell for a figure that no run has.
const absent = "–"

// Sheet is a small table with a column of labels, followed by a column for each
// system.
type Sheet struct {
	Head []string
	Rows [][]string
}

// markdown returns the table, or "" if it has no rows.
func (s *Sheet) markdown() string {
	if len(s.Rows) == 0 {
		return ""
	}
	return blocks.Table(s.Head, s.Rows)
}

// item selects a figure for a row of a sheet.
type item struct {
	label, scenario, figure string
	nodes                   int           // 0 selects any
	delay                   time.Duration // 0 selects any
}

// sheet builds a sheet with a row for each item that was measured, and a column
// for each system that has any of them.
func (b *Book) sheet(head string, items []item) *Sheet {
	var systems []string
	for _, i := range items {
		for _, c := range b.cells(i) {
			if !slices.Contains(systems, c.System) {
				systems = append(systems, c.System)
			}
		}
	}
	s := &Sheet{Head: append([]string{head}, systems...)}
	for _, i := range items {
		cells := b.cells(i)
		if len(cells) == 0 {
			continue
		}
		values := make([]Value, len(systems))
		for _, c := range cells {
			values[slices.Index(systems, c.System)], _ = c.Value(i.figure)
		}
		s.Rows = append(s.Rows, row(i.label, values))
	}
	return s
}

// cells returns the cells that have an item's figure.
func (b *Book) cells(i item) (cells []*Cell) {
	for _, t := range b.tables(i.scenario) {
		if (i.nodes != 0 && t.Nodes != i.nodes) || (i.delay != 0 && t.Delay != i.delay) {
			continue
		}
		for _, c := range t.Cells {
			if _, ok := c.Value(i.figure); ok {
				cells = append(cells, c)
			}
		}
		break
	}
	return cells
}

func (b *Book) chapter(name string) *Chapter {
	i := slices.IndexFunc(b.Chapters, func(c *Chapter) bool { return c.Spec.Name == name })
	if i < 0 {
		return nil
	}
	return b.Chapters[i]
}

// tables returns a scenario's tables in the order of their parameters.
func (b *Book) tables(name string) []*Table {
	c := b.chapter(name)
	if c == nil {
		return nil
	}
	return c.Tables
}
