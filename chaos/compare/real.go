package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// realHead begins the real-traffic table.
const realHead = "| measurement | median | range | goal |\n| --- | --- | --- | --- |"

// experimentTime bounds one round of an experiment.
const experimentTime = 5 * time.Minute

// errUnavailable reports that this machine lacks a program that an experiment needs. It does not fail the run.
var errUnavailable = errors.New("not measured")

// experiment fills one or more rows of the real-traffic table. Each round starts new nodes.
type experiment struct {
	figures []figure
	once    bool // it is slow, so it runs only in the first round
	// measure runs one round and returns a value for each figure.
	measure func(*trial, context.Context) ([]float64, error)
}

// noGoal is the goal of a figure that is only reported.
const noGoal = math.MaxFloat64

// figure is one row of the real-traffic table.
type figure struct {
	what  string
	unit  string
	goal  float64
	least bool // the goal is a minimum
}

// realTraffic fills the real-traffic table.
func (r *run) realTraffic(ctx context.Context, out io.Writer) error {
	lines, began := []string{realHead}, len(r.results)
	for _, e := range experiments {
		if !slices.ContainsFunc(e.figures, func(f figure) bool { return r.Rows.MatchString(f.what) }) {
			continue
		}
		values, absent := r.repeat(ctx, &e)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		for i, f := range e.figures {
			lines = append(lines, f.line(values[i], absent))
		}
	}
	if len(lines) == 1 {
		return nil
	}
	return r.write(out, strings.Join(lines, "\n")+"\n", began)
}

// repeat runs the rounds of an experiment. It returns the values of each figure, and the text for a row without any.
func (r *run) repeat(ctx context.Context, e *experiment) (values [][]float64, absent string) {
	values = make([][]float64, len(e.figures))
	for round := 1; round <= r.Rounds && (round == 1 || !e.once); round++ {
		t, began := &trial{run: r, what: e.figures[0].what, round: round}, time.Now()
		bounded, cancel := context.WithTimeout(ctx, experimentTime)
		measured, err := e.measure(t, bounded)
		t.cleanUp()
		cancel()
		switch {
		case ctx.Err() != nil:
			return values, ""
		case errors.Is(err, errUnavailable):
			return values, err.Error()
		case err == nil && slices.ContainsFunc(measured, func(v float64) bool { return math.IsNaN(v) || math.IsInf(v, 0) }):
			err = errors.New("the run was too small to measure")
		}
		if err != nil {
			r.record(Result{Round: round, What: t.what, Program: "kleeblatt", Error: err.Error()})
			continue
		}
		r.record(Result{Round: round, What: t.what, Program: "kleeblatt", Values: &measured})
		fmt.Fprintf(r.Progress, "%s, round %d: %.4g (%.0f s)\n", t.what, round, measured, time.Since(began).Seconds())
		for i, v := range measured {
			values[i] = append(values[i], v)
		}
	}
	return values, "**failed**"
}

// line returns the table row. The median is bold if it misses the goal. A goal of 0 is missed if any round misses it.
func (f figure) line(values []float64, absent string) string {
	goal := fmt.Sprintf("at most %g%s", f.goal, f.unit)
	switch {
	case f.least:
		goal = fmt.Sprintf("at least %g%s", f.goal, f.unit)
	case f.goal == 0:
		goal = "0"
	case f.goal == noGoal:
		goal = "–"
	}
	if len(values) == 0 {
		return fmt.Sprintf("| %s | %s | – | %s |", f.what, absent, goal)
	}
	slices.Sort(values)
	highest := values[len(values)-1]
	text := rounded(median(values))
	shown, _ := strconv.ParseFloat(text, 64)
	text += f.unit
	if f.least && shown < f.goal || !f.least && shown > f.goal || f.goal == 0 && highest > 0 {
		text = "**" + text + "**"
	}
	span := "1 round"
	if len(values) > 1 {
		span = rounded(values[0]) + " to " + rounded(highest)
	}
	return fmt.Sprintf("| %s | %s | %s | %s |", f.what, text, span, goal)
}

// rounded formats a value with at most two decimals, and with fewer if it is large.
func rounded(v float64) string {
	switch {
	case v >= 100 || v == math.Trunc(v):
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// scaled applies the run's scale to a number of clients or subscriptions.
func (r *run) scaled(n int) int { return max(1, int(float64(n)*cmp.Or(r.Scale, 1))) }
