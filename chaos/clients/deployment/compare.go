package deployment

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"

	"kleeblatt/chaos/clients/clientcheck"
)

// A cell is one measure of one kind of participant in one scene. Sums over all scenes would hide a
// needless move in one of them behind the necessary moves in another.
type cell struct {
	scene, kind string
	measure     clientcheck.Measure
}

// A pair is the sums of a measure with the tested build and with the baseline.
type pair struct{ tested, baseline int }

// A sum is clearly worse if it exceeds the baseline's by half, and also by its measure's margin for
// each batch. Memory varies less, so a quarter is enough there.
var margins = map[clientcheck.Measure]int{
	clientcheck.Missing:   10,
	clientcheck.Late:      20,
	clientcheck.Repeated:  2,
	clientcheck.Older:     3,
	clientcheck.Reordered: 3,
	clientcheck.Gaps:      3,
	clientcheck.Moves:     3,
	clientcheck.Closes:    3,
	clientcheck.Failed:    6,
	clientcheck.Tokens:    6,
	PeakMemory:            16,
}

// columns are the measures in the order of the table.
var columns = []clientcheck.Measure{
	clientcheck.Missing, clientcheck.Late, clientcheck.Repeated, clientcheck.Older, clientcheck.Reordered,
	clientcheck.Gaps, clientcheck.Moves, clientcheck.Closes, clientcheck.Failed, clientcheck.Tokens, PeakMemory,
}

// A comparison sums the outcomes of two builds that have played the same batches.
type comparison struct {
	sums    map[cell]pair
	batches map[string]int // by scene
}

func newComparison() *comparison {
	return &comparison{sums: map[cell]pair{}, batches: map[string]int{}}
}

func (c *comparison) add(scene string, tested, baseline clientcheck.Outcomes) {
	c.batches[scene]++

	c.addOutcomes(scene, tested, func(sum *pair, n int) { sum.tested += n })
	c.addOutcomes(scene, baseline, func(sum *pair, n int) { sum.baseline += n })
}

func (c *comparison) addOutcomes(scene string, outcomes clientcheck.Outcomes, add func(*pair, int)) {
	for kind, measures := range outcomes {
		for measure, n := range measures {
			key := cell{scene, kind, measure}
			sum := c.sums[key]
			add(&sum, n)
			c.sums[key] = sum
		}
	}
}

func (c *comparison) isWorse(key cell) bool {
	sum := c.sums[key]
	share := sum.baseline / 2
	if key.measure == PeakMemory {
		share = sum.baseline / 4
	}
	return sum.tested-sum.baseline > max(share, margins[key.measure]*c.batches[key.scene])
}

// worseCells returns the cells that are clearly worse, including the intended ones.
func (c *comparison) worseCells() []cell {
	worse := slices.DeleteFunc(slices.Collect(maps.Keys(c.sums)), func(key cell) bool { return !c.isWorse(key) })
	slices.SortFunc(worse, func(a, b cell) int {
		return cmp.Or(cmp.Compare(a.scene, b.scene), cmp.Compare(a.kind, b.kind), cmp.Compare(a.measure, b.measure))
	})
	return worse
}

// describe returns a line with a cell's sums. For memory, it has the means of the batches.
func (c *comparison) describe(key cell) string {
	sum := c.perBatchIfMemory(key)
	return fmt.Sprintf("%s: %s: %s %d, against %d", key.scene, key.kind, key.measure, sum.tested, sum.baseline)
}

func (c *comparison) perBatchIfMemory(key cell) pair {
	sum := c.sums[key]
	if n := c.batches[key.scene]; key.measure == PeakMemory {
		return pair{sum.tested / n, sum.baseline / n}
	}
	return sum
}

// printTable prints the sums over all scenes, and the highest memory of any scene.
func (c *comparison) printTable(out io.Writer) {
	rows := map[string]map[clientcheck.Measure]pair{}
	for key := range c.sums {
		if rows[key.kind] == nil {
			rows[key.kind] = map[clientcheck.Measure]pair{}
		}

		total, sum := rows[key.kind][key.measure], c.perBatchIfMemory(key)
		if key.measure == PeakMemory {
			total = pair{max(total.tested, sum.tested), max(total.baseline, sum.baseline)}
		} else {
			total = pair{total.tested + sum.tested, total.baseline + sum.baseline}
		}
		rows[key.kind][key.measure] = total
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()

	fmt.Fprint(table, "tested/baseline")
	for _, measure := range columns {
		fmt.Fprint(table, "\t", measure)
	}

	for _, kind := range slices.Sorted(maps.Keys(rows)) {
		fmt.Fprint(table, "\n", kind)
		for _, measure := range columns {
			if sum := rows[kind][measure]; sum == (pair{}) {
				fmt.Fprint(table, "\t.")
			} else {
				fmt.Fprintf(table, "\t%d/%d", sum.tested, sum.baseline)
			}
		}
	}
	fmt.Fprintln(table)
}
