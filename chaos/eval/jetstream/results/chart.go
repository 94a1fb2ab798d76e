package results

import (
	"cmp"
	"fmt"
	"html"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
)

// The layout of the chart, in pixels.
const (
	chartWidth  = 900
	chartLeft   = 44
	chartTop    = 62
	panelWidth  = 264
	panelHeight = 120
	columnWidth = 286
	rowHeight   = 205
)

const (
	targetColor = "#d55e00"
	otherColor  = "#0072b2"
	// chartCeiling is the top of a panel, as a multiple of the published rate. A replay is much
	// faster, and is clipped.
	chartCeiling = 2
	// chartPartitionSeconds selects the partition that the chart shows.
	chartPartitionSeconds = 45
)

// timelineChart draws the deliveries through a kill and through a partition, with one panel for
// each system and target.
func timelineChart(records []Record) string {
	shown := filter(faultRecords(records), func(r Record) bool {
		return r.Spec.Scene == Kill || (r.Spec.Scene == Partition && r.Spec.Seconds == chartPartitionSeconds)
	})
	rows := group(shown, func(r Record) string { return sceneName(r.Spec) })

	var svg strings.Builder
	height := chartTop + len(rows)*rowHeight
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12" fill="#222" role="img">`+"\n", chartWidth, height)
	svg.WriteString("<title>Deliveries through a kill and a partition, for kleeblatt and JetStream</title>\n")
	svg.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	drawText(
		&svg,
		chartLeft,
		20,
		"",
		"Events per second and subscriber. The fault is shaded, and peaks are clipped. Each panel shows the run with the median stall.",
	)
	for i, entry := range [][2]string{
		{otherColor, "subscribers of the other nodes"}, {targetColor, "subscriber of the node that was hit"},
	} {
		x := float64(chartLeft + i*columnWidth)
		fmt.Fprintf(&svg, `<path d="M%.0f 38h24" stroke="%s" stroke-width="2"/>`+"\n", x, entry[0])
		drawText(&svg, x+30, 42, "", entry[1])
	}
	for row, scene := range rows {
		top := float64(chartTop + row*rowHeight)
		drawText(&svg, chartLeft, top+10, `font-weight="bold"`, sceneName(scene[0].Spec))
		for column, runs := range group(scene, bySceneAndTarget) {
			fmt.Fprintf(&svg, `<g transform="translate(%d %.0f)">`+"\n", chartLeft+column*columnWidth, top+36)
			drawPanel(&svg, medianRun(runs), column == 0)
			svg.WriteString("</g>\n")
		}
	}
	svg.WriteString("</svg>\n")
	return svg.String()
}

// medianRun returns the run with the median time without a delivery, summed over both sides. Of
// two, it takes the shorter.
func medianRun(runs []Record) Record {
	stall := func(r Record) time.Duration {
		return r.Fault.TargetSide.DeliveryStall + r.Fault.OtherSide.DeliveryStall
	}
	sorted := slices.SortedStableFunc(slices.Values(runs), func(a, b Record) int {
		return cmp.Compare(stall(a), stall(b))
	})
	return sorted[(len(sorted)-1)/2]
}

func drawPanel(svg *strings.Builder, r Record, withRates bool) {
	f := r.Fault
	steps := len(f.OtherSide.Timeline) - 1 // the last one is incomplete
	span := time.Duration(steps) * ledger.TimelineStep
	x := func(at time.Duration) float64 { return panelWidth * (at - f.TimelineStart).Seconds() / span.Seconds() }
	ceiling := float64(chartCeiling * r.Spec.Load.Rate)
	y := func(rate float64) float64 { return panelHeight * (1 - min(rate, ceiling)/ceiling) }

	drawText(svg, 0, -8, "", fmt.Sprintf("%s (seed %d)", systemAndTarget(r.Spec), r.Spec.Seed))
	fmt.Fprintf(svg, `<rect x="%.1f" width="%.1f" height="%d" fill="#eee"/>`+"\n", x(f.Start), x(f.End)-x(f.Start),
		panelHeight)
	for multiple := range chartCeiling + 1 {
		rate := float64(multiple * r.Spec.Load.Rate)
		fmt.Fprintf(svg, `<path d="M0 %.1fh%d" stroke="#ccc"/>`+"\n", y(rate), panelWidth)
		if withRates {
			drawText(svg, -6, y(rate)+4, `text-anchor="end"`, formatNumber(rate))
		}
	}
	tick := 5 * time.Second
	if span > 40*time.Second {
		tick = 15 * time.Second
	}
	for at := time.Duration(0); x(f.Start+at) < panelWidth-10; at += tick {
		drawText(svg, x(f.Start+at), panelHeight+16, `text-anchor="middle"`, fmt.Sprintf("%.0f s", at.Seconds()))
	}

	line := func(side ledger.Timing, color string, width float64) {
		var points []string
		for step, deliveries := range side.Timeline[:steps] {
			middle := f.TimelineStart + time.Duration(step)*ledger.TimelineStep + ledger.TimelineStep/2
			rate := float64(deliveries) / float64(side.Subscribers) / ledger.TimelineStep.Seconds()
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(middle), y(rate)))
		}
		fmt.Fprintf(svg,
			`<polyline points="%s" fill="none" stroke="%s" stroke-width="%g" stroke-linejoin="round"/>`+"\n",
			strings.Join(points, " "), color, width)
	}
	// The lower line is wider, so that both are visible where they coincide.
	line(f.OtherSide, otherColor, 3)
	line(f.TargetSide, targetColor, 1.5)
}

func drawText(svg *strings.Builder, x, y float64, attributes, text string) {
	fmt.Fprintf(svg, `<text x="%.1f" y="%.1f" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}
