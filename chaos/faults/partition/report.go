package partition

import (
	"encoding/json"
	"fmt"
	"io"

	"kleeblatt/chaos/faults/partition/plain"
)

// Report is the outcome of a run.
type Report struct {
	Seed    uint64        `json:"seed"`
	Nodes   int           `json:"nodes"`
	Faults  int           `json:"faults"`
	Seconds float64       `json:"seconds"`
	Plain   *plain.Report `json:"plain,omitempty"` // nil if the nodes have not started
	Wrong   []string      `json:"wrong"`           // the violations
	Logs    string        `json:"logs,omitempty"`
}

// take adds the result of the workload.
func (r *Report) take(p *plain.Report) {
	r.Plain = p
	for _, v := range p.Violations {
		r.Wrong = append(r.Wrong, fmt.Sprintf("VIOLATION in scene %d: %s", v.Scene, v.What))
	}
}

// Good reports whether the guarantees held.
func (r *Report) Good() bool { return len(r.Wrong) == 0 }

// Text writes a human-readable summary.
func (r *Report) Text(w io.Writer) {
	for _, violation := range r.Wrong {
		fmt.Fprintln(w, violation)
	}

	fmt.Fprintf(w, "%d nodes, seed %d, %.0f s\n", r.Nodes, r.Seed, r.Seconds)
	if r.Plain != nil {
		r.Plain.Text(w)
	}
	if r.Logs != "" {
		fmt.Fprintf(w, "logs     %s\n", r.Logs)
	}
	if !r.Good() {
		fmt.Fprintf(w, "FAILED with seed %d: %d violations\n", r.Seed, len(r.Wrong))
	}
}

// JSON writes the summary as one line of JSON.
func (r *Report) JSON(w io.Writer) error { return json.NewEncoder(w).Encode(r) }
