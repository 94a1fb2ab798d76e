package report

import (
	"maps"
	"slices"

	"kleeblatt/chaos/lab/raw"
)

// plots returns the table's plots: success rates and memory over time.
func (t *Table) plots() (all []*Plot) {
	all = t.timelines()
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
					Name:   c.System,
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
			l := Line{Name: c.System, Class: "s-" + c.System, Points: points}
			if f, ok := c.Runs[0].Figure("resident, all nodes, median"); ok {
				l.Said = Number(f.Value) + " MiB"
			}
			p.Lines = append(p.Lines, l)
		}
	}
	return p
}
