package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/systems"
)

// Cell is one run of a scenario with one system and cluster size.
type Cell struct {
	Spec     *Spec
	System   string // a built-in name, or a file that ends in .yaml
	Nodes    int
	Seed     uint64
	Repeat   int // starts at 1
	Length   string
	For      time.Duration
	Commit   string
	Pinned   string        // a description of the CPU pinning, for the report
	Routers  string        // the nodes' CPUs, as a taskset list; "" means all
	Part     string        // the part of the published matrix that it belongs to
	group    int           // consecutive cells with the same nonzero group run concurrently
	overhead time.Duration // the duration in addition to the load; 0 means edges
}

// File returns the name of the cell's raw file.
func (c *Cell) File() string {
	name := strings.TrimSuffix(filepath.Base(c.System), ".yaml")
	return fmt.Sprintf("%s-%s-n%d-%s-r%d.jsonl", c.Spec.ID, name, c.Nodes, c.Length, c.Repeat)
}

// Idle names the figure for the machine's idle CPU share before the run.
const Idle = "processors idle before the run"

// IdleDuring names the figure for the machine's idle CPU share during the run.
const IdleDuring = "processors idle during the run"

// Skipped is the prefix of the void reason of a run whose system is not
// installed, or whose network the machine cannot create.
const Skipped = "skipped, "

// Complete reports whether dir holds a valid result for the cell, with the same
// commit, seed and duration.
func (c *Cell) Complete(dir string) bool {
	r, err := raw.Read(filepath.Join(dir, c.File()))
	return err == nil && r.Counts() && r.Header.Commit == c.Commit && r.Header.Seed == c.Seed &&
		r.Header.Seconds == c.For.Seconds()
}

// RunsBeside reports whether the next cell runs at the same time as this one.
func (c *Cell) RunsBeside(next *Cell) bool {
	if c.Part != "" {
		return c.group != 0 && next.group == c.group
	}
	return next.Spec == c.Spec && next.Repeat == c.Repeat && slices.Contains(c.Spec.Beside, c.System) &&
		slices.Contains(c.Spec.Beside, next.System)
}

// edges is the average duration of a run in addition to its load: cluster
// startup, warm-ups and shutdown. Gossip takes less than 3 s, and Raft with
// many nodes 6 s.
const edges = 4 * time.Second

// Takes estimates the duration of the cell.
func (c *Cell) Takes() time.Duration { return c.For + cmp.Or(c.overhead, edges) }

const (
	// settleTime bounds the startup of a cluster, until it is complete.
	settleTime = 60 * time.Second
	// runMore is added to the timeout of a run, beyond its startup and load.
	runMore = 90 * time.Second
)

// Run runs a cell and writes its raw file into dir. The error wraps
// [systems.ErrMissing] if the system is not installed, and [ErrVoid] if the run
// is invalid. The file records both cases too.
func Run(ctx context.Context, c Cell, dir string) (err error) {
	s, err := systems.Load(c.System)
	if err != nil {
		return err
	}
	if speaksNATS(s) && !slices.Contains(c.Spec.Systems, "nats") {
		return fmt.Errorf("scenario %s needs WAMP, but %s uses NATS", c.Spec.ID, s.Name)
	}
	missing := s.Find()
	ctx, cancel := context.WithTimeout(ctx, settleTime+c.For+runMore)
	defer cancel()
	home, err := os.MkdirTemp("", "kleeblatt-scenario-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	w, err := raw.Create(filepath.Join(dir, c.File()), raw.Header{
		Scenario: c.Spec.ID, System: s.Name, About: s.About, Version: s.What(), Commit: c.Commit, Nodes: c.Nodes,
		Seed: c.Seed, Repeat: c.Repeat,
		Length: c.Length, Seconds: c.For.Seconds(), Began: time.Now().UTC().Truncate(time.Millisecond),
		Offered: c.Spec.Offered, Pinned: c.Pinned,
		Machine: ThisMachine(), Settings: settings(s, c.Spec),
	})
	if err != nil {
		return err
	}
	if missing != nil {
		return errors.Join(missing, w.End(Skipped+missing.Error()))
	}
	l := &lab{cell: c, system: s, raw: w, began: time.Now(), until: c.For, home: home}
	if percent, ok := idle(ctx); ok {
		l.figure(Idle, percent, "%", ThisMachine().Processors)
	}
	if err = l.start(ctx); err == nil {
		err = l.measure(ctx)
	}
	l.stop()
	if ctx.Err() != nil {
		return errors.Join(ctx.Err(), err, w.Break())
	}
	if err == nil {
		l.figure("a node ended by itself", oneIf(l.cluster.Crashed() >= 0), "", c.Nodes)
		err = l.checkClients()
	}
	if err != nil {
		if l.cluster != nil {
			systems.CopyLogs(l.cluster, maxLogBytes, func(node int) string {
				return filepath.Join(dir,
					fmt.Sprintf("%s.%s-%d.log", strings.TrimSuffix(c.File(), ".jsonl"), s.Name, node))
			})
		}
		return errors.Join(fmt.Errorf("%w: %w", ErrVoid, err), w.End(err.Error()))
	}
	return w.End("")
}

// measure runs the scenario on the complete cluster, and records the conditions.
func (l *lab) measure(ctx context.Context) error {
	l.recordLinks(ctx)
	before := procfs.ReadTicks()
	err := l.cell.Spec.run(ctx, l)
	if share, ok := procfs.ReadTicks().IdleSince(before); ok {
		l.figure(IdleDuring, 100*share, "%", ThisMachine().Processors)
	}
	return err
}

// KeepFailure renames the cell's file if it holds a failed run of the same commit, so that a retry
// does not replace it.
func (c *Cell) KeepFailure(dir string) error {
	path := filepath.Join(dir, c.File())
	r, err := raw.Read(path)
	if err != nil || r.Counts() || r.Header.Commit != c.Commit || strings.HasPrefix(r.Void, Skipped) {
		return nil
	}
	for attempt := 1; ; attempt++ {
		kept := fmt.Sprintf("%s.failed%d.jsonl", strings.TrimSuffix(path, ".jsonl"), attempt)
		if _, err := os.Stat(kept); err != nil {
			return os.Rename(path, kept)
		}
	}
}

// ErrVoid means that a run is invalid, and its results must not be used.
var ErrVoid = errors.New("the run is void")

// maxLogBytes is how much of each node's log is kept beside the raw file of a void run.
const maxLogBytes = 1 << 20

// network is the partitionable network of a scenario. It is nil for scenarios
// on loopback.
type network = netlab.Network
