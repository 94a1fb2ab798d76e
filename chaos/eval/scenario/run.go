package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// Cell is one run of a scenario.
type Cell struct {
	Scenario string
	System   string // a built-in name, or a file that ends in .yaml
	Parameters
	Seed    uint64
	Commit  string
	Pinned  string // a description of the CPU pinning, for the report
	Routers string // the nodes' CPUs, as a taskset list; "" means all
}

// Spec returns the cell's scenario.
func (c *Cell) Spec() *Spec { return Find(c.Scenario) }

// File returns the name of the cell's raw file, which differs for different parameters.
func (c *Cell) File() string {
	words := []string{c.Scenario, strings.TrimSuffix(filepath.Base(c.System), ".yaml"), fmt.Sprint("n", c.Nodes)}
	if c.Split != "" {
		words = append(words, "split"+strings.ReplaceAll(string(c.Split), "/", "-"))
	}
	if c.Delay > 0 {
		words = append(words, fmt.Sprintf("delay%gms", c.delayMs()))
	}
	return fmt.Sprintf("%s_%gs_seed%d.jsonl", strings.Join(words, "_"), c.Duration.Seconds(), c.Seed)
}

func (c *Cell) delayMs() float64 { return float64(c.Delay) / float64(time.Millisecond) }

func (c *Cell) header() raw.Header {
	return raw.Header{
		Scenario: c.Scenario, System: c.System, Commit: c.Commit, Seed: c.Seed,
		Nodes: c.Nodes, Split: string(c.Split), DelayMs: c.delayMs(), Seconds: c.Duration.Seconds(),
		Began: time.Now().UTC().Truncate(time.Millisecond), Offered: c.Spec().Offered, Pinned: c.Pinned,
		Machine: ThisMachine(),
	}
}

// Results returns the cell's runs in dir that are of its commit: the failed attempts, and then the
// latest one.
func (c *Cell) Results(dir string) (runs []*raw.Run) {
	var paths []string
	for attempt := 1; fileExists(c.failurePath(dir, attempt)); attempt++ {
		paths = append(paths, c.failurePath(dir, attempt))
	}

	for _, path := range append(paths, filepath.Join(dir, c.File())) {
		if r, err := raw.Read(path); err == nil && r.Header.Commit == c.Commit {
			runs = append(runs, r)
		}
	}
	return runs
}

func (c *Cell) failurePath(dir string, attempt int) string {
	return filepath.Join(dir, fmt.Sprintf("%s.failed%d.jsonl", strings.TrimSuffix(c.File(), ".jsonl"), attempt))
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Skipped is the prefix of the void reason of a run whose system is not
// installed, or whose network the machine cannot create.
const Skipped = "skipped, "

// Complete reports whether dir holds a valid result for the cell, from the same commit.
func (c *Cell) Complete(dir string) bool {
	r, err := raw.Read(filepath.Join(dir, c.File()))
	return err == nil && r.Counts() && r.Header.Commit == c.Commit
}

// Skip writes a result file with only the reason why the run is impossible, so that the report can
// state it.
func (c *Cell) Skip(dir string, reason error) error {
	w, err := raw.Create(filepath.Join(dir, c.File()), c.header())
	if err != nil {
		return err
	}
	return w.End(Skipped + reason.Error())
}

const (
	// settleTime bounds the startup of a cluster, until it is complete.
	settleTime = 60 * time.Second
	// runMore is added to the timeout of a run, beyond its startup and load.
	runMore = 90 * time.Second
	// warmUpTime separates the start of a cluster from its measurement. Gossip treats every peer as
	// near in the first second of a link, and takes about 2 s to earn a peer's full allowance for
	// pauses.
	warmUpTime = 2500 * time.Millisecond
)

// Run runs a cell and writes its raw file into dir. The error wraps
// [systems.ErrMissing] if the system is not installed. The file records any error too.
func Run(ctx context.Context, c Cell, dir string) (err error) {
	s, err := systems.Load(c.System)
	if err != nil {
		return err
	}
	if err := s.Find(); err != nil {
		return errors.Join(err, c.Skip(dir, err))
	}

	home, err := os.MkdirTemp("", "kleeblatt-scenario-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)

	header := c.header()
	header.System = s.Name
	header.About = s.About
	header.Version = s.What()
	header.Settings = settings(s, &c)
	w, err := raw.Create(filepath.Join(dir, c.File()), header)
	if err != nil {
		return err
	}

	l := &lab{cell: c, system: s, raw: w, began: time.Now(), home: home}
	err = l.run(ctx)
	if ctx.Err() != nil {
		return errors.Join(ctx.Err(), err, w.Break())
	}
	if err == nil {
		l.figure("a node ended by itself", oneIf(l.cluster.Crashed() >= 0), "", c.Nodes)
		err = l.checkClients()
	}
	if err != nil {
		if l.cluster != nil && !errors.Is(err, errSaturated) {
			systems.CopyLogs(l.cluster, maxLogBytes, func(node int) string {
				return filepath.Join(dir,
					fmt.Sprintf("%s.%s-%d.log", strings.TrimSuffix(c.File(), ".jsonl"), s.Name, node))
			})
		}
		return errors.Join(err, w.End(err.Error()))
	}
	return w.End("")
}

// run starts the cluster, runs the scenario and stops the cluster. It fails if the machine was
// saturated during the scenario, or during a start that failed.
func (l *lab) run(ctx context.Context) error {
	defer l.stop()
	ctx, cancel := context.WithTimeout(ctx, settleTime+l.cell.Duration+runMore)
	defer cancel()

	spec := l.cell.Spec()
	before := l.readCPUUse()
	if err := l.start(ctx); err != nil {
		return errors.Join(l.checkMachine(before), err)
	}
	if spec.IsStatic {
		return spec.run(ctx, l)
	}

	l.recordLinks(ctx)
	if err := task.Pause(ctx, warmUpTime); err != nil {
		return err
	}

	l.began = time.Now()
	before = l.readCPUUse()
	err := cmp.Or(spec.run(ctx, l), ctx.Err())
	return errors.Join(l.checkMachine(before), err)
}

// KeepFailure renames the cell's file if it holds a failed run of the same commit, so that a retry
// does not replace it.
func (c *Cell) KeepFailure(dir string) error {
	path := filepath.Join(dir, c.File())
	r, err := raw.Read(path)
	if err != nil || r.Counts() || r.Header.Commit != c.Commit || !r.Done || strings.HasPrefix(r.Void, Skipped) {
		return nil
	}

	attempt := 1
	for fileExists(c.failurePath(dir, attempt)) {
		attempt++
	}
	return os.Rename(path, c.failurePath(dir, attempt))
}

// maxLogBytes is how much of each node's log is kept beside the raw file of a void run.
const maxLogBytes = 1 << 20

// network is the partitionable network of a scenario. It is nil for scenarios
// on loopback.
type network = netlab.Network
