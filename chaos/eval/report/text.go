package report

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// The names of the generated files, apart from the charts.
const (
	textFile = "RESULTS.md"
	pageFile = "report.html"
	csvFile  = "results.csv"
)

// legend explains the cells of all tables.
const legend = "Each figure is the median of its runs, followed by (minimum..maximum). With an even number of runs, the median is the lower of the two middle values."

// chart is an SVG file.
type chart struct{ Name, SVG string }

// charts returns the charts of a sweep, or else the owners of a procedure through the partition.
func (c *Chapter) charts() (charts []chart) {
	all := c.sweepCharts()
	if len(c.Tables) == 1 && c.Spec.Name == ownerScenario {
		all = append(all, c.Tables[0].ownersChart())
	}

	for i, svg := range all {
		name := c.Spec.Name
		if i > 0 {
			name += fmt.Sprint("-", i+1)
		}
		charts = append(charts, chart{name + ".svg", svg})
	}
	return charts
}

// Files returns the report's files by name. They link to each other, so they belong in one
// directory.
func (b *Book) Files() (map[string][]byte, error) {
	var page bytes.Buffer
	if err := b.html(&page); err != nil {
		return nil, err
	}

	files := map[string][]byte{textFile: b.markdown(), pageFile: page.Bytes(), csvFile: b.csv()}
	for _, c := range b.Chapters {
		for _, chart := range c.charts() {
			files[chart.Name] = []byte(chart.SVG)
		}
	}
	return files, nil
}

// Print writes the warnings and the main figures for a terminal.
func (b *Book) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, warning := range b.Warnings() {
		fmt.Fprintf(w, "\nwarning: %s\n", warning)
	}

	for _, c := range b.Chapters {
		s := c.headlines()
		fmt.Fprintf(w, "\n%s: %s\n\n%s\n", c.Spec.Name, c.Spec.Summary, strings.Join(s.Head, "\t"))
		for _, cells := range s.Rows {
			fmt.Fprintln(w, strings.Join(cells, "\t"))
		}
	}
	return w.Flush()
}

// FirstHeadline returns the first main figure of the first system, for a line of progress.
func (b *Book) FirstHeadline() string {
	for _, c := range b.Chapters {
		for _, cells := range c.headlines().Rows {
			return cells[0] + " " + cells[1]
		}
	}
	return "valid"
}

// markdown returns the main figures, the charts and the conditions of the runs.
func (b *Book) markdown() []byte {
	page := []byte("# Evaluation results\n\n")
	for _, warning := range b.Warnings() {
		page = fmt.Appendf(page, "**Warning:** %s\n\n", warning)
	}
	page = fmt.Appendf(page, "%s [%s](%[2]s) and [%s](%[3]s) have all figures.\n", legend, csvFile, pageFile)

	for _, c := range b.Chapters {
		page = fmt.Appendf(page, "\n## %s\n\n%s\n\n%s", c.Spec.Name, c.Spec.Summary, c.headlines().markdown())
		for _, chart := range c.charts() {
			page = fmt.Appendf(page, "\n![Chart of %s](%s)\n", c.Spec.Name, chart.Name)
		}
	}

	for _, s := range b.conditions() {
		if len(s.Sheet.Rows) > 0 {
			page = fmt.Appendf(page, "\n## %s\n\n%s", s.Title, s.Sheet.markdown())
		}
	}
	return page
}

// csv returns a line for each figure of each cell.
func (b *Book) csv() []byte {
	lines := [][]string{{
		"scenario", "nodes", "split", "delay_ms", "duration_s", "commit", "system",
		"figure", "unit", "median", "min", "max", "runs",
	}}
	for _, c := range b.Chapters {
		for _, t := range c.Tables {
			for _, cell := range t.Cells {
				h := &cell.Runs[0].Header
				for _, name := range cell.names() {
					v, _ := cell.Value(name)
					lines = append(lines, texts(h.Scenario, h.Nodes, h.Split, h.DelayMs, h.Seconds, h.Commit, h.System,
						displayName(name), v.Unit, v.Median, v.Least, v.Most, v.Runs))
				}
			}
		}
	}

	var file bytes.Buffer
	csv.NewWriter(&file).WriteAll(lines) // a buffer cannot fail
	return file.Bytes()
}

func texts(values ...any) (all []string) {
	for _, v := range values {
		all = append(all, fmt.Sprint(v))
	}
	return all
}
