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

// Table holds the results of a scenario for one run length and cluster size.
type Table struct {
	Spec   *scenario.Spec
	Length string
	Nodes  int
	Cells  []*Cell // in the scenario's order of systems
}

// Cell holds the valid runs of one system in a table.
type Cell struct {
	System string
	Nodes  int
	Runs   []*raw.Run
}

// Value summarizes one figure over the runs of a cell.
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
			if r.Header.Scenario == s.ID {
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

// add puts a run into its cell. Single-node systems are placed next to the
// clusters later, by order.
func (c *Chapter) add(r *raw.Run) {
	h := &r.Header
	i := slices.IndexFunc(c.Tables, func(t *Table) bool { return t.Length == h.Length && t.Nodes == h.Nodes })
	if i < 0 {
		i = len(c.Tables)
		c.Tables = append(c.Tables, &Table{Spec: c.Spec, Length: h.Length, Nodes: h.Nodes})
	}
	t := c.Tables[i]
	j := slices.IndexFunc(t.Cells, func(x *Cell) bool { return x.System == h.System })
	if j < 0 {
		j = len(t.Cells)
		t.Cells = append(t.Cells, &Cell{System: h.System, Nodes: h.Nodes})
	}
	t.Cells[j].Runs = append(t.Cells[j].Runs, r)
}

// order sorts the tables, full runs first, and adds the single-node systems to
// the cluster tables of the same run length.
func (c *Chapter) order() {
	slices.SortFunc(c.Tables, func(a, b *Table) int {
		return cmp.Or(cmp.Compare(a.Length, b.Length), cmp.Compare(a.Nodes, b.Nodes))
	})
	for _, t := range c.Tables {
		for _, o := range c.Tables {
			if o.Length != t.Length || o.Nodes == t.Nodes || t.Nodes == 1 {
				continue
			}
			for _, x := range o.Cells {
				if o.Nodes == 1 && scenario.Alone(x.System) {
					t.Cells = append(t.Cells, x)
				}
			}
		}
	}
	c.Tables = slices.DeleteFunc(c.Tables, func(t *Table) bool {
		return t.Nodes == 1 && slices.ContainsFunc(c.Tables, func(o *Table) bool {
			return o.Length == t.Length && o.Nodes > 1 && o.hasAll(t)
		})
	})
	for _, t := range c.Tables {
		slices.SortStableFunc(t.Cells, func(a, b *Cell) int {
			return cmp.Compare(rank(c.Spec, a.System), rank(c.Spec, b.System))
		})
	}
}

func (t *Table) has(system string) bool {
	return slices.ContainsFunc(t.Cells, func(x *Cell) bool { return x.System == system })
}

// hasAll reports whether t contains all cells of o. It compares cells and not
// system names, because a system may have run with different cluster sizes.
func (t *Table) hasAll(o *Table) bool {
	return !slices.ContainsFunc(o.Cells, func(x *Cell) bool { return !slices.Contains(t.Cells, x) })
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
