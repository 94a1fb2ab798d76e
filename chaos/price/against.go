package price

import (
	"fmt"
	"strings"
)

// rise is by how much a price may be above what is committed, in percent. Runs differ by about 1 %.
const rise = 3

// Against compares prices with those of a file that [Text] has written, and says what a change has made dearer; nil: nothing.
func Against(committed string, prices []Price) error {
	was := map[string]int{}
	for line := range strings.Lines(committed) {
		var n int
		if _, err := fmt.Sscan(line, &n); err == nil {
			was[strings.TrimSpace(strings.TrimLeft(line, " 0123456789"))] = n
		}
	}
	var said []string
	for _, p := range prices {
		switch before, ok := was[p.Flow]; {
		case !ok:
			said = append(said, fmt.Sprintf("%s costs %d instructions, and has no baseline", p.Flow, p.Instructions))
		case p.Instructions*100 > before*(100+rise):
			said = append(said, fmt.Sprintf("%s costs %d instructions, %.1f %% more than the baseline of %d", p.Flow, p.Instructions, 100*float64(p.Instructions-before)/float64(before), before))
		}
	}
	if len(said) == 0 {
		return nil
	}
	return fmt.Errorf("%s\nif this is intended, run make price and commit the new baseline with an explanation", strings.Join(said, "\n"))
}

// Text is the prices as a file keeps them.
func Text(prices []Price) string {
	var b strings.Builder
	b.WriteString("# Instructions that nodes execute for a message of 128 bytes; make price writes them.\n")
	for _, p := range prices {
		fmt.Fprintf(&b, "%6d %s\n", p.Instructions, p.Flow)
	}
	return b.String()
}
