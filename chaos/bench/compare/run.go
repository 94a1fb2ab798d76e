package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/systems"
)

const (
	// warmup precedes each measurement.
	warmup = 400 * time.Millisecond
	// startTime is the time limit for a program to accept clients and for its cluster to form.
	startTime = 30 * time.Second
	// startNodes is the cluster size up to which startTime applies. Larger clusters get more time
	// and no test events, because events between all pairs of 40 nodes would keep a single CPU
	// busy.
	startNodes = 8
	// logBytes is how much of a program's log an error quotes when the program does not start.
	logBytes = 1000
)

// Options select the measurements. Rounds, Duration, Rows and Progress are required.
type Options struct {
	Rounds   int
	Duration time.Duration     // measured in each run
	Rows     *regexp.Regexp    // selects the rows
	Parts    []string          // the names of the parts, or "all" for those of docs/internals/performance.md; nil: node
	Results  string            // the directory for raw results, from which a later run resumes; "": none
	Scale    float64           // multiplies the client and subscription counts of the experiments and rooms; 0: 1
	Program  string            // path of the kleeblatt to measure; "": the one beside this program, or on PATH
	Against  string            // path of a kleeblatt to compare Program with, instead of the rivals; "": none
	Port     int               // the first port to use; 0: derived from the process id
	Also     []*systems.System // further routers for the part node; nil: none
	Commit   string            // the commit of the measured binary
	Each     func(Result)      // is called after each run; may be nil
	Progress io.Writer         // receives progress messages
}

// Result is the measurement of one program under a row's load in one round.
type Result struct {
	Round   int           `json:"round"`
	What    string        `json:"what"`
	Program string        `json:"program"`
	Load    float64       `json:"load_average"` // of the machine, after the run
	Idle    float64       `json:"idle_share"`   // of all CPUs, since the previous result
	Report  *bench.Report `json:"report,omitempty"`
	// of an experiment, one for each row; a pointer keeps Result comparable
	Values *[]float64 `json:"values,omitempty"`
	Output string     `json:"output,omitempty"` // of a benchmark that is a program of its own
	Error  string     `json:"error,omitempty"`  // why the report is missing or invalid
}

// run measures one part.
type run struct {
	Options
	journal   *journal
	file      string // of the journal; "": it is not saved
	home      string
	generator string       // kleeblatt-chaos
	ticks     procfs.Ticks // at the previous result
}

// Run measures the selected parts, and writes their tables to out. It reports whether all runs
// succeeded.
func Run(ctx context.Context, o Options, out io.Writer) (clean bool, err error) {
	parts, err := o.selectedParts()
	switch {
	case err != nil:
		return false, err
	case runtime.GOOS != "linux":
		return false,
			errors.New("compare requires Linux, because it pins processes to CPUs and reads their usage from /proc")
	case runtime.NumCPU() < 2:
		return false, errors.New("compare requires two CPUs: one for the routers and one for the load generator")
	}
	self, err := os.Executable()
	if err != nil {
		return false, err
	}
	home, err := os.MkdirTemp("", "kleeblatt-compare-")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(home)
	var results []Result
	for _, p := range parts {
		if o.Against != "" {
			p = contestPart(p)
		}
		r := &run{Options: o, home: home, generator: self}
		if err := r.runPart(ctx, p, out); err != nil {
			return false, err
		}
		results = append(results, r.journal.results...)
	}
	if len(results) == 0 {
		return false, fmt.Errorf("no workload that can run here matches %q", o.Rows)
	}
	return !slices.ContainsFunc(results, func(r Result) bool { return r.Error != "" }), nil
}

// runPart measures the rounds of a part that are not recorded yet, and prints its table.
func (r *run) runPart(ctx context.Context, p part, out io.Writer) (err error) {
	now := conditions{
		Format: journalFormat, Commit: r.Commit, Program: r.Program, Against: r.Against,
		Machine: scenario.ThisMachine(),
		Rounds:  r.Rounds, Seconds: r.Duration.Seconds(), Scale: cmp.Or(r.Scale, 1), Seed: roomsSeed,
	}
	r.journal = &journal{conditions: now}
	if r.Results != "" {
		r.file = filepath.Join(r.Results, p.name+".jsonl")
		r.journal, err = resumeJournal(r.file, now)
		if err != nil {
			return err
		}
	}
	began := time.Now()
	r.ticks = procfs.ReadTicks()
	if err := p.measure(r, ctx); err != nil {
		return err
	}
	if len(r.journal.results) == 0 {
		return nil
	}
	fmt.Fprintf(r.Progress, "part %s took %.0f s\n", p.name, time.Since(began).Seconds())
	_, err = fmt.Fprintf(out, "%s\n%s\n", p.table(r.journal.results), r.journal.summary())
	return err
}

// saveResults writes the results so far. Callers do so after a whole round of a row, because ratios
// are taken within a round.
func (r *run) saveResults() error {
	if r.file == "" {
		return nil
	}
	return r.journal.save(r.file)
}

// measure runs the table's rounds that are not recorded yet.
func (t *table) measure(r *run, ctx context.Context) error {
	started := map[bool][]startedProgram{} // by whether clients use TLS
	defer func() {
		for _, c := range slices.Concat(started[false], started[true]) {
			c.Stop()
		}
	}()
	for round := 1; round <= r.Rounds; round++ {
		for _, w := range t.rows {
			if !r.Rows.MatchString(w.what) || r.journal.has(w.what, round) {
				continue
			}
			var err error
			if started[w.tls] == nil {
				started[w.tls], err = r.startAll(ctx, t, w.tls)
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil { // round 0 makes a resumed run try again
				r.record(Result{What: w.what, Program: t.programs[0].name, Error: err.Error()})
				return r.saveResults()
			}
			fmt.Fprintf(r.Progress, "%s: round %d of %d\n", w.what, round, r.Rounds)
			if err := r.measureRound(ctx, round, &w, started[w.tls]); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureRound runs a row's load against each program, and saves the results.
func (r *run) measureRound(ctx context.Context, round int, w *row, programs []startedProgram) error {
	for _, c := range programs {
		if !c.runs(w) {
			continue
		}
		if _, err := r.measure(ctx, round, w, c); err != nil {
			return err
		}
	}
	return r.saveResults()
}

// startAll starts the programs of a table. With withTLS, they serve their clients over TLS. The
// caller stops the returned programs, also after an error.
func (r *run) startAll(ctx context.Context, t *table, withTLS bool) (running []startedProgram, err error) {
	start := func(s *systems.System, p program) error {
		c, err := r.start(ctx, s, p.nodes, p.cpus)
		running = append(running, startedProgram{c, &p})
		return err
	}
	for _, p := range t.programs {
		s, err := systems.Load(p.system)
		if err != nil {
			return running, err
		}
		if withTLS {
			p.listen = secure
			p.url = secure
		}
		s.Name = p.name
		if p.nodes > 1 {
			s.Command = append(s.Command, "--same-host", "tcp")
		}
		p.open(s)
		if err := start(s, p); err != nil {
			return running, err
		}
	}
	if !t.hasRivals {
		return running, nil
	}

	if nodes := t.programs[0].nodes; nodes > 1 {
		if s := installedNATSCluster(); s != nil {
			err = start(s, program{system: natsSystem, nodes: nodes, cpus: 1})
		}
		return running, err
	}

	if s := installedNATS(withTLS); s != nil {
		if err := start(s, program{system: natsSystem, nodes: 1, cpus: 1}); err != nil {
			return running, err
		}
	}
	if s := installedJetStream(withTLS); s != nil {
		jetStream := program{system: jetStreamSystem, nodes: 1, cpus: 1, keep: true, once: true, onlyEvents: true}
		if err := start(s, jetStream); err != nil {
			return running, err
		}
	}
	if withTLS {
		return running, nil
	}
	for _, s := range r.Also {
		if err := start(s, program{nodes: 1, cpus: 1}); err != nil {
			return running, err
		}
	}
	return running, nil
}

// startedProgram is a running program that the table compares.
type startedProgram struct {
	*systems.Cluster
	*program
}

// start starts a program on the first cpus CPUs, and waits until it is ready.
func (r *run) start(ctx context.Context, s *systems.System, nodes, cpus int) (*systems.Cluster, error) {
	await := scenario.Complete
	if strings.HasPrefix(s.URL, "nats:") {
		await = scenario.Settled
	}
	return r.startIn(ctx, r.network(allotment{cpus: cpus, threads: cpus}), s, nodes, await)
}

// startIn starts a program and waits until await returns. The cluster is never nil.
func (r *run) startIn(
	ctx context.Context,
	at systems.Net,
	s *systems.System,
	nodes int,
	await func(context.Context, *systems.Cluster) error,
) (*systems.Cluster, error) {
	if s.Program == "kleeblatt" {
		s.Program = cmp.Or(r.Program, s.Program)
	}
	dir, err := os.MkdirTemp(r.home, "")
	if err != nil {
		return &systems.Cluster{}, err
	}
	c, err := systems.Launch(ctx, systems.Config{
		System: s, Nodes: nodes, Dir: dir, Net: at, FirstPort: r.Port, Await: await,
		Timeout: startTime * time.Duration(1+nodes/startNodes),
	})
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, s.Name+"-0", "log"))
		return &systems.Cluster{},
			fmt.Errorf("%s failed to start: %w\n%s", s.Name, err, log[max(0, len(log)-logBytes):])
	}
	return c, nil
}

// measure runs a row's load against a program and records the result. It returns an error only if
// ctx has ended: a failed run is a result.
func (r *run) measure(ctx context.Context, round int, w *row, c startedProgram) (Result, error) {
	report, err := r.generate(ctx, c.aim(w))
	if ctx.Err() != nil {
		return Result{}, context.Cause(ctx)
	}
	result := Result{Round: round, What: w.what, Program: c.System.Name, Report: report}
	switch {
	case err != nil:
		result.Error = err.Error()
	case !report.Clean():
		result.Error = notClean(report)
	case report.Routers == nil:
		result.Error = "the router has exited"
	}
	r.record(result)
	return result, nil
}

// notClean describes a report that is not clean.
func notClean(report *bench.Report) string {
	return strings.TrimSuffix("not every message arrived exactly once and in order: "+report.Problem, ": ")
}

// record adds a result to those of the run.
func (r *run) record(result Result) {
	fmt.Sscan(procfs.Read("/proc/loadavg"), &result.Load)
	ticks := procfs.ReadTicks()
	idle, _ := ticks.IdleSince(r.ticks)
	result.Idle = math.Round(100*idle) / 100
	r.ticks = ticks
	if result.Error != "" {
		fmt.Fprintf(r.Progress, "%s, %s: %s\n", result.What, result.Program, result.Error)
	}
	r.journal.results = append(r.journal.results, result)
	if r.Each != nil {
		r.Each(result)
	}
}
