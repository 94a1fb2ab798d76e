package report

import (
	"fmt"
	"html"
	"strings"
)

// The sizes of the first picture.
const (
	chartWidth  = 960.0
	panelWidth  = 464.0
	pointHeight = 58.0
	headHeight  = 44.0
	barWidth    = 260.0
	// pointsMax is how many figures a side may show.
	pointsMax = 3
)

// Chart is the answer as a picture: what speaks for gossip on the left and what speaks for Raft on the right, in the same size.
func (b *Book) Chart() string {
	gossip, raft := b.speaking("gossip"), b.speaking("Raft")
	height := headHeight + pointHeight*float64(max(len(gossip), len(raft), 1)) + 8
	s := &strings.Builder{}
	fmt.Fprintf(s, `<svg%s viewBox="0 0 %g %g" role="img" aria-label="%s">`, standalone, chartWidth, height, html.EscapeString(b.alt()))
	fmt.Fprintf(s, `<style>%s</style>`, chartStyle)
	panel(s, 0, height, "Advantages of gossip", gossip)
	panel(s, chartWidth-panelWidth, height, "Advantages of Raft", raft)
	return s.String() + "</svg>\n"
}

// standalone is what a picture needs that is no part of a page.
const standalone = ` xmlns="http://www.w3.org/2000/svg"`

// chartStyle colours the picture where it stands alone, for light and for dark pages.
const chartStyle = `.k-ground{fill:#fff;stroke:#d9d7ce}.k-head{font:600 17px system-ui,sans-serif;fill:#1d2522}.k-what{font:13.5px system-ui,sans-serif;fill:#1d2522}` +
	`.k-side{font:12px system-ui,sans-serif;fill:#5d6964}.k-value{font:600 13px system-ui,sans-serif;fill:#1d2522}.k-gossip{fill:#14804a}.k-raft{fill:#2b62d0}.k-rail{fill:#eeece5}` +
	`@media(prefers-color-scheme:dark){.k-ground{fill:#1a2124;stroke:#2c3539}.k-head,.k-what,.k-value{fill:#e4e9e6}.k-side{fill:#97a39d}.k-gossip{fill:#3fbd7c}.k-raft{fill:#7ba6ff}.k-rail{fill:#273034}}`

func panel(s *strings.Builder, x, height float64, head string, points []Point) {
	fmt.Fprintf(s, `<rect class="k-ground" x="%g" y="0.5" width="%g" height="%g" rx="10"/>`, x+0.5, panelWidth-1, height-1)
	text(s, "k-head", x+18, 28, "start", head)
	if len(points) == 0 {
		text(s, "k-what", x+18, headHeight+18, "start", "None measured.")
	}
	for i, p := range points {
		y := headHeight + pointHeight*float64(i)
		text(s, "k-what", x+18, y+12, "start", p.Label)
		if !isHigher(p.Gossip.Name) && p.Gossip.Unit != "%" {
			text(s, "k-side", x+panelWidth-18, y+12, "end", "lower is better")
		}
		most := max(p.Gossip.Median, p.Raft.Median)
		for j, side := range []struct {
			name, class string
			v           Value
		}{{"gossip", "k-gossip", p.Gossip}, {"Raft", "k-raft", p.Raft}} {
			at := y + 18 + 16*float64(j)
			text(s, "k-side", x+18, at+10, "start", side.name)
			fmt.Fprintf(s, `<rect class="k-rail" x="%g" y="%g" width="%g" height="12" rx="2"/>`, x+66, at, barWidth)
			if most > 0 && side.v.Median > 0 {
				fmt.Fprintf(s, `<rect class="%s" x="%g" y="%g" width="%.1f" height="12" rx="2"/>`, side.class, x+66, at, max(barWidth*side.v.Median/most, 2))
			}
			text(s, "k-value", x+66+barWidth+10, at+11, "start", brief(side.v))
		}
	}
}

// alt is the picture in words.
func (b *Book) alt() string {
	words := func(points []Point) string {
		var all []string
		for _, p := range points {
			all = append(all, p.String())
		}
		if len(all) == 0 {
			return "none"
		}
		return strings.Join(all, "; ")
	}
	return "Advantages of gossip: " + words(b.speaking("gossip")) + ". Advantages of Raft: " + words(b.speaking("Raft")) + "."
}
