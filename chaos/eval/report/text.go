package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The names of the generated files. They link to each other, so they belong in one directory.
const (
	TextFile    = "RESULTS.md"
	FiguresFile = "FIGURES.md"
	ChartFile   = "RESULTS.svg"
)

// legend explains the cells of all tables.
const legend = "Each figure is the median of its runs, followed by (minimum..maximum). With an even number of runs, the median is the lower of the two middle values."

// Files returns the main tables, the main chart, and the page with all figures.
func (b *Book) Files() map[string][]byte {
	return map[string][]byte{TextFile: b.Markdown(), FiguresFile: b.Figures(), ChartFile: []byte(b.Chart())}
}

// sections returns the main tables and the conditions, without the empty ones.
func (b *Book) sections() []section {
	return slices.DeleteFunc(append(b.summary(), b.conditions()...), func(s section) bool {
		return len(s.Sheet.Rows) == 0
	})
}

// Markdown returns the main tables and the conditions of the runs.
func (b *Book) Markdown() []byte {
	page := []byte("# Evaluation results\n\n")
	if omissions := b.omissions(); len(omissions) > 0 {
		page = fmt.Appendf(page, "**Missing from this report:**\n\n- %s\n\n", strings.Join(omissions, "\n- "))
	}
	page = fmt.Appendf(page, "%s The [figures page](%s) has all tables.\n\n![Chart of the results](%s)\n",
		legend, FiguresFile, ChartFile)
	for _, s := range b.sections() {
		page = fmt.Appendf(page, "\n## %s\n\n%s", s.Title, s.Sheet.markdown())
	}
	return page
}

// Figures returns all tables, scenario by scenario.
func (b *Book) Figures() []byte {
	page := fmt.Appendf(nil, "# Evaluation figures\n\n%s\n", legend)
	for _, c := range b.Chapters {
		page = fmt.Appendf(page, "\n## %s: %s\n\nLoad: %s. %s\n\n%s",
			c.Spec.ID, c.Spec.Title, c.Spec.Offered, c.Spec.Note, c.markdown())
	}
	return page
}

// markdown returns the scenario's tables, each with its nodes and runs in the first heading.
func (c *Chapter) markdown() string {
	var tables []string
	for _, t := range c.Tables {
		s := t.table()
		s.Head[0] = t.heading()
		tables = append(tables, s.markdown())
	}
	return strings.Join(tables, "\n")
}

// manualBlocks returns the generated blocks of the manual by name. A name that ends in .svg is a
// file beside the pages.
func (b *Book) manualBlocks() map[string]string {
	contents := map[string]string{}
	for _, s := range b.summary() {
		contents[s.Block] = cmp.Or(s.Sheet.markdown(), "The stored results do not include this scenario.")
	}
	for _, s := range b.conditions() {
		contents[s.Block] = s.Sheet.markdown()
	}
	contents["raft-invalid"] = cmp.Or(contents["raft-invalid"], "No run was invalid.")
	if chart := b.ownersChart(); chart != "" {
		contents["evaluation-owners.svg"] = chart
	}
	return contents
}
