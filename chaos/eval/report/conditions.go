package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
)

// section is a table with a title, and the name of its block in the manual.
type section struct {
	Block, Title string
	Sheet        *Sheet
}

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
				runs = append(runs, x.Runs...)
			}
		}
	}
	return runs
}

// environment lists the commits, dates and machines, each with its scenarios.
func (b *Book) environment() *Sheet {
	type origin struct{ commit, date, machine string }
	var order []origin
	scenarios := map[origin][]string{}
	for _, r := range b.runs() {
		h := &r.Header
		o := origin{h.Commit, h.Began.Format("2 January 2006"), describe(h.Machine)}
		order = append(order, o)
		scenarios[o] = append(scenarios[o], h.Scenario)
	}

	s := &Sheet{Head: []string{"commit", "date", "machine", "valid runs", "scenarios"}}
	for _, o := range distinct(order) {
		s.Rows = append(s.Rows, texts(o.commit, o.date, o.machine, len(scenarios[o]),
			strings.Join(distinct(scenarios[o]), ", ")))
	}
	return s
}

func describe(m raw.Machine) string {
	return fmt.Sprintf("%s (%s), Linux %s, %s", plural(m.Processors, "CPU"), m.Model, m.Kernel, m.Go)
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
	s := &Sheet{Head: []string{"scenario", "system", "parameters", "seed", "reason"}}
	for _, r := range b.Void {
		if strings.HasPrefix(r.Void, scenario.Skipped) {
			continue
		}
		h := &r.Header
		s.Rows = append(s.Rows, []string{
			h.Scenario, "`" + h.System + "`", scenario.ParametersOf(h).String(), fmt.Sprint(h.Seed),
			oneCell.Replace(cmp.Or(r.Void, "interrupted")),
		})
	}
	return s
}
