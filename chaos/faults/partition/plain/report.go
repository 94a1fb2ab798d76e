package plain

import (
	"fmt"
	"io"
	"slices"
	"time"

	"kleeblatt/chaos/lab/figure"
)

// Violation is an observed breach of one of the router's guarantees.
type Violation struct {
	Scene int // the most recent one at the time, or 0 before the first
	What  string
}

// Report is the result of the workload.
type Report struct {
	// from the end of a fault until tables are equal and all routes work
	Heal figure.Figure `json:"heal"`
	// from SUBSCRIBED or REGISTERED until the route works from all nodes, without faults
	Visible figure.Figure `json:"visible"`
	// from kill -9 of a callee's node to the caller's error
	KillError figure.Figure `json:"kill_error"`
	// from the start of a silent partition to the caller's error
	CutError figure.Figure `json:"cut_error"`
	// the test's worst timer delay in each scene; high values indicate a CPU shortage
	Late figure.Figure `json:"timers_late"`

	Tally      Tally       `json:"ledger"`
	Counted    uint64      `json:"counted_lost"` // losses reported in the nodes' metrics
	Violations []Violation `json:"-"`
}

func newReport() *Report {
	return &Report{
		Heal:      figure.Figure{Name: "heal", P50: 3 * time.Second, P99: 15 * time.Second},
		Visible:   figure.Figure{Name: "table change visible", P99: 20 * time.Millisecond},
		KillError: figure.Figure{Name: "error after kill -9", P99: 100 * time.Millisecond, Exact: true},
		CutError:  figure.Figure{Name: "error after silent cut", P99: 1500 * time.Millisecond, Exact: true},
		Late:      figure.Figure{Name: "timers late"},
	}
}

func (r *Report) figures() []*figure.Figure {
	return []*figure.Figure{&r.Heal, &r.Visible, &r.KillError, &r.CutError, &r.Late}
}

// MissesAGoal reports whether a figure has missed its goal.
func (r *Report) MissesAGoal() bool { return slices.ContainsFunc(r.figures(), (*figure.Figure).Missed) }

// Text writes the figures and the counters.
func (r *Report) Text(out io.Writer) {
	for _, f := range r.figures() {
		fmt.Fprintln(out, f)
	}

	t := r.Tally
	fmt.Fprintf(out, "events   %d published, %d received, %d duplicates, %d out of order, %d missing, "+
		"%d counted as lost by the nodes\n", t.Published, t.Received, t.Duplicates, t.Disorder, t.Missing, r.Counted)
	fmt.Fprintf(out, "calls    %d made, %d answered, %d failed, %d ended with their session, %d unanswered, "+
		"%d answered twice, %d run twice, %d run out of order, %d run after the caller got an error\n",
		t.Calls, t.Answered, t.Failed, t.Gone, t.Unanswered, t.AnsweredTwice, t.RunTwice, t.RunDisorder,
		t.RunAfterFailure)
}
