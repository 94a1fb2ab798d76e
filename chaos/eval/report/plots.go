package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kleeblatt/chaos/lab/raw"
)

// plots returns the table's plots: success rates over time, curves, and memory
// over time.
func (t *Table) plots() (all []*Plot) {
	all = append(t.timelines(), t.curves()...)
	if p := t.memory(); t.Spec.Memory && len(p.Lines) > 0 {
		all = append(all, p)
	}
	return all
}

// timelines plots the success rate over time for each kind of attempt, in the
// first run of each system.
func (t *Table) timelines() (all []*Plot) {
	kinds := map[string]bool{}
	for _, c := range t.Cells {
		for _, r := range c.Runs[0].Rows {
			if r.Kind == raw.Attempt {
				kinds[r.What] = true
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(kinds)) {
		p := &Plot{
			Title: displayName(what) + ": success rate", X: "time since the load started (s)", Y: "% of attempts",
			Top:  100,
			Note: "First run of each system. Failed and missing operations are red.",
		}
		for _, c := range t.Cells {
			if l := timeline(c.Runs[0], what); len(l) > 1 {
				p.Lines = append(p.Lines, Line{
					Name:   c.label(),
					Class:  "s-" + c.System,
					Points: l,
					Said:   share(c.Runs[0], what),
					Marks:  faults(c.Runs[0]),
				})
				if len(p.Lines[len(p.Lines)-1].Marks) > 0 {
					p.Marked = "start or end of a fault"
				}
			}
		}
		if len(p.Lines) > 0 {
			all = append(all, p)
		}
	}
	return all
}

// share formats a run's success rate for one kind of attempt.
func share(r *raw.Run, what string) string {
	if f, ok := r.Figure(what + " ok"); ok {
		return amount(f.Value, "%") + " %"
	}
	return ""
}

// faults returns the times at which a fault began or ended in a run.
func faults(r *raw.Run) (at []float64) {
	for _, row := range r.Rows {
		if row.Kind == raw.Fault && row.What != "start" && row.What != "complete" {
			at = append(at, row.T)
		}
	}
	return at
}

// maxBins bounds the number of time bins in a timeline.
const maxBins = 60

// timeline returns the success rate in each time bin.
func timeline(r *raw.Run, what string) (points [][2]float64) {
	width := max(r.Header.Seconds/maxBins, 1)
	good := map[int]int{}
	all := map[int]int{}
	for _, row := range r.Rows {
		if row.Kind == raw.Attempt && row.What == what {
			bin := int(row.T / width)
			all[bin]++
			if row.OK {
				good[bin]++
			}
		}
	}
	bins := slices.Sorted(maps.Keys(all))
	for _, b := range bins {
		points = append(points, [2]float64{float64(b) * width, 100 * float64(good[b]) / float64(all[b])})
	}
	if n := len(points); n > 0 {
		points = append(points, [2]float64{float64(bins[n-1]+1) * width, points[n-1][1]})
	}
	return points
}

func (c *Cell) label() string {
	if c.Nodes == 1 {
		return c.System + " (1 node)"
	}
	return c.System
}

// maxGroups is the number of bar groups that fit in a plot.
const maxGroups = 8

// curves plots the point rows of each system's first run, with a group of bars
// for each x. It skips curves with more than maxGroups distinct x values. Those
// are distributions, which the table already summarizes.
func (t *Table) curves() (all []*Plot) {
	var names []string
	for _, c := range t.Cells {
		for _, r := range c.Runs[0].Rows {
			if r.Kind == raw.Point && !slices.Contains(names, r.Name) {
				names = append(names, r.Name)
			}
		}
	}
	for _, name := range names {
		p := &Plot{Title: displayName(name)}
		var groups []float64
		each := func(f func(*Cell, *raw.Row)) {
			for _, c := range t.Cells {
				for i := range c.Runs[0].Rows {
					if r := &c.Runs[0].Rows[i]; r.Kind == raw.Point && r.Name == name {
						f(c, r)
					}
				}
			}
		}
		each(func(_ *Cell, r *raw.Row) {
			p.X = r.Unit
			p.Y = r.What
			if !slices.Contains(groups, r.X) {
				groups = append(groups, r.X)
			}
		})
		if len(groups) > maxGroups {
			continue
		}
		slices.Sort(groups)
		for _, x := range groups {
			p.Labels = append(p.Labels, Number(x))
		}
		each(func(c *Cell, r *raw.Row) {
			i := slices.IndexFunc(p.Lines, func(l Line) bool { return l.Name == c.label() })
			if i < 0 {
				i = len(p.Lines)
				p.Lines = append(p.Lines, Line{Name: c.label(), Class: "s-" + c.System})
			}
			p.Lines[i].Points = append(p.Lines[i].Points, [2]float64{float64(slices.Index(groups, r.X)), r.Value})
		})
		p.Note = "First run of each system."
		all = append(all, p)
	}
	return all
}

// memory plots the total RSS of all nodes over time.
func (t *Table) memory() *Plot {
	p := &Plot{
		Title: "total memory of all nodes",
		X:     "time since the load started (s)",
		Y:     "resident (MiB)",
		Note:  "First run of each system, labeled with its median.",
	}
	for _, c := range t.Cells {
		var points [][2]float64
		for _, r := range c.Runs[0].Rows {
			if r.Kind == raw.Sample {
				points = append(points, [2]float64{r.T, float64(r.RSS) / (1 << 20)})
			}
		}
		if len(points) > 1 {
			l := Line{Name: c.label(), Class: "s-" + c.System, Points: points}
			if f, ok := c.Runs[0].Figure("resident, all nodes, median"); ok {
				l.Said = Number(f.Value) + " MiB"
			}
			p.Lines = append(p.Lines, l)
		}
	}
	return p
}

// sweeps plots figures against the cluster size, with a bar for each system.
func (c *Chapter) sweeps() (all []*Plot) {
	for _, name := range c.Spec.Sweeps {
		for _, length := range []string{raw.Full, raw.Short} {
			if p := c.sweep(name, length); p != nil {
				all = append(all, p)
				break
			}
		}
	}
	return all
}

func (c *Chapter) sweep(name, length string) *Plot {
	p := &Plot{
		Title: displayName(name),
		X:     "nodes",
		Note:  fmt.Sprintf("Medians of the %s runs. The thin line shows the range.", length),
	}
	var nodes []int
	for _, t := range c.Tables {
		if t.Length == length && slices.ContainsFunc(t.Cells, func(x *Cell) bool {
			_, ok := x.Value(name)
			return ok && x.Nodes == t.Nodes
		}) {
			nodes = append(nodes, t.Nodes)
			p.Labels = append(p.Labels, fmt.Sprint(t.Nodes))
		}
	}
	if len(nodes) < 2 {
		return nil
	}
	for _, t := range c.Tables {
		for _, x := range t.Cells {
			v, ok := x.Value(name)
			if !ok || t.Length != length || x.Nodes != t.Nodes {
				continue
			}
			p.Y = strings.TrimPrefix(v.Unit, "1/s")
			if p.Y == "" {
				p.Y = "per second"
			}
			i := slices.IndexFunc(p.Lines, func(l Line) bool { return l.Name == x.System })
			if i < 0 {
				i = len(p.Lines)
				p.Lines = append(p.Lines, Line{Name: x.System, Class: "s-" + x.System})
			}
			l := &p.Lines[i]
			l.Points = append(l.Points, [2]float64{float64(slices.Index(nodes, t.Nodes)), v.Median})
			l.Ranges = append(l.Ranges, [2]float64{v.Least, v.Most})
		}
	}
	return p
}
