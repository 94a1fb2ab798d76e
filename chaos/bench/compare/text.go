package compare

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/stats"
)

// absent is the cell for a figure without a result.
const absent = "–"

// text returns the table of throughputs in Markdown.
func (t *table) text(results []Result) string {
	head, cells := t.ratioColumns()
	if t.hasRivals {
		head, cells = t.absoluteColumns(results)
	}
	var rows [][]string
	for _, w := range t.rows {
		if slices.ContainsFunc(results, func(r Result) bool { return r.What == w.what }) {
			throughputs := func(program string) map[int]float64 { return rounds(results, w.what, program, perSecond) }
			rows = append(rows, append([]string{w.what}, cells(throughputs)...))
		}
	}
	return blocks.Table(append([]string{"workload"}, head...), rows)
}

// rowCells formats a row, given a function that returns a program's throughput in each round.
type rowCells func(throughputs func(program string) map[int]float64) []string

// absoluteColumns has the throughputs of the table's programs, and for each rival its throughput
// and their ratios to it.
func (t *table) absoluteColumns(results []Result) ([]string, rowCells) {
	var ours []string
	for _, p := range t.programs {
		ours = append(ours, p.name)
	}
	rivals := t.measuredRivals(results)

	head := slices.Clone(ours)
	for _, rival := range rivals {
		head = append(head, rival)
		for _, own := range ours {
			head = append(head, "ratio, "+own)
		}
	}

	return head, func(throughputs func(string) map[int]float64) (cells []string) {
		for _, own := range ours {
			cells = append(cells, withRange(sorted(throughputs(own)), short))
		}
		for _, rival := range rivals {
			cells = append(cells, short(stats.Median(sorted(throughputs(rival)))))
			for _, own := range ours {
				cells = append(cells, withRange(ratios(throughputs(own), throughputs(rival)), twoDecimals))
			}
		}
		return cells
	}
}

// measuredRivals returns the programs in results that are not the table's own.
func (t *table) measuredRivals(results []Result) (rivals []string) {
	for _, r := range results {
		isOurs := slices.ContainsFunc(t.programs, func(p program) bool { return p.name == r.Program })
		if r.Round > 0 && !isOurs && !slices.Contains(rivals, r.Program) {
			rivals = append(rivals, r.Program)
		}
	}
	return rivals
}

// ratioColumns has each program's ratio to the first one.
func (t *table) ratioColumns() ([]string, rowCells) {
	var head []string
	if t.showsBaseline {
		head = append(head, t.programs[0].name)
	}
	for _, p := range t.programs[1:] {
		head = append(head, p.name)
	}
	return head, func(throughputs func(string) map[int]float64) (cells []string) {
		baseline := throughputs(t.programs[0].name)
		if t.showsBaseline {
			cells = append(cells, withRange(sorted(baseline), short))
		}
		for _, p := range t.programs[1:] {
			cells = append(cells, withRange(ratios(throughputs(p.name), baseline), twoDecimals))
		}
		return cells
	}
}

// latencyText returns the latencies of the table's only workload in Markdown, with a row for each
// program.
func (t *table) latencyText(results []Result) string {
	var rows [][]string
	for _, p := range t.programs {
		cell := func(microseconds func(*bench.Report) float64) string {
			return withRange(sorted(rounds(results, t.rows[0].what, p.name, microseconds)), func(v float64) string {
				return rounded(v / 1e3)
			})
		}
		rows = append(rows, []string{
			p.name,
			cell(func(r *bench.Report) float64 { return r.Latency.P50 }),
			cell(func(r *bench.Report) float64 { return r.Latency.P99 }),
			cell(func(r *bench.Report) float64 { return acknowledgements(r).P50 }),
			cell(func(r *bench.Report) float64 { return acknowledgements(r).P99 }),
		})
	}
	return blocks.Table(
		[]string{"latency (ms)", "delivery p50", "delivery p99", "acknowledgement p50", "acknowledgement p99"}, rows)
}

func acknowledgements(r *bench.Report) bench.Latency {
	if r.Second == nil {
		return bench.Latency{}
	}
	return *r.Second
}

func perSecond(r *bench.Report) float64 {
	if r.Routers == nil {
		return 0
	}
	return r.Routers.PerCPUSecond
}

// rounds returns a program's values in one row, by round. A run that failed has none.
func rounds(results []Result, what, program string, value func(*bench.Report) float64) map[int]float64 {
	all := map[int]float64{}
	for _, r := range results {
		if r.What == what && r.Program == program && r.Error == "" && r.Report != nil && value(r.Report) > 0 {
			all[r.Round] = value(r.Report)
		}
	}
	return all
}

func sorted(rounds map[int]float64) []float64 { return slices.Sorted(maps.Values(rounds)) }

// ratios returns the sorted ratios of the rounds that both have.
func ratios(a, b map[int]float64) (all []float64) {
	for round, v := range a {
		if b[round] > 0 {
			all = append(all, v/b[round])
		}
	}
	slices.Sort(all)
	return all
}

// withRange formats the median of sorted values, and their range if there are several.
func withRange(values []float64, format func(float64) string) string {
	switch len(values) {
	case 0:
		return absent
	case 1:
		return format(values[0])
	}
	return fmt.Sprintf("%s (%s–%s)", format(stats.Median(values)), format(values[0]), format(values[len(values)-1]))
}

func twoDecimals(v float64) string { return fmt.Sprintf("%.2f", v) }

// rounded formats a value with at most two decimals, and with fewer if it is large.
func rounded(v float64) string {
	switch {
	case v >= 1e5:
		return short(v)
	case v >= 100 || v == math.Trunc(v):
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return twoDecimals(v)
}

// short formats a throughput in three digits.
func short(v float64) string {
	unit := ""
	switch {
	case v == 0:
		return absent
	case v >= 999_500:
		v /= 1e6
		unit = "M"
	case v >= 1e3:
		v /= 1e3
		unit = "k"
	}
	decimals := 0
	for least := 100.0; v < least && decimals < 2; least /= 10 {
		decimals++
	}
	return fmt.Sprintf("%.*f%s", decimals, v, unit)
}

// summary states the conditions of the results, and lists the runs that failed.
func (j *journal) summary() string {
	var lost, duplicated, reordered uint64
	var failures []string
	for _, r := range j.results {
		if r.Report != nil {
			lost += r.Report.Lost + r.Report.Unanswered
			duplicated += r.Report.Duplicates
			reordered += r.Report.OutOfOrder
		}
		if r.Error != "" {
			reason, _, _ := strings.Cut(r.Error, "\n")
			failures = append(failures, fmt.Sprintf("- %s (%s, round %d): %s\n", r.What, r.Program, r.Round, reason))
		}
	}
	m := j.Machine
	return fmt.Sprintf("Measured at commit %s, on %d CPUs (%s) with Linux %s and %s.\n"+
		"Rounds: %d, with loads of %g s, unless noted. Lost: %d, duplicated: %d, out of order: %d. Failed: %d of %d results.\n%s",
		j.Commit, m.Processors, m.Model, m.Kernel, m.Go,
		j.Rounds, j.Seconds, lost, duplicated, reordered, len(failures), len(j.results), strings.Join(failures, ""))
}
