package netlab

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// Violation is an observed breach of one of the router's guarantees.
type Violation struct {
	Fault int    `json:"fault"` // the most recent fault at the time, or 0 before the first
	What  string `json:"what"`
}

// Report is the result of a run.
type Report struct {
	Seed       uint64
	Nodes      int
	Faults     []Kind
	Heal       Figure // from the end of a fault until tables are equal and all routes work
	Visible    Figure // from SUBSCRIBED or REGISTERED until the route works from all nodes, without faults
	KillError  Figure // from kill -9 of a callee's node to the caller's error
	CutError   Figure // from the start of a silent partition to the caller's error
	Late       Figure // the test's worst timer delay in each fault; it has no goal, but qualifies the others
	Tally      Tally
	Counted    uint64 // losses reported in the nodes' metrics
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

// Missed returns the names of the figures that missed their goal.
func (r *Report) Missed() (names []string) {
	for _, f := range r.figures() {
		if f.Missed() {
			names = append(names, f.Name)
		}
	}
	return names
}

// Text writes a human-readable summary.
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
	fmt.Fprintf(w, "%-23s p50 %-9v p99 %-9v max %-9v (high values indicate a CPU shortage)\n",
		r.Late.Name, Short(r.Late.Of(0.5)), Short(r.Late.Of(0.99)), Short(r.Late.Of(1)))
	t := r.Tally
	fmt.Fprintf(
		w,
		"events                  %d published, %d received, %d duplicates, %d out of order, %d missing, %d counted as lost by the nodes\n",
		t.Published,
		t.Received,
		t.Duplicates,
		t.Disorder,
		t.Missing,
		r.Counted,
	)
	fmt.Fprintf(
		w,
		"calls                   %d made, %d answered, %d failed, %d ended with their session, %d unanswered, %d answered twice, %d run twice, %d run out of order, %d run after the caller got an error\n",
		t.Calls,
		t.Answered,
		t.Failed,
		t.Gone,
		t.Unanswered,
		t.AnsweredTwice,
		t.RunTwice,
		t.RunDisorder,
		t.RunAfterFailure,
	)
	for _, v := range r.Violations {
		fmt.Fprintf(w, "VIOLATION (fault %d): %s\n", v.Fault, v.What)
	}
	fmt.Fprintf(w, "violations: %d\n", len(r.Violations))
}

// JSON writes the summary as one line of JSON.
func (r *Report) JSON(w io.Writer) error {
	figures := map[string]*Figure{
		"heal":        &r.Heal,
		"visible":     &r.Visible,
		"kill_error":  &r.KillError,
		"cut_error":   &r.CutError,
		"timers_late": &r.Late,
	}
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
