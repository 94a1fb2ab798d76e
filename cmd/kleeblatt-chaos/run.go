package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
)

const runUsage = `usage: kleeblatt-chaos run --scenario ID --system NAME [--nodes N] [--seed S] [--duration D] --out DIR [--FLAG VALUE]…

Runs one scenario with one system and writes the raw results. The system is a built-in one or your own
.yaml file.

`

// exitStatusUnavailable is an exit status of the run command, in addition to the usual 0, 1 and 2.
const exitStatusUnavailable = 3 // the system is not installed, or the machine cannot run the scenario

// scenarioRunFlags holds the flags of the run command.
type scenarioRunFlags struct {
	scenarioID string
	cell       scenario.Cell
	outputPath string
}

func (f *scenarioRunFlags) flagSet() *flag.FlagSet {
	flags := flag.NewFlagSet("run", flag.ContinueOnError)
	flags.StringVar(&f.scenarioID, "scenario", "", "`ID`: "+scenarioIDs())
	flags.StringVar(&f.cell.System, "system", "", "`NAME`: "+strings.Join(systems.Names(), ", ")+", or a .yaml file")
	flags.IntVar(&f.cell.Nodes, "nodes", 0,
		"number of nodes (default the scenario's smallest, or the system's fixed number)")
	flags.Uint64Var(&f.cell.Seed, "seed", 1, "random seed for the faults and the order of clients")
	flags.DurationVar(&f.cell.For, "duration", 0, "duration of the load (default depends on --length)")
	flags.StringVar(&f.outputPath, "out", "", "`DIR` for the raw results")
	flags.StringVar(&f.cell.Length, "length", raw.Short,
		"short or full; sets the label and default duration of the run")
	flags.IntVar(&f.cell.Repeat, "repeat", 1, "number of this run, starting at 1")
	flags.StringVar(&f.cell.Commit, "commit", "", "commit to record (default from the build information, or from git)")
	flags.StringVar(&f.cell.Routers, "routers", "",
		"`CPUS` to pin the nodes to, or each for one CPU per node; this process must already be pinned to other CPUs")
	return flags
}

func scenarioIDs() string {
	var ids []string
	for _, s := range scenario.All {
		ids = append(ids, s.ID)
	}
	return strings.Join(ids, ", ")
}

// validateAndSetDefaults validates the flags of the run command, and fills in defaults for the
// settings that were not given.
func (f *scenarioRunFlags) validateAndSetDefaults() error {
	cell := &f.cell
	cell.Spec = scenario.Find(f.scenarioID)
	if cell.Spec == nil {
		return fmt.Errorf("--scenario %q: unknown scenario; use one of %s", f.scenarioID, scenarioIDs())
	}
	s, err := systems.Load(cell.System)
	switch {
	case err != nil:
		return err
	case f.outputPath == "":
		return errors.New("--out is required")
	case cell.Length != raw.Short && cell.Length != raw.Full:
		return fmt.Errorf("--length %q: use %s or %s", cell.Length, raw.Short, raw.Full)
	case cell.For < 0 || cell.Repeat < 1:
		return errors.New("--duration and --repeat must be greater than 0")
	}
	if cell.Nodes == 0 {
		cell.Nodes = cell.Spec.Nodes[0]
		if s.Nodes > 0 {
			cell.Nodes = s.Nodes
		}
	}
	if cell.Nodes < 1 || cell.Nodes > systems.NodesMax || (s.Nodes > 0 && cell.Nodes != s.Nodes) {
		return fmt.Errorf("%s does not support %d nodes", s.Name, cell.Nodes)
	}
	// the scenario's network partitions are defined only for these cluster sizes
	if cell.Spec.Network && !slices.Contains(cell.Spec.Nodes, cell.Nodes) {
		return fmt.Errorf("%s requires %v nodes", cell.Spec.ID, cell.Spec.Nodes)
	}
	if cell.For == 0 {
		cell.For = cell.Spec.Duration(cell.Length)
	}
	if cell.Commit == "" {
		cell.Commit = buildRevision()
	}
	return nil
}

// runOneScenario runs one scenario with one system.
func runOneScenario(ctx context.Context, args []string, out, stderr io.Writer) error {
	var c scenarioRunFlags
	flags := c.flagSet()
	if err := parseFlags(flags, args, runUsage, out, stderr); err != nil {
		return err
	}
	err := c.validateAndSetDefaults()
	if flags.NArg() > 0 {
		err = errors.New("run accepts no positional arguments")
	}
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	if c.cell.Spec.Network && !netlab.Inside() {
		status, err := netlab.Enter(ctx, out, stderr)
		if err != nil {
			return exitError{exitStatusUnavailable, errors.Join(err, c.recordSkipped(err))}
		}
		return exitError{status: status}
	}
	if err := c.reexecPinnedToCPUs(args); err != nil {
		return err
	}
	return c.run(ctx, out)
}

// recordSkipped writes a result file with only the reason why the run is impossible, so that the
// report can state it.
func (f *scenarioRunFlags) recordSkipped(reason error) error {
	cell := &f.cell
	if cell.Complete(f.outputPath) {
		return nil
	}
	w, err := raw.Create(filepath.Join(f.outputPath, cell.File()), raw.Header{
		Scenario: cell.Spec.ID, System: cell.System, Commit: cell.Commit, Nodes: cell.Nodes, Seed: cell.Seed,
		Repeat: cell.Repeat, Length: cell.Length,
	})
	if err != nil {
		return err
	}
	return w.End(scenario.Skipped + reason.Error())
}

func (f *scenarioRunFlags) run(ctx context.Context, out io.Writer) error {
	began := time.Now()
	err := scenario.Run(ctx, f.cell, f.outputPath)
	switch {
	case errors.Is(err, systems.ErrMissing):
		return exitError{exitStatusUnavailable, err}
	case err != nil:
		return err
	}
	fmt.Fprintf(out, "%s: %s\n", f.cell.File(), time.Since(began).Round(time.Second))
	return nil
}

// reexecPinnedToCPUs re-executes this program under taskset, so that the test clients and the nodes
// run on separate CPUs. It does so only if the scenario requires pinning and the machine has at
// least two CPUs. Each node gets its own CPU if there are enough. Otherwise all nodes share CPU 0.
func (f *scenarioRunFlags) reexecPinnedToCPUs(cmdArgs []string) error {
	path, err := exec.LookPath("taskset")
	n := runtime.NumCPU()
	all := scenario.ThisMachine().Processors
	f.cell.Pinned = "nothing: nodes and clients share " + formatCount(all, "processor")
	switch {
	case f.cell.Routers == systems.Each:
		f.cell.Pinned = "each node on a processor of its own, clients on the others"
		return nil
	case f.cell.Routers != "":
		f.cell.Pinned = fmt.Sprintf(
			"%s on processor %s, clients on the others; a processor for each node would take %d, and there are %d",
			formatCount(f.cell.Nodes, "node"), f.cell.Routers, f.cell.Nodes+1, all)
		return nil
	case !f.cell.Spec.Pinned || err != nil || n < 2:
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// by default, the nodes share CPU 0 and the clients use CPU 1 and above
	routerCPUs := "0"
	firstClientCPU := 1
	if n > f.cell.Nodes {
		routerCPUs = systems.Each
		firstClientCPU = f.cell.Nodes
	}
	args := append([]string{path, "-c", fmt.Sprintf("%d-%d", firstClientCPU, n-1), self, "run"}, cmdArgs...)
	return syscall.Exec(path, append(args, "--routers", routerCPUs), os.Environ())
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
