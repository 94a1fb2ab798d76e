package continuity

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"kleeblatt/chaos/faults/continuity/plain"
	"kleeblatt/chaos/lab/figure"
)

// maxExamples is how many violations a report explains. It takes the first of each rule in each
// scene.
const maxExamples = 20

// Report is the outcome of a run.
type Report struct {
	Seed       uint64         `json:"seed"`
	Nodes      int            `json:"nodes"`
	Restarts   int            `json:"restarts"`
	Kills      int            `json:"kills"`
	Faults     int            `json:"faults"`
	Keep       bool           `json:"keep"`
	Seconds    float64        `json:"seconds"`
	Tally      Tally          `json:"events,omitzero"`
	Calls      CallTally      `json:"calls,omitzero"`
	Notices    map[string]int `json:"gap_notices"` // by reason, once for each subscription
	Changes    []*Changes     `json:"changes"`
	Crowds     []*Crowd       `json:"crowds,omitempty"`
	Plain      *plain.Report  `json:"plain,omitempty"`
	Violations map[string]int `json:"violations"` // by rule
	Wrong      []string       `json:"wrong"`      // examples of them
	Unsure     []string       `json:"unsure"`     // the kinds of session changes that were not all complete
	Logs       string         `json:"logs,omitempty"`
}

func newReport(c *Config) *Report {
	return &Report{
		Seed:       c.Seed,
		Nodes:      c.Nodes,
		Restarts:   c.Restarts,
		Kills:      c.Kills,
		Faults:     c.Faults,
		Keep:       c.Keep,
		Violations: map[string]int{},
	}
}

// take audits all scenes.
func (r *Report) take(l *ledger) {
	f := l.audit(l.scenes...)
	r.Tally, r.Notices, r.Changes = f.Tally, f.notices, l.changes()
	r.Calls = l.calls
	for _, x := range r.Changes {
		if x.Complete < x.Count {
			r.Unsure = append(r.Unsure, fmt.Sprintf("%s, %s: %d of %d", x.Kind, x.Cause, x.Count-x.Complete, x.Count))
		}
	}
	if r.Keep {
		r.addViolations(l, f)
	}
}

// takePlain adds the result of the plain workload.
func (r *Report) takePlain(p *plain.Report) {
	r.Plain = p
	for _, v := range p.Violations {
		r.Violations["violations"]++
		r.Wrong = append(r.Wrong, fmt.Sprintf("VIOLATION in scene %d: %s", v.Scene, v.What))
	}
}

func (r *Report) addViolations(l *ledger, f *findings) {
	type class struct {
		rule  rule
		scene *scene
	}
	explained := map[class]bool{}
	for _, v := range f.violations {
		r.Violations[string(v.rule)]++
		if s := l.sceneAt(v.at); !explained[class{v.rule, s}] && len(r.Wrong) < maxExamples {
			explained[class{v.rule, s}] = true
			r.Wrong = append(r.Wrong, l.explain(v))
		}
	}
}

// Good reports whether the guarantee held. Without keep it reports whether the ledger saw the
// losses that must occur then.
func (r *Report) Good() bool {
	if r.expectsLosses() {
		return r.Tally.Unannounced > 0
	}
	return len(r.Violations) == 0
}

func (r *Report) expectsLosses() bool { return !r.Keep && r.Plain == nil }

// Text writes a human-readable summary.
func (r *Report) Text(w io.Writer) {
	for _, example := range r.Wrong {
		fmt.Fprintln(w, example)
	}
	fmt.Fprintf(w, "%d nodes, seed %d, %.0f s\n", r.Nodes, r.Seed, r.Seconds)
	if r.Tally.Received > 0 {
		fmt.Fprintf(w, "faults   %d restarts, %d kills, %d mixed scenes\n", r.Restarts, r.Kills, r.Faults)
		fmt.Fprintf(w, "events   %v\n", &r.Tally)
		if r.Calls != (CallTally{}) {
			fmt.Fprintf(w, "calls    %d results from Python callees, %d errors, %d ran twice\n",
				r.Calls.Succeeded, r.Calls.Failed, r.Calls.Repeated)
		}
		fmt.Fprintf(w, "notices  %s\n", counts(r.Notices))
		r.table(w)
	}
	if r.Plain != nil {
		r.Plain.Text(w)
	}
	for _, c := range r.Crowds {
		c.text(w)
	}
	if len(r.Crowds) == 2 {
		fmt.Fprintf(w, "         keep costs the nodes %.2f times as much (goal: <= %d)\n",
			r.Crowds[1].Cost/r.Crowds[0].Cost, costGoal)
	}
	if r.Logs != "" {
		fmt.Fprintf(w, "logs     %s\n", r.Logs)
	}
	switch {
	case !r.Good() && !r.expectsLosses():
		fmt.Fprintf(w, "FAILED with seed %d: %s\n", r.Seed, counts(r.Violations))
	case !r.Good():
		fmt.Fprintln(w,
			"FAILED: no event is missing although no subscriber used keep, so the ledger does not see losses")
	}
}

// counts formats a map such as "crashed 3, evicted 1".
func counts(m map[string]int) string {
	if len(m) == 0 {
		return "none"
	}
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprint(key, " ", m[key]))
	}
	return strings.Join(parts, ", ")
}

// summary describes the outcome of a scene in one line.
func (f *findings) summary() string {
	text := fmt.Sprintf("%d missing; notices: %s", f.Missing+f.Gone, counts(f.notices))
	if len(f.violations) == 0 {
		return text
	}
	rules := map[string]int{}
	for _, v := range f.violations {
		rules[string(v.rule)]++
	}
	return text + "; VIOLATIONS: " + counts(rules)
}

func (t *Tally) String() string {
	return fmt.Sprintf("%d published, %d received: %d duplicates, %d reorderings, %d unannounced losses; "+
		"%d announced losses, %d unacknowledged ones lost in a crash", t.Published, t.Received, t.Double, t.Disorder,
		t.Unannounced, t.Announced, t.Gone)
}

// table writes a row for each kind of subscriber and cause of a session change.
func (r *Report) table(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "client\tcause\tresumes\tcomplete\treplayed events\tresumed after: p50\tp99\tmax")
	for _, x := range r.Changes {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%v\t%v\t%v\n", x.Kind, x.Cause, x.Count, x.Complete, x.Late,
			figure.Short(x.All.Of(0.5)), figure.Short(x.All.Of(0.99)), figure.Short(x.All.Of(1)))
	}
	w.Flush()
}

func (c *Crowd) text(w io.Writer) {
	how := "without keep"
	if c.Keep {
		how = "with keep"
	}
	verdict := "reached"
	if c.Back.Missed() {
		verdict = "MISSED"
	}
	fmt.Fprintf(
		w,
		"crowd    %d clients of a killed node, %s: half were back after %v, all after %v (goal: <= %v: %s); %d missing; %.0f µs of node CPU time each\n",
		c.Clients,
		how,
		figure.Short(c.Back.Of(0.5)),
		figure.Short(c.Back.Of(1)),
		backGoal,
		verdict,
		c.Tally.Missing,
		c.Cost,
	)
}

// JSON writes the summary as one line of JSON.
func (r *Report) JSON(w io.Writer) error { return json.NewEncoder(w).Encode(r) }
