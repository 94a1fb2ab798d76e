package compare

import (
	"context"
	"fmt"
	"slices"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

// The programs in the results of a contest: Options.Against and Options.Program.
const before, after = "before", "after"

// tolerance is the factor by which a figure may get worse without being marked.
const tolerance = 1.1

// contest is a workload that two kleeblatt binaries run in turn, each on nodes of its own.
type contest struct {
	what    string
	figures []contestFigure
	// measure runs the workload against the trial's program, and returns a value for each figure. A
	// value of 0 does not apply.
	measure func(*trial, context.Context) ([]float64, error)
	// isConcurrent runs both binaries at once, because they are nearly idle.
	isConcurrent bool
}

type contestFigure struct {
	what   string
	isRate bool // more is better
}

// contestPart returns a part that runs the contests of p.
func contestPart(p part) part {
	measure := func(r *run, ctx context.Context) error {
		for round := 1; round <= r.Rounds; round++ {
			for _, c := range p.contests {
				if !r.Rows.MatchString(c.what) {
					continue
				}
				if err := r.runTrial(ctx, c.what, round, c.runRound); err != nil {
					return err
				}
			}
		}
		return nil
	}
	table := func(results []Result) string { return contestTable(p.contests, results) }
	return part{name: p.name, measure: measure, table: table}
}

// runRound measures both binaries, and records their values. The rounds alternate the order.
func (c contest) runRound(t *trial, ctx context.Context) ([]float64, error) {
	sides := []struct{ name, path string }{{before, t.Against}, {after, t.Program}}
	if t.round%2 == 0 {
		slices.Reverse(sides)
	}
	atOnce := 1
	if c.isConcurrent {
		atOnce = len(sides)
	}

	values := make([][]float64, len(sides))
	err := task.Parallel(len(sides), atOnce, func(i int) (err error) {
		r := *t.run
		r.Program = sides[i].path
		side := &trial{run: &r, what: t.what, round: t.round}
		defer side.cleanUp()

		values[i], err = c.measure(side, ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", sides[i].name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	for i, side := range sides {
		t.record(Result{Round: t.round, What: c.what, Program: side.name, Values: &values[i]})
	}
	return nil, nil
}

// contestTable has a row for each figure that was measured, and counts those that got worse.
func contestTable(contests []contest, results []Result) string {
	var rows [][]string
	worse := 0
	for _, c := range contests {
		for i, f := range c.figures {
			old := valuesByRound(results, c.what, before, i)
			changed := valuesByRound(results, c.what, after, i)
			if stats.Sum(sorted(old))+stats.Sum(sorted(changed)) == 0 {
				continue
			}

			costs := ratios(changed, old)
			if f.isRate {
				costs = ratios(old, changed)
			}
			// A count that has risen from 0 has no ratio.
			hasAppeared := !f.isRate && stats.Median(sorted(old)) == 0 && stats.Median(sorted(changed)) > 0
			verdict := ""
			if stats.Median(costs) > tolerance || hasAppeared {
				verdict = "worse"
				worse++
			}

			rows = append(rows, []string{
				c.what, f.what, median(old, rounded), median(changed, rounded),
				withRange(costs, twoDecimals), verdict,
			})
		}
	}

	return blocks.Table([]string{"workload", "figure", before, after, "cost, relative to before", "verdict"}, rows) +
		fmt.Sprintf("\n%d of %d figures are more than a tenth worse in the median of their rounds.\n", worse, len(rows))
}
