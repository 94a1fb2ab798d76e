package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
)

// conditions returns the tables that describe the runs.
func (b *Book) conditions() []section {
	return []section{
		{"raft-conditions", "Test environment", b.environment()},
		{"raft-systems", "Systems", b.systems()},
		{"raft-invalid", "Invalid runs", b.invalidRuns()},
	}
}

// runs returns the valid runs.
func (b *Book) runs() (runs []*raw.Run) {
	for _, c := range b.Chapters {
		for _, t := range c.Tables {
			for _, x := range t.Cells {
				// a single node's cell is in several tables
				if x.Nodes == t.Nodes || !slices.Contains(runs, x.Runs[0]) {
					runs = append(runs, x.Runs...)
				}
			}
		}
	}
	return runs
}

// environment lists the commits, dates and machines.
func (b *Book) environment() *Sheet {
	runs := b.runs()
	distinct := func(describe func(*raw.Header) string) string {
		seen := map[string]bool{}
		for _, r := range runs {
			seen[describe(&r.Header)] = true
		}
		return strings.Join(slices.Sorted(maps.Keys(seen)), "; ")
	}
	cpus := 0 // a pinned run sees fewer
	for _, r := range runs {
		cpus = max(cpus, r.Header.Machine.Processors)
	}
	return &Sheet{Head: []string{"commit", "date", "machine", "valid runs", "invalid runs"}, Rows: [][]string{{
		distinct(func(h *raw.Header) string { return h.Commit }),
		distinct(func(h *raw.Header) string { return h.Began.Format("2 January 2006") }),
		distinct(func(h *raw.Header) string {
			return fmt.Sprintf("%s (%s), Linux %s, %s",
				plural(cpus, "CPU"), h.Machine.Model, h.Machine.Kernel, h.Machine.Go)
		}),
		fmt.Sprint(len(runs)),
		fmt.Sprint(len(b.invalidRuns().Rows)),
	}}}
}

// systems lists each system with the version that its program reports.
func (b *Book) systems() *Sheet {
	s := &Sheet{Head: []string{"system", "description", "version"}}
	for _, r := range b.runs() {
		s.Rows = append(s.Rows, []string{"`" + r.Header.System + "`", displayName(r.Header.About), r.Header.Version})
	}
	slices.SortFunc(s.Rows, slices.Compare)
	s.Rows = slices.CompactFunc(s.Rows, slices.Equal)
	return s
}

// oneCell makes a text fit into a table cell or list item.
var oneCell = strings.NewReplacer("\n", " ", "|", "/")

// invalidRuns lists the runs that have failed.
func (b *Book) invalidRuns() *Sheet {
	s := &Sheet{Head: []string{"scenario", "system", "nodes", "seed", "reason"}}
	for _, r := range b.Void {
		if strings.HasPrefix(r.Void, scenario.Skipped) {
			continue
		}
		h := &r.Header
		s.Rows = append(s.Rows, []string{
			h.Scenario, "`" + h.System + "`", fmt.Sprint(h.Nodes), fmt.Sprint(h.Seed),
			oneCell.Replace(cmp.Or(r.Void, "interrupted")),
		})
	}
	return s
}
