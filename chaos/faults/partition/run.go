package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/faults/partition/plain"
	"kleeblatt/internal/testing/systems"
)

// Config describes a run.
type Config struct {
	Nodes   int
	Faults  int           // the number of scenes
	Only    string        // the kinds of scenes, separated by commas; "": all
	Longest time.Duration // caps the duration of each fault; 0: no cap
	Seed    uint64
	Logs    string    // directory for the logs; "": a temporary one, which is kept only after a failure
	Lines   io.Writer // gets a line for each scene
}

// NodesMin is the smallest cluster in which every node has two replicas.
const NodesMin = 3

// formTimeout bounds the wait until all nodes exchange events.
const formTimeout = 60 * time.Second

// run is one cluster with its network.
type run struct {
	cfg      *Config
	dir      string
	network  *netlab.Network
	cluster  *systems.Cluster
	timeline bytes.Buffer
}

// Run plays the scenes. The process must be inside a netlab. An error means that the test could not
// be completed. Violations are returned in the report.
func Run(ctx context.Context, cfg Config) (report *Report, err error) {
	r := &run{cfg: &cfg, dir: cfg.Logs}
	if r.dir == "" {
		r.dir, err = os.MkdirTemp("", "kleeblatt-partition-")
	} else {
		err = os.MkdirAll(r.dir, 0o755)
	}
	if err != nil {
		return nil, err
	}

	began := time.Now()
	report = &Report{Seed: cfg.Seed, Nodes: cfg.Nodes, Faults: cfg.Faults}
	err = r.play(ctx, report)
	report.Seconds = time.Since(began).Seconds()

	if cfg.Logs != "" || err != nil || !report.Good() {
		report.Logs = r.dir
		return report, err
	}
	return report, os.RemoveAll(r.dir)
}

func (r *run) play(ctx context.Context, report *Report) error {
	if err := r.startNodes(ctx); err != nil {
		return err
	}
	defer r.cluster.Stop()

	workload := plain.New(r.cluster)
	err := r.playScenes(ctx, workload)
	report.take(workload.Stop())
	return errors.Join(err, os.WriteFile(filepath.Join(r.dir, "timeline.log"), r.timeline.Bytes(), 0o644))
}

// startNodes starts nodes whose links are encrypted and have several connections. Their network has
// no delay cables, because those would distort the figures.
func (r *run) startNodes(ctx context.Context) (err error) {
	r.network, err = netlab.NewNetwork(r.cfg.Nodes)
	if err != nil {
		return err
	}

	key, err := filepath.Abs(filepath.Join(r.dir, "key"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(key, []byte("the cluster key of the laboratory"), 0o600); err != nil {
		return err
	}

	flags := []string{
		"--data",
		"{dir}/data",
		"--cluster-key-file",
		key,
		"--workers",
		"3",
		"--lane-connections",
		"always",
	}
	r.cluster, err = systems.Launch(ctx, systems.Config{
		Nodes: r.cfg.Nodes, Dir: r.dir, Net: r.network, Flags: flags, Await: scenario.Complete, Timeout: formTimeout,
	})
	return err
}

func (r *run) playScenes(ctx context.Context, workload *plain.Workload) error {
	if err := workload.Start(ctx); err != nil {
		return err
	}

	for _, s := range plan(r.cfg) {
		f := s.describe()
		summary, err := workload.Play(ctx, f, func() error {
			if err := systems.CheckRunning(r.cluster); err != nil { // a restart would hide the crash
				return err
			}
			return r.inject(ctx, s)
		})
		if err := errors.Join(err, systems.CheckRunning(r.cluster)); err != nil {
			return fmt.Errorf("scene %d (%s, nodes %v): %w", s.number, s.kind, f.Side, err)
		}
		fmt.Fprintf(r.cfg.Lines, "%3d  %-15s %-10s %-6v %s\n",
			s.number, s.kind, fmt.Sprint(f.Side), f.Lasts.Round(100*time.Millisecond), summary)
	}

	workload.Finish(ctx)
	return nil
}
