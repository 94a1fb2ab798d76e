package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
)

// systems returns the systems of all tables, in the scenario's order.
func (c *Chapter) systems() (names []string) {
	for _, t := range c.Tables {
		for _, cell := range t.Cells {
			if !slices.Contains(names, cell.System) {
				names = append(names, cell.System)
			}
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return rank(c.Spec, a) - rank(c.Spec, b) })
	return names
}

// conditions returns the phrases that describe a table's runs.
func (t *Table) conditions() []string {
	return append(strings.Split(t.Parameters.String(), ", "), "commit "+t.Commit, "on "+describe(t.Machine))
}

// isShared reports whether a condition holds for all tables.
func isShared(tables []*Table, condition string) bool {
	return !slices.ContainsFunc(tables, func(t *Table) bool { return !slices.Contains(t.conditions(), condition) })
}

// label returns the conditions that tell a table from the others.
func (c *Chapter) label(t *Table) string {
	own := slices.DeleteFunc(t.conditions(), func(condition string) bool { return isShared(c.Tables, condition) })
	if len(own) == 0 {
		return "no delay" // the only parameter that has no phrase when it is zero
	}
	return strings.Join(own, ", ")
}

// sharedParameters describes the parameters that all tables have in common.
func sharedParameters(tables []*Table) string {
	phrases := strings.Split(tables[0].Parameters.String(), ", ")
	return strings.Join(slices.DeleteFunc(phrases, func(p string) bool { return !isShared(tables, p) }), ", ")
}

// headlines returns the main figures, with a column for each system. In a sweep, each figure has a
// row for each table.
func (c *Chapter) headlines() *Sheet {
	systems := c.systems()
	isSweep := len(c.Tables) > 1
	s := &Sheet{Head: append([]string{sharedParameters(c.Tables)}, systems...)}
	if isSweep {
		s.Head = slices.Insert(s.Head, 1, "")
	}

	for _, headline := range c.Spec.Headlines {
		previousLabel := ""
		for _, t := range c.Tables {
			values, ok := t.values(systems, headline.Figure)
			if !ok {
				continue
			}

			cells := row(headline.Label, values)
			if cells[0] == previousLabel {
				cells[0] = ""
			} else {
				previousLabel = cells[0]
			}
			if isSweep {
				cells = slices.Insert(cells, 1, c.label(t))
			}
			s.Rows = append(s.Rows, cells)
		}
	}
	return s
}

// values returns a figure for each system. ok is false if none has it.
func (t *Table) values(systems []string, figure string) (values []Value, ok bool) {
	values = make([]Value, len(systems))
	for i, system := range systems {
		if cell := t.Cell(system); cell != nil {
			values[i], _ = cell.Value(figure)
		}
		ok = ok || values[i].Runs > 0
	}
	return values, ok
}

// command returns the command that runs a scenario with the parameters of the tables.
func command(spec *scenario.Spec, tables []*Table) string {
	var nodes []int
	var splits, delays, durations []string
	for _, t := range tables {
		nodes = append(nodes, t.Nodes)
		splits = append(splits, string(t.Split))
		delays = append(delays, t.Delay.String())
		durations = append(durations, t.Duration.String())
	}

	words := "bin/kleeblatt-chaos evaluate " + spec.Name
	if spec.Network {
		words = "sudo " + words
	}
	if len(tables) == 0 || spec.IsStatic {
		return words
	}

	if tables[0].Split != "" && len(distinct(nodes)) == 1 {
		words += " --split " + list(splits)
	} else {
		words += " --nodes " + list(nodes)
	}
	if list(delays) != "0s" {
		words += " --delay " + list(delays)
	}
	return words + " --duration " + list(durations)
}

// distinct returns the values without repetitions, in their order.
func distinct[T comparable](values []T) (found []T) {
	for _, v := range values {
		if !slices.Contains(found, v) {
			found = append(found, v)
		}
	}
	return found
}

func list[T comparable](values []T) string {
	var words []string
	for _, v := range distinct(values) {
		words = append(words, fmt.Sprint(v))
	}
	return strings.Join(words, ",")
}
