package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/lab/raw"
)

const (
	// headerHeight is the space for a chart's title and legend.
	headerHeight = 52.0
	// The sizes of the chart of owners.
	callLaneHeight = 16.0
	systemGap      = 10.0
	callLabelWidth = 205.0
	// seriesColours is the number of series classes in chartStyle.
	seriesColours = 6
)

// standalone is the attribute that an SVG needs outside of a page.
const standalone = ` xmlns="http://www.w3.org/2000/svg"`

// chartStyle is the CSS of a standalone chart.
const chartStyle = `text{font:12px system-ui,sans-serif;fill:#1d2522}.title{font-size:15px;font-weight:600}` +
	`.panel{font-weight:600}.tick,.axis{fill:#5d6964}.grid{stroke:#e2e0d8}.mark{stroke:#1d2522;stroke-dasharray:3 3}` +
	`rect[class],circle{fill:currentColor}.range,.line{stroke:currentColor;fill:none}.line{stroke-width:2}` +
	`.series0{color:#14804a}.series1{color:#2b62d0}.series2{color:#d9822b}.series3{color:#a13fb5}` +
	`.series4{color:#6b7570}.series5{color:#d3304a}.failed{color:#d5d3ca}`

// chartFile puts a title and a legend above the body of a chart.
func chartFile(title string, legend []Line, width, height float64, body string) string {
	s := &strings.Builder{}
	fmt.Fprintf(s, `<svg%s viewBox="0 0 %g %g" role="img"><style>%s</style>`,
		standalone, width, headerHeight+height, chartStyle)
	s.WriteString(`<rect width="100%" height="100%" rx="8" fill="#fff"/>`)
	text(s, "title", 14, 22, "start", title)
	x := 14.0
	for _, l := range legend {
		fmt.Fprintf(s, `<rect class="%s" x="%.1f" y="33" width="11" height="11"/>`, l.Class, x)
		text(s, "name", x+15, 43, "start", l.Name)
		x += 30 + letterWidth*float64(len(l.Name))
	}
	fmt.Fprintf(s, "<g transform=\"translate(0 %g)\">%s</g></svg>\n", headerHeight, body)
	return s.String()
}

// callOutcomes are the legend of the chart of owners. The first two names are those of the raw
// results.
var callOutcomes = []Line{
	{Name: "first owner", Class: "series0"}, {Name: "second owner", Class: "series2"},
	{Name: "call failed", Class: "failed"},
}

// ownersChart shows which callee answered each call on both sides of a partition, in the first run
// of each system.
func (t *Table) ownersChart() string {
	cells := t.Cells
	sides := t.Split.Sizes()
	label := func(side int) string {
		if 2*sides[side] > t.Nodes {
			return "majority"
		}
		return "minority"
	}

	// seconds since the cut
	from := 0.0
	to := 1.0
	for _, c := range cells {
		for _, row := range c.Runs[0].Rows {
			if row.Kind == raw.Attempt {
				from = min(from, row.T-cutTime(c.Runs[0]))
				to = max(to, row.T-cutTime(c.Runs[0]))
			}
		}
	}
	x := func(seconds float64) float64 {
		return callLabelWidth + (plotWidth-callLabelWidth-marginRight)*(seconds-from)/(to-from)
	}
	s := &strings.Builder{}
	y := 6.0
	for _, c := range cells {
		run := c.Runs[0]
		at := func(seconds float64) float64 { return x(seconds - cutTime(run)) }
		text(s, "name", 14, y+callLaneHeight+3, "start", c.System)
		callLane(s, run, "owner side: call", label(0), y, at)
		callLane(s, run, "other side: call", label(1), y+callLaneHeight, at)
		for _, t := range faults(run) {
			fmt.Fprintf(s, `<line class="mark" x1="%.1f" x2="%.1f" y1="%g" y2="%g"/>`,
				at(t), at(t), y-3, y+2*callLaneHeight+1)
		}
		y += 2*callLaneHeight + systemGap
	}
	for t := 0.0; t <= to; t += step(to, ticksX) {
		text(s, "tick", x(t), y+8, "middle", Number(t))
	}
	text(s, "axis", x((from+to)/2), y+26, "middle", "seconds since the partition began (dashed: its start and end)")
	title := fmt.Sprintf("Which callee answers on each side of a %s split (seed %d)",
		t.Split, cells[0].Runs[0].Header.Seed)
	return chartFile(title, callOutcomes, plotWidth, y+36, s.String())
}

// cutTime returns the time of a run's first fault.
func cutTime(r *raw.Run) float64 {
	if times := faults(r); len(times) > 0 {
		return times[0]
	}
	return 0
}

// callLane draws one bar for each series of consecutive calls with the same outcome.
func callLane(s *strings.Builder, r *raw.Run, what, label string, y float64, x func(t float64) float64) {
	text(s, "tick", callLabelWidth-6, y+11, "end", label)
	calls := slices.DeleteFunc(slices.Clone(r.Rows), func(row raw.Row) bool {
		return row.Kind != raw.Attempt || row.What != what
	})
	class := func(call raw.Row) string {
		if i := slices.IndexFunc(callOutcomes, func(l Line) bool { return l.Name == call.Name }); i >= 0 {
			return callOutcomes[i].Class
		}
		return "failed"
	}
	first := 0
	for i := 1; i < len(calls); i++ {
		if i < len(calls)-1 && class(calls[i]) == class(calls[first]) {
			continue
		}
		left := x(calls[first].T)
		fmt.Fprintf(s, `<rect class="%s" x="%.1f" y="%g" width="%.1f" height="%g"/>`,
			class(calls[first]), left, y, x(calls[i].T)-left, callLaneHeight-2)
		first = i
	}
}
