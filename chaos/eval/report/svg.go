package report

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Plot dimensions in SVG units. The SVG scales with the page.
const (
	plotWidth    = 600.0
	laneHeight   = 30.0
	letterWidth  = 6.8 // approximate, in the tick font
	marginLeft   = 50.0
	marginRight  = 14.0
	marginTop    = 16.0
	marginFoot   = 42.0
	nameWidth    = 122.0 // the label left of a lane
	captionWidth = 66.0  // the caption right of a lane
	ticksX       = 8.0
	ticksY       = 5.0
)

// Plot is a chart over time, with a lane for each system.
type Plot struct {
	Title  string
	X, Y   string  // axis labels, with units
	Top    float64 // the maximum of the y axis; 0 fits it to the values
	Lines  []Line
	Marked string // the legend text for the lines' Marks
	Note   string
}

// Line is the data series of one system.
type Line struct {
	Name   string
	Class  string
	Said   string       // the caption right of its lane
	Points [][2]float64 // ordered by x
	Marks  []float64    // the times of faults
}

// step returns a round tick interval that divides span into at most n parts.
func step(span, n float64) float64 {
	size := math.Pow(10, math.Floor(math.Log10(span/n)))
	for _, m := range []float64{1, 2, 5, 10} {
		if span/(size*m) <= n {
			return size * m
		}
	}
	return size * 10
}

// top returns the maximum of the y axis.
func (p *Plot) top() float64 {
	if p.Top > 0 {
		return p.Top
	}
	top := 0.0
	for _, l := range p.Lines {
		for _, v := range l.Points {
			top = max(top, v[1])
		}
	}
	if top <= 0 {
		return 1
	}
	return top * 1.08
}

func (p *Plot) height() float64 {
	return marginTop + float64(len(p.Lines))*laneHeight + marginFoot
}

func (p *Plot) open() *strings.Builder {
	b := &strings.Builder{}
	fmt.Fprintf(b, `<svg viewBox="0 0 %g %g" role="img" aria-label="%s">`,
		plotWidth, p.height(), html.EscapeString(p.Title+": "+p.Y+" over "+p.X))
	return b
}

func text(b *strings.Builder, class string, x, y float64, anchor, words string) {
	fmt.Fprintf(b, `<text class="%s" x="%.1f" y="%.1f" text-anchor="%s">%s</text>`,
		class, x, y, anchor, html.EscapeString(words))
}

// SVG renders one area chart over time for each system, stacked vertically.
func (p *Plot) SVG() string {
	rows := float64(len(p.Lines)) * laneHeight
	b := p.open()
	top := p.top()
	x0 := math.Inf(1)
	x1 := 1.0
	for _, l := range p.Lines {
		x0 = min(x0, l.Points[0][0])
		x1 = max(x1, l.Points[len(l.Points)-1][0])
	}
	if x0 < x1/4 {
		x0 = 0
	}
	width := plotWidth - nameWidth - captionWidth
	x := func(v float64) float64 { return nameWidth + width*(v-x0)/(x1-x0) }
	for i, l := range p.Lines {
		foot := marginTop + laneHeight*float64(i+1) - 4
		y := func(v float64) float64 { return foot - (laneHeight-8)*min(v, top)/top }
		first := x(l.Points[0][0])
		last := x(l.Points[len(l.Points)-1][0])
		class := "ground"
		if p.Top > 0 {
			class = "lacks"
		}
		fmt.Fprintf(b, `<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`,
			class, first, y(top), last-first, laneHeight-8)
		fmt.Fprintf(b, `<path class="bar %s" d="M%.1f %.1f`, l.Class, first, foot)
		for j, v := range l.Points {
			if j > 0 && p.Top > 0 { // draw rates as steps
				fmt.Fprintf(b, "H%.1f", x(v[0]))
			}
			fmt.Fprintf(b, "L%.1f %.1f", x(v[0]), y(v[1]))
		}
		fmt.Fprintf(b, `V%.1fZ"/>`, foot)
		text(b, "name", nameWidth-8, foot-6, "end", l.Name)
		text(b, "said", plotWidth-captionWidth+8, foot-6, "start", l.Said)
		for _, m := range l.Marks {
			if m >= x0 && m <= x1 {
				fmt.Fprintf(b, `<line class="mark" x1="%.1f" x2="%.1f" y1="%.1f" y2="%.1f"/>`,
					x(m), x(m), foot-laneHeight+6, foot+2)
			}
		}
	}
	d := step(x1-x0, ticksX)
	for v := math.Ceil(x0/d) * d; v <= x1*1.0001; v += d {
		text(b, "tick", x(v), marginTop+rows+15, "middle", Number(v))
	}
	text(b, "axis", nameWidth+width/2, marginTop+rows+34, "middle", p.X)
	return b.String() + "</svg>"
}
