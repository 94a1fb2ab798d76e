package netlab

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// Violation is a broken promise.
type Violation struct {
	Fault int    `json:"fault"` // during or after which it was seen, 0 before the first
	What  string `json:"what"`
}

// Report is what came of a run.
type Report struct {
	Seed       uint64
	Nodes      int
	Faults     []Kind
	Heal       Figure // from the end of a fault to equal tables and live routes
	Visible    Figure // from an answer to the last node that acts on it, without faults
	KillError  Figure // from kill -9 of a callee's node to the caller's error
	CutError   Figure // the same from a silent cut
	Late       Figure // our own timers, the worst of each fault: no goal, but what all others are read with
	Tally      Tally
	Counted    uint64 // losses by the nodes' own counts
	Violations []Violation
	Took       time.Duration
}

func newReport(seed uint64, nodes int) *Report {
	return &Report{
		Seed: seed, Nodes: nodes,
		Heal:      Figure{Name: "heal", P50: 3 * time.Second, P99: 15 * time.Second},
		Visible:   Figure{Name: "table change visible", P99: 20 * time.Millisecond},
		KillError: Figure{Name: "error after kill -9", P99: 100 * time.Millisecond, Exact: true},
		CutError:  Figure{Name: "error after silent cut", P99: 1500 * time.Millisecond, Exact: true},
		Late:      Figure{Name: "timers late"},
	}
}

func (r *Report) figures() []*Figure {
	return []*Figure{&r.Heal, &r.Visible, &r.KillError, &r.CutError}
}

// Missed are the goals that are not reached.
func (r *Report) Missed() (names []string) {
	for _, f := range r.figures() {
		if f.Missed() {
			names = append(names, f.Name)
		}
	}
	return names
}

// Text writes the summary for people.
func (r *Report) Text(w io.Writer) {
	fmt.Fprintf(w, "%d faults, %d nodes, seed %d, %v\n", len(r.Faults), r.Nodes, r.Seed, r.Took.Round(time.Second))
	for _, f := range r.figures() {
		goal := ""
		if f.P50 > 0 {
			goal = fmt.Sprintf("p50 <= %v, ", f.P50)
		}
		upper := "p99"
		if f.Exact {
			upper = "each"
		}
		verdict := "reached"
		switch {
		case len(f.all) == 0:
			verdict = "not measured"
		case f.Missed():
			verdict = "MISSED"
		}
		fmt.Fprintf(w, "%-23s p50 %-9v p99 %-9v max %-9v of %-5d goal: %s%s <= %v: %s\n",
			f.Name, Short(f.Of(0.5)), Short(f.Of(0.99)), Short(f.Of(1)), len(f.all), goal, upper, f.P99, verdict)
	}
	fmt.Fprintf(w, "%-23s p50 %-9v p99 %-9v max %-9v (high values indicate a CPU shortage)\n", r.Late.Name, Short(r.Late.Of(0.5)), Short(r.Late.Of(0.99)), Short(r.Late.Of(1)))
	t := r.Tally
	fmt.Fprintf(w, "events                  %d published, %d received, %d duplicates, %d out of order, %d missing, %d counted as lost by the nodes\n",
		t.Published, t.Received, t.Duplicates, t.Disorder, t.Missing, r.Counted)
	fmt.Fprintf(w, "calls                   %d made, %d answered, %d failed, %d ended with their session, %d unanswered, %d answered twice, %d run twice, %d run out of order, %d run after the caller got an error\n",
		t.Calls, t.Answered, t.Failed, t.Gone, t.Unanswered, t.AnsweredTwice, t.RunTwice, t.RunDisorder, t.RunAfterFailure)
	for _, v := range r.Violations {
		fmt.Fprintf(w, "VIOLATION (fault %d): %s\n", v.Fault, v.What)
	}
	fmt.Fprintf(w, "violations: %d\n", len(r.Violations))
}

// JSON writes the summary for programs, as one line.
func (r *Report) JSON(w io.Writer) error {
	figures := map[string]*Figure{"heal": &r.Heal, "visible": &r.Visible, "kill_error": &r.KillError, "cut_error": &r.CutError, "timers_late": &r.Late}
	kinds := map[Kind]int{}
	for _, k := range r.Faults {
		kinds[k]++
	}
	violations := r.Violations
	if violations == nil {
		violations = []Violation{}
	}
	return json.NewEncoder(w).Encode(map[string]any{
		"seed": r.Seed, "nodes": r.Nodes, "faults": len(r.Faults), "kinds": kinds, "seconds": r.Took.Seconds(),
		"figures": figures, "ledger": r.Tally, "counted_lost": r.Counted, "broken": violations,
	})
}
