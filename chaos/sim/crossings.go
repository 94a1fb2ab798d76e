package sim

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"kleeblatt/internal/router/worker"
)

// crossing is a reason for which a session waits, together with a limit or a reason to pause.
type crossing struct{ wait, obstacle string }

// allCrossings lists the pairs that the workers count.
var allCrossings = func() (list []crossing) {
	worker.EachCrossing(new(worker.Worker), func(wait, obstacle string, _ uint32) {
		list = append(list, crossing{wait, obstacle})
	})
	return list
}()

// impossibleCrossings are the pairs in which a message cannot meet both. An empty name stands for
// all.
var impossibleCrossings = []struct {
	crossing
	reason string
}{
	{crossing{"login", ""}, "a client sends no request before WELCOME"},
	{crossing{"retention", "full inbox"}, "the node does not read ahead during that wait"},
	{crossing{"", "lone drain"}, "that pause never ends, so no message gets its turn afterwards"},
}

func (c crossing) isImpossible() bool {
	for _, x := range impossibleCrossings {
		if (x.wait == "" || x.wait == c.wait) && (x.obstacle == "" || x.obstacle == c.obstacle) {
			return true
		}
	}
	return false
}

// crossingCounters holds how often each of allCrossings has met. It is an array, so that Counters
// stay comparable.
type crossingCounters [128]uint64

func (c *crossingCounters) addWorker(w *worker.Worker) {
	worker.EachCrossing(w, func(wait, obstacle string, count uint32) {
		if count != 0 {
			c[slices.Index(allCrossings, crossing{wait, obstacle})] += uint64(count)
		}
	})
}

func (c *crossingCounters) add(other *crossingCounters) {
	for i, count := range other {
		c[i] += count
	}
}

// printTo writes a table with a column for each reason to wait, and then the impossible pairs.
func (c *crossingCounters) printTo(out io.Writer) {
	header := fmt.Sprintf("%-20s", "a wait for")
	var obstacles []string
	rows := map[string]string{}
	for i, x := range allCrossings {
		if x.obstacle == allCrossings[0].obstacle {
			header += fmt.Sprintf("%14s", x.wait)
		}
		if x.wait == allCrossings[0].wait {
			obstacles = append(obstacles, x.obstacle)
		}

		cell := fmt.Sprint(c[i])
		if c[i] == 0 && x.isImpossible() {
			cell = "-"
		}
		rows[x.obstacle] += fmt.Sprintf("%14s", cell)
	}

	fmt.Fprintln(out, header)
	for _, obstacle := range obstacles {
		fmt.Fprintf(out, "%-20s%s\n", obstacle, rows[obstacle])
	}
	for _, x := range impossibleCrossings {
		fmt.Fprintf(out, "- %s: %s\n", strings.Trim(x.wait+", "+x.obstacle, ", "), x.reason)
	}
}

// missing describes the pairs that have never met, although they can.
func (c *crossingCounters) missing() (list []string) {
	for i, x := range allCrossings {
		if c[i] == 0 && !x.isImpossible() {
			list = append(list, fmt.Sprintf("the wait %q has never met %q", x.wait, x.obstacle))
		}
	}
	return list
}
