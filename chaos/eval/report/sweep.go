package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// The sizes of a sweep's chart, which has a panel for each main figure.
const (
	panelWidth   = 430.0
	panelHeight  = 230.0
	panelColumns = 2
	panelTop     = 32.0 // the space for a panel's title
	panelInset   = 24.0 // between the axis and the first point
	// lineOffset moves each system's line sideways, so that equal values stay visible.
	lineOffset = 5.0
)

// axis is a parameter that a sweep varies.
type axis struct {
	title string
	// position returns the place of a table among the tables of a chart, and the label of its tick.
	position func(t *Table, index int) (float64, string)
	clear    func(*Conditions) // removes the parameter
}

func numeric(v float64) (float64, string) { return v, Number(v) }

func clearCluster(c *Conditions) {
	c.Nodes = 0
	c.Split = ""
}

var (
	splitAxis = axis{
		"split", func(t *Table, index int) (float64, string) { return float64(index), string(t.Split) }, clearCluster,
	}
	nodesAxis = axis{"nodes", func(t *Table, _ int) (float64, string) {
		return numeric(float64(t.Nodes))
	}, clearCluster}
	delayAxis = axis{
		"round trip between nodes (ms)",
		func(t *Table, _ int) (float64, string) { return numeric(float64(t.Delay) / float64(time.Millisecond)) },
		func(c *Conditions) { c.Delay = 0 },
	}
	durationAxis = axis{
		"duration (s)",
		func(t *Table, _ int) (float64, string) { return numeric(t.Duration.Seconds()) },
		func(c *Conditions) { c.Duration = 0 },
	}
)

// axis returns the parameter against which the chapter is plotted.
func (c *Chapter) axis() axis {
	differ := func(f func(a, b *Table) bool) bool {
		return slices.ContainsFunc(c.Tables, func(a *Table) bool {
			return slices.ContainsFunc(c.Tables, func(b *Table) bool { return f(a, b) })
		})
	}

	switch {
	case differ(func(a, b *Table) bool { return a.Nodes == b.Nodes && a.Split != b.Split }):
		return splitAxis
	case differ(func(a, b *Table) bool { return a.Nodes != b.Nodes }):
		return nodesAxis
	case differ(func(a, b *Table) bool { return a.Delay != b.Delay }):
		return delayAxis
	}
	return durationAxis
}

// sweepCharts returns a chart for each set of tables that differ in only the chapter's axis.
func (c *Chapter) sweepCharts() (charts []string) {
	x := c.axis()
	var order []Conditions
	sets := map[Conditions][]*Table{}
	for _, t := range c.Tables {
		others := t.Conditions
		x.clear(&others)
		order = append(order, others)
		sets[others] = append(sets[others], t)
	}

	for _, others := range distinct(order) {
		if len(sets[others]) > 1 {
			charts = append(charts, (&sweep{c, x, sets[others]}).svg())
		}
	}
	return charts
}

// sweep is a chart of the main figures against one parameter, with a line for each system.
type sweep struct {
	chapter *Chapter
	axis    axis
	tables  []*Table // in the order of the axis
}

func (s *sweep) svg() string {
	systems := s.chapter.systems()
	var legend []Line
	for i, system := range systems {
		legend = append(legend, Line{Name: system, Class: seriesClass(i)})
	}

	body := &strings.Builder{}
	panels := 0
	for _, headline := range s.chapter.Spec.Headlines {
		var values [][]Value // by table, then by system
		isMeasured := false
		for _, t := range s.tables {
			ofTable, ok := t.values(systems, headline.Figure)
			values = append(values, ofTable)
			isMeasured = isMeasured || ok
		}
		if !isMeasured {
			continue
		}

		fmt.Fprintf(body, `<g transform="translate(%g %g)">`,
			float64(panels%panelColumns)*panelWidth, float64(panels/panelColumns)*panelHeight)
		s.drawPanel(body, headline.Label, values)
		body.WriteString("</g>")
		panels++
	}

	title := s.chapter.Spec.Name
	if shared := sharedParameters(s.tables); shared != "" {
		title += " (" + shared + ")"
	}
	height := math.Ceil(float64(panels)/panelColumns) * panelHeight
	return chartFile(title+": median and range", legend, panelColumns*panelWidth, height, body.String())
}

func seriesClass(i int) string { return fmt.Sprint("series", i%seriesColours) }

func (s *sweep) drawPanel(b *strings.Builder, title string, values [][]Value) {
	highest := 0.0
	suffix := ""
	for _, v := range slices.Concat(values...) {
		highest = max(highest, v.Most)
		if u := strings.TrimSpace(unit(v)); u != "" {
			suffix = " (" + u + ")"
		}
	}
	text(b, "panel", 14, 18, "start", title+suffix)

	if highest == 0 {
		highest = 1
	}
	tick := step(highest, ticksY)
	top := math.Ceil(highest/tick) * tick
	foot := panelHeight - marginFoot
	y := func(v float64) float64 { return foot - (foot-panelTop)*v/top }
	for i := range int(math.Round(top/tick)) + 1 {
		v := float64(i) * tick
		fmt.Fprintf(b, `<line class="grid" x1="%g" x2="%g" y1="%.1f" y2="%.1f"/>`,
			marginLeft, panelWidth-marginRight, y(v), y(v))
		text(b, "tick", marginLeft-7, y(v)+4, "end", short(v))
	}

	xs := s.drawTicks(b, foot)
	systems := len(values[0])
	for system := range systems {
		offset := lineOffset * (float64(system) - float64(systems-1)/2)
		var points []string
		fmt.Fprintf(b, `<g class="%s">`, seriesClass(system))
		for table, x := range xs {
			v := values[table][system]
			if v.Runs == 0 {
				continue
			}

			x += offset
			points = append(points, fmt.Sprintf("%.1f,%.1f", x, y(v.Median)))
			fmt.Fprintf(b, `<path class="range" d="M%.1f %.1fV%.1f"/><circle cx="%.1f" cy="%.1f" r="3.5"/>`,
				x, y(v.Least), y(v.Most), x, y(v.Median))
		}
		fmt.Fprintf(b, `<polyline class="line" points="%s"/></g>`, strings.Join(points, " "))
	}
}

// drawTicks labels the x axis of a panel, and returns the coordinate of each table.
func (s *sweep) drawTicks(b *strings.Builder, foot float64) (xs []float64) {
	last := len(s.tables) - 1
	from, _ := s.axis.position(s.tables[0], 0)
	to, _ := s.axis.position(s.tables[last], last)
	left := marginLeft + panelInset
	width := panelWidth - marginRight - panelInset - left

	for i, t := range s.tables {
		at, label := s.axis.position(t, i)
		x := left + width*(at-from)/(to-from)
		text(b, "tick", x, foot+17, "middle", label)
		xs = append(xs, x)
	}
	text(b, "axis", left+width/2, foot+33, "middle", s.axis.title)
	return xs
}
