package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/report"
	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// evaluateRunSubcommand is the internal command that carries out one run. Its arguments are the
// directory of the results, and the cell as JSON.
const evaluateRunSubcommand = "evaluate-run"

// exitStatusUnavailable means that the system is not installed, or that the machine cannot run the
// scenario.
const exitStatusUnavailable = 3

// evaluation carries out runs, and prints their progress.
type evaluation struct {
	dir string

	mu       sync.Mutex // guards the fields below
	out      io.Writer
	finished int             // runs of the current pass
	total    int             // runs of the current pass
	invalid  []scenario.Cell // runs of the current pass that are worth a retry
}

// run carries out the runs that have no valid result yet. It retries the invalid ones once, unless
// there was no valid one among several.
func (e *evaluation) run(ctx context.Context, planned []scenario.Cell) error {
	cells := incompleteCells(planned, e.dir)
	if done := len(planned) - len(cells); done > 0 {
		fmt.Fprintf(e.out, "%s has %d of the %d runs already\n", e.dir, done, len(planned))
	}

	if len(cells) > 0 && scenario.IsMachineSaturated(ctx) {
		fmt.Fprintln(e.out, "warning: the machine is saturated, and runs are not valid while it stays so")
	}

	if err := e.runPass(ctx, cells, false); err != nil {
		return err
	}
	if len(e.invalid) == 0 || (len(e.invalid) == len(cells) && len(cells) > 1) {
		return nil
	}

	fmt.Fprintln(e.out, "retrying the invalid runs")
	return e.runPass(ctx, slices.DeleteFunc(cells, func(c scenario.Cell) bool {
		return !slices.Contains(e.invalid, c)
	}), true)
}

func (e *evaluation) runPass(ctx context.Context, cells []scenario.Cell, isRetry bool) error {
	e.finished = 0
	e.total = len(cells)
	e.invalid = nil

	batches := scenario.Batches(cells, isRetry)
	for i, batch := range batches {
		fmt.Fprintf(e.out, "%s: starting %d of %d runs; about %v remaining\n",
			batch[0].Scenario, len(batch), len(cells), scenario.Takes(batches[i:]))

		var running sync.WaitGroup
		for j, c := range batch {
			running.Go(func() {
				if task.Pause(ctx, batch.StartDelay(j)) == nil {
					e.runCell(ctx, c)
				}
			})
		}
		running.Wait()

		if ctx.Err() != nil {
			return errors.New("interrupted; the same command resumes")
		}
	}
	return nil
}

func (e *evaluation) runCell(ctx context.Context, c scenario.Cell) {
	status, message := e.runInSubprocess(ctx, c)
	if ctx.Err() != nil {
		return
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	switch status {
	case 0:
		message = report.Bind(c.Results(e.dir)).FirstHeadline()
	case exitStatusUnavailable:
		message = "skipped: " + message
	default:
		message = "invalid: " + message
		e.invalid = append(e.invalid, c)
	}

	e.finished++
	fmt.Fprintf(e.out, "%4d/%d  %s, %v, seed %d: %s\n", e.finished, e.total, c.System, c.Parameters, c.Seed, message)
}

// runInSubprocess carries out a run in a child process, which can use its own namespaces and CPUs.
// It returns the child's exit status and error output.
func (e *evaluation) runInSubprocess(ctx context.Context, c scenario.Cell) (status int, message string) {
	prefix := pinToCPUs(&c)
	self, err := os.Executable()
	encoded, encodeErr := json.Marshal(c)
	if err := errors.Join(err, encodeErr, c.KeepFailure(e.dir)); err != nil {
		return 1, err.Error()
	}

	words := append(prefix, self, evaluateRunSubcommand, e.dir, string(encoded))
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second

	err = cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode(), strings.ReplaceAll(strings.TrimSpace(stderr.String()), "\n", "; ")
	}
	if err != nil {
		return 1, err.Error()
	}
	return 0, ""
}

// pinToCPUs gives the nodes and the clients separate CPUs, if the scenario requires that and the
// machine allows it. It returns the command that pins the clients' process.
func pinToCPUs(c *scenario.Cell) (prefix []string) {
	cpus := runtime.NumCPU()
	taskset, err := exec.LookPath("taskset")
	firstClientCPU := 1

	switch {
	case !c.Spec().Pinned || err != nil || cpus < 2:
		c.Pinned = "no pinning"
		return nil
	case cpus > c.Nodes:
		c.Pinned = "one CPU per node, clients on the others"
		c.Routers = systems.Each
		firstClientCPU = c.Nodes
	default:
		c.Pinned = "all nodes on one CPU, clients on the others"
		c.Routers = "0"
	}
	return []string{taskset, "-c", fmt.Sprintf("%d-%d", firstClientCPU, cpus-1)}
}

// runEvaluationCell implements evaluateRunSubcommand.
func runEvaluationCell(ctx context.Context, args []string, out, stderr io.Writer) error {
	var c scenario.Cell
	if len(args) != 2 || json.Unmarshal([]byte(args[1]), &c) != nil || c.Spec() == nil {
		return usageError("%s is internal: use evaluate", evaluateRunSubcommand)
	}
	dir := args[0]

	if c.Spec().Network && !netlab.Inside() {
		status, err := netlab.Enter(ctx, out, stderr)
		if err != nil {
			return exitError{exitStatusUnavailable, errors.Join(err, c.Skip(dir, err))}
		}
		return exitError{status: status}
	}

	err := scenario.Run(ctx, c, dir)
	if errors.Is(err, systems.ErrMissing) {
		return exitError{exitStatusUnavailable, err}
	}
	return err
}

// buildRevision returns the revision of this program, from its build information or else from git
// in the working directory.
func buildRevision() string {
	revision := ""
	dirty := false
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				revision = s.Value
			case "vcs.modified":
				dirty = s.Value == "true"
			}
		}
	}
	if revision == "" {
		text, err := exec.Command("git", "rev-parse", "HEAD").Output()
		if err != nil {
			return "unknown"
		}
		revision = strings.TrimSpace(string(text))
		changes, _ := exec.Command("git", "status", "--porcelain", "--untracked-files=no").Output()
		dirty = len(changes) > 0
	}
	revision = revision[:min(len(revision), 12)]
	if dirty {
		revision += " with changes"
	}
	return revision
}
