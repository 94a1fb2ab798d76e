package price

import (
	"fmt"
	"strings"
)

// maxRisePercent is how far a count may exceed the baseline. Runs differ by
// about 1 %.
const maxRisePercent = 3

// Against compares prices with a baseline in the format of [Text]. It returns
// an error that lists the flows that have regressed or have no baseline.
func Against(committed string, prices []Price) error {
	was := map[string]int{}
	for line := range strings.Lines(committed) {
		var n int
		if _, err := fmt.Sscan(line, &n); err == nil {
			was[strings.TrimSpace(strings.TrimLeft(line, " 0123456789"))] = n
		}
	}
	var problems []string
	for _, p := range prices {
		switch before, ok := was[p.Flow]; {
		case !ok:
			problems = append(problems,
				fmt.Sprintf("%s costs %d instructions, and has no baseline", p.Flow, p.Instructions))
		case p.Instructions*100 > before*(100+maxRisePercent):
			problems = append(problems, fmt.Sprintf("%s costs %d instructions, %.1f %% more than the baseline of %d",
				p.Flow, p.Instructions, 100*float64(p.Instructions-before)/float64(before), before))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%s\nif this is intended, run make price and commit the new baseline with an explanation",
		strings.Join(problems, "\n"))
}

// Text formats prices as a baseline file.
func Text(prices []Price) string {
	var b strings.Builder
	b.WriteString("# Instructions that nodes execute for a message of 128 bytes; make price writes them.\n")
	for _, p := range prices {
		fmt.Fprintf(&b, "%6d %s\n", p.Instructions, p.Flow)
	}
	return b.String()
}
