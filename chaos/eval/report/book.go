package report

import (
	"cmp"
	"fmt"
	"slices"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/stats"
)

// Book holds the results of an evaluation, grouped by scenario.
type Book struct {
	Chapters []*Chapter
	Void     []*raw.Run // the invalid runs
}

// Chapter holds the results of one scenario.
type Chapter struct {
	Spec   *scenario.Spec
	Tables []*Table
}

// Conditions are what the runs of a table have in common. Runs that differ in one of them are never
// pooled.
type Conditions struct {
	scenario.Parameters
	Commit  string
	Machine raw.Machine
}

// Table holds the results of a scenario under the same conditions.
type Table struct {
	Spec *scenario.Spec
	Conditions
	Cells []*Cell // in the scenario's order of systems
}

// Cell holds the valid runs of one system in a table.
type Cell struct {
	System string
	Runs   []*raw.Run
}

// Value summarizes one figure over the runs of a cell. Runs is 0 if none has it.
type Value struct {
	System, Name, Unit  string
	Median, Least, Most float64
	Runs, Of            int // the runs that have the figure, and all runs
	Count               int // the number of underlying samples, summed over the runs
}

// Load reads all raw files in a directory.
func Load(dir string) (*Book, error) {
	runs, err := raw.ReadAll(dir)
	if err != nil {
		return nil, err
	}
	if len(runs) == 0 {
		return nil, fmt.Errorf("no raw result files in %s", dir)
	}
	return Bind(runs), nil
}

// Bind groups runs into chapters, tables and cells.
func Bind(runs []*raw.Run) *Book {
	b := &Book{}
	for _, s := range scenario.All {
		c := &Chapter{Spec: s}
		for _, r := range runs {
			if r.Header.Scenario == s.Name {
				if r.Counts() {
					c.add(withLoopBound(r))
				} else {
					b.Void = append(b.Void, r)
				}
			}
		}
		if len(c.Tables) > 0 {
			c.order()
			b.Chapters = append(b.Chapters, c)
		}
	}
	return b
}

// add puts a run into its cell.
func (c *Chapter) add(r *raw.Run) {
	h := &r.Header
	conditions := Conditions{scenario.ParametersOf(h), h.Commit, h.Machine}
	i := slices.IndexFunc(c.Tables, func(t *Table) bool { return t.Conditions == conditions })
	if i < 0 {
		i = len(c.Tables)
		c.Tables = append(c.Tables, &Table{Spec: c.Spec, Conditions: conditions})
	}

	t := c.Tables[i]
	if t.Cell(h.System) == nil {
		t.Cells = append(t.Cells, &Cell{System: h.System})
	}
	cell := t.Cell(h.System)
	cell.Runs = append(cell.Runs, r)
}

// order sorts the tables by their parameters, and their cells by system.
func (c *Chapter) order() {
	slices.SortStableFunc(c.Tables, func(a, b *Table) int {
		return cmp.Or(cmp.Compare(a.Nodes, b.Nodes), cmp.Compare(a.Split, b.Split),
			cmp.Compare(a.Delay, b.Delay), cmp.Compare(a.Duration, b.Duration))
	})
	for _, t := range c.Tables {
		slices.SortStableFunc(t.Cells, func(a, b *Cell) int { return rank(c.Spec, a.System) - rank(c.Spec, b.System) })
	}
}

// rank returns a system's column position. User-defined systems come last.
func rank(s *scenario.Spec, system string) int {
	if i := slices.Index(s.Systems, system); i >= 0 {
		return i
	}
	return len(s.Systems)
}

// Names returns the names of the table's figures, in the order in which they
// were recorded.
func (t *Table) Names() (names []string) {
	for _, c := range t.Cells {
		for _, name := range c.names() {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// names returns the names of the cell's figures.
func (c *Cell) names() (names []string) {
	for _, r := range c.Runs {
		for _, row := range r.Rows {
			if row.Kind == raw.Figure && !slices.Contains(names, row.Name) {
				names = append(names, row.Name)
			}
		}
	}
	return names
}

// Cell returns the cell of a system, or nil.
func (t *Table) Cell(system string) *Cell {
	for _, c := range t.Cells {
		if c.System == system {
			return c
		}
	}
	return nil
}

// Value summarizes the named figure over the cell's runs. ok is false if no run
// has it.
func (c *Cell) Value(name string) (v Value, ok bool) {
	var all []float64
	for _, r := range c.Runs {
		if row, found := r.Figure(name); found {
			if len(all) == 0 {
				v = Value{System: c.System, Name: name, Unit: row.Unit, Of: len(c.Runs)}
			}
			v.Count += row.Count
			all = append(all, row.Value)
		}
	}
	if len(all) == 0 {
		return v, false
	}
	v.Runs, v.Least, v.Most = len(all), slices.Min(all), slices.Max(all)
	v.Median = stats.Quantile(all, 0.5) // the lower middle value, so that it is a real measurement
	return v, true
}
