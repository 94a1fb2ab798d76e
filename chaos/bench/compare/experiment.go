package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
)

const (
	// experimentTime bounds one round of an experiment.
	experimentTime = 5 * time.Minute
	// trialProgram is the program in the result of a trial as a whole.
	trialProgram = "kleeblatt"
)

// errUnavailable reports that this machine lacks a program that an experiment needs. It does not
// fail the run.
var errUnavailable = errors.New("not measured")

// experiment fills one or more rows of a table. Each round starts new nodes.
type experiment struct {
	figures []figure
	rounds  int // the most rounds that it runs, because it is slow; 0: those of the options
	// measure runs one round and returns a value for each figure.
	measure func(*trial, context.Context) ([]float64, error)
}

// figure is one row of a table of experiments.
type figure struct{ what, unit string }

// experimentPart returns a part whose table has the given title above its first column.
func experimentPart(name, title string, experiments []experiment) part {
	return part{
		name:     name,
		measure:  func(r *run, ctx context.Context) error { return r.runExperiments(ctx, experiments) },
		table:    func(results []Result) string { return experimentTable(title, experiments, results) },
		contests: experimentContests(experiments),
	}
}

func (r *run) runExperiments(ctx context.Context, experiments []experiment) error {
	for _, e := range experiments {
		if !slices.ContainsFunc(e.figures, func(f figure) bool { return r.Rows.MatchString(f.what) }) {
			continue
		}
		for round := 1; round <= min(r.Rounds, cmp.Or(e.rounds, r.Rounds)); round++ {
			if err := r.runTrial(ctx, e.figures[0].what, round, e.measure); err != nil {
				return err
			}
		}
	}
	return nil
}

// runTrial runs and saves one round, unless it is recorded already. A failed round is a result, and
// not an error.
func (r *run) runTrial(
	ctx context.Context,
	what string,
	round int,
	measure func(*trial, context.Context) ([]float64, error),
) error {
	if r.journal.has(what, round) {
		return nil
	}
	t, began := &trial{run: r, what: what, round: round}, time.Now()
	bounded, cancel := context.WithTimeout(ctx, experimentTime)
	values, err := measure(t, bounded)
	t.cleanUp()
	cancel()
	result := Result{Round: round, What: what, Program: trialProgram, Output: t.output}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, errUnavailable):
		fmt.Fprintf(r.Progress, "%s: %v\n", what, err)
		return nil
	case err != nil:
		result.Error = err.Error()
	case slices.ContainsFunc(values, func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) }):
		result.Error = "the run was too small to measure"
	case values != nil:
		result.Values = &values
	}
	fmt.Fprintf(r.Progress, "%s, round %d: %.4g (%.0f s)\n", what, round, values, time.Since(began).Seconds())
	r.record(result)
	return r.saveResults()
}

// experimentTable has a row for each figure of the experiments that have run.
func experimentTable(title string, experiments []experiment, results []Result) string {
	var rows [][]string
	for _, e := range experiments {
		what := e.figures[0].what
		if !slices.ContainsFunc(results, func(r Result) bool { return r.What == what }) {
			continue
		}
		measured := valuesOf(results, what, trialProgram)
		for i, f := range e.figures {
			rows = append(rows, f.row(column(measured, i)))
		}
	}
	return blocks.Table([]string{title, "median"}, rows)
}

// row returns the table row for sorted values. It has their range if there are several.
func (f figure) row(values []float64) []string {
	if len(values) == 0 {
		return []string{f.what, "failed"}
	}

	cell := rounded(stats.Median(values)) + f.unit
	if len(values) > 1 {
		cell += fmt.Sprintf(" (%s–%s)", rounded(values[0]), rounded(values[len(values)-1]))
	}
	return []string{f.what, cell}
}

// valuesOf returns the values of each round that has succeeded.
func valuesOf(results []Result, what, program string) (rounds [][]float64) {
	for _, r := range results {
		if r.What == what && r.Program == program && r.Values != nil {
			rounds = append(rounds, *r.Values)
		}
	}
	return rounds
}

// column returns value i of each round, sorted.
func column(rounds [][]float64, i int) (values []float64) {
	for _, round := range rounds {
		values = append(values, round[i])
	}
	slices.Sort(values)
	return values
}

// scaled applies the run's scale to a number of clients or subscriptions.
func (r *run) scaled(n int) int { return max(1, int(float64(n)*cmp.Or(r.Scale, 1))) }
