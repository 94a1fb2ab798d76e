package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kleeblatt/chaos/netlab"
	"kleeblatt/chaos/raw"
	"kleeblatt/chaos/scenario"
)

const evaluateUsage = `usage: kleeblatt-chaos evaluate --out DIR [--FLAG VALUE]…

Runs each scenario with each system and generates the report. It skips runs that already have a complete
result file from this commit, so an interrupted evaluation resumes where it stopped. Runs are sequential,
except in scenarios whose clients are mostly idle.

Systems that are not installed are skipped. The output and the report list them with their install commands.

`

// evaluation is a run of many cells.
type evaluation struct {
	out   string
	self  string
	bound time.Duration
	lines io.Writer
	began time.Time
	all   int // cells

	mu   sync.Mutex      // guards what is below, and lines
	gone map[string]bool // systems that are not here
	left []string        // what was skipped, and why
	void int             // runs that do not count
}

// evaluate runs the cells of the matrix.
func evaluate(words []string, out, complaints io.Writer) int {
	var full, plan bool
	var only, systems string
	var repeats int
	e := evaluation{lines: out, began: time.Now(), gone: map[string]bool{}}
	flags := flag.NewFlagSet("evaluate", flag.ContinueOnError)
	flags.StringVar(&e.out, "out", "", "`DIR` for the raw results and the report")
	flags.BoolVar(&full, "full", false, "use full-length, repeated runs instead of short ones")
	flags.BoolVar(&plan, "plan", false, "print the planned runs and their duration, and exit")
	flags.StringVar(&only, "only", "", "comma-separated scenario `IDS` (default all)")
	flags.StringVar(&systems, "systems", "", "comma-separated system `NAMES` (default all)")
	flags.IntVar(&repeats, "repeats", 0, "runs per scenario and system (default 1, or the scenario's own number with --full)")
	flags.DurationVar(&e.bound, "within", 0, "start no new runs after this duration (default no limit)")
	if status, ok := parseFlags(flags, words, evaluateUsage, out, complaints); !ok {
		return status
	}
	length := raw.Short
	if full {
		length = raw.Full
	}
	cells, err := scenario.Plan(length, commit(), repeats)
	if err == nil && (flags.NArg() > 0 || e.out == "" || repeats < 0) {
		err = errors.New("evaluate requires --out, and accepts no positional arguments or negative --repeats")
	}
	for _, id := range list(only) {
		if scenario.Find(id) == nil {
			err = fmt.Errorf("--only %s: unknown scenario; use one of %s", id, scenarioIDs())
		}
	}
	for _, name := range list(systems) {
		if !slices.ContainsFunc(cells, func(c scenario.Cell) bool { return c.System == name }) {
			err = errors.Join(err, fmt.Errorf("--systems %s: no scenario uses this system", name))
		}
	}
	if err != nil {
		fmt.Fprintln(complaints, err)
		return 2
	}
	cells = slices.DeleteFunc(cells, func(c scenario.Cell) bool {
		return only != "" && !slices.Contains(list(only), c.Spec.ID) || systems != "" && !slices.Contains(list(systems), c.System)
	})
	if plan {
		printPlan(out, cells, e.out)
		return 0
	}
	ctx, stop := netlab.Interrupted()
	defer stop()
	if e.self, err = os.Executable(); err == nil {
		err = e.run(ctx, cells)
	}
	for _, what := range e.left { // that was said many lines ago
		e.say("%s", what)
	}
	if err := errors.Join(err, writeReport(e.out, "", "", out)); err != nil {
		fmt.Fprintln(complaints, err)
		return 1
	}
	return 0
}

func list(words string) []string {
	if words == "" {
		return nil
	}
	return strings.Split(words, ",")
}

// run runs what is missing. A run that is void is told of and tried once more in the end; its file says why, too.
func (e *evaluation) run(ctx context.Context, planned []scenario.Cell) error {
	for range 2 {
		cells := slices.DeleteFunc(missing(planned, e.out), func(c scenario.Cell) bool { return e.gone[c.System] })
		e.all, e.void = len(cells), 0
		e.say("%d runs, about %v; %d others are complete or skipped", e.all, scenario.Takes(cells), len(planned)-e.all)
		for at := 0; at < len(cells); {
			n := 1
			for at+n < len(cells) && cells[at].RunsBeside(&cells[at+n]) {
				n++
			}
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case e.bound > 0 && time.Since(e.began) > e.bound:
				e.say("%s: reached the --within limit", e.head(at, &cells[at]))
				return nil
			}
			e.together(ctx, at, cells[at:at+n], scenario.Takes(cells[at+n:]))
			at += n
		}
		if e.void == 0 {
			return nil
		}
	}
	e.say("%d runs were invalid twice; their result files give the reason, and the next evaluation retries them", e.void)
	return nil
}

// head names a cell and its place among all.
func (e *evaluation) head(at int, c *scenario.Cell) string {
	return fmt.Sprintf("%3d/%d  %-5s %-10s %s, run %d", at+1, e.all, c.Spec.ID, c.System, plural(c.Nodes, "node"), c.Repeat)
}

// together runs cells at the same time, mostly one. What is left takes about so long.
func (e *evaluation) together(ctx context.Context, at int, cells []scenario.Cell, left time.Duration) {
	var under sync.WaitGroup
	for i, c := range cells {
		head := e.head(at+i, &c)
		e.mu.Lock()
		gone := e.gone[c.System]
		e.mu.Unlock()
		if gone {
			continue
		}
		e.say("%s: %v, about %v remaining", head, c.For, left)
		under.Go(func() {
			select {
			case <-time.After(time.Duration(i) * scenario.Stagger):
			case <-ctx.Done():
			}
			status, said := e.cell(ctx, c)
			e.mu.Lock()
			switch status {
			case 0:
				said = fmt.Sprintf("%s (after %v)", e.digest(&c), time.Since(e.began).Round(time.Second))
			case statusMissing:
				said = "skipped: " + said
				e.gone[c.System] = !c.Spec.Network
				if !slices.Contains(e.left, said) {
					e.left = append(e.left, said)
				}
			default:
				said = "invalid: " + said
				e.void++
			}
			e.mu.Unlock()
			if len(cells) > 1 { // another one may have been told of last
				said = c.System + ": " + said
			}
			e.say("         %s", said)
		})
	}
	under.Wait()
}

func (e *evaluation) say(format string, words ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	fmt.Fprintf(e.lines, format+"\n", words...)
}

// cell runs one in a process of its own, so that it may live in other namespaces, on other processors, and leaves nothing behind.
func (e *evaluation) cell(ctx context.Context, c scenario.Cell) (status int, said string) {
	cmd := exec.CommandContext(ctx, e.self, "run", "--scenario", c.Spec.ID, "--system", c.System, "--nodes", fmt.Sprint(c.Nodes),
		"--seed", fmt.Sprint(c.Seed), "--repeat", fmt.Sprint(c.Repeat), "--length", c.Length, "--duration", c.For.String(), "--commit", c.Commit, "--out", e.out)
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	err := cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode(), strings.TrimSpace(complaints.String())
	}
	if err != nil {
		return 1, err.Error()
	}
	return 0, ""
}

// digestMax is how many figures of a run are told while it goes on.
const digestMax = 4

// digest is what came of a cell in a few words: its first figures but the cold start.
func (e *evaluation) digest(c *scenario.Cell) string {
	r, err := raw.Read(e.out + string(os.PathSeparator) + c.File())
	if err != nil {
		return err.Error()
	}
	var words []string
	for _, row := range r.Rows {
		if row.Kind == raw.Figure && !strings.HasPrefix(row.Name, "cold start") && len(words) < digestMax {
			words = append(words, strings.TrimSpace(fmt.Sprintf("%s %.4g %s", row.Name, row.Value, row.Unit)))
		}
	}
	return strings.Join(words, ", ")
}
