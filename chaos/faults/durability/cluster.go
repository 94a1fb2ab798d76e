package durability

import (
	"context"
	"io"
	"syscall"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	// patience bounds each wait for a node.
	patience = 30 * time.Second
	// stopTimeout is longer than an orderly stop may take.
	stopTimeout  = 40 * time.Second
	pollInterval = 50 * time.Millisecond

	durableRealm = "plant"
	tokenSecret  = "the secret of the durability test's issuer"
)

// MaxNodes keeps the retained events of a test within what one subscription receives.
const MaxNodes = 20

// Config configures a test or benchmark.
type Config struct {
	Nodes  int
	Rounds int
	Seed   uint64
	Dir    string // for the data directories and logs of the nodes
	Out    io.Writer
}

// cluster is the node processes of a run.
type cluster struct{ *systems.Cluster }

// startCluster starts nodes with a data directory and further settings, and waits until they are
// ready. The caller must stop the cluster, unless there is an error.
func startCluster(ctx context.Context, cfg Config, settings string) (cluster, error) {
	started, err := systems.Launch(ctx, systems.Config{
		Nodes: cfg.Nodes, Dir: cfg.Dir, Settings: "data: \"{dir}/data\"\n" + settings, Await: systems.AwaitReady,
		Timeout: patience,
	})
	return cluster{started}, err
}

// each calls f for all nodes concurrently.
func (c cluster) each(f func(node int) error) error { return task.Each(len(c.URLs), f) }

// shutDown stops all nodes in good order, and waits until they have exited.
func (c cluster) shutDown() {
	c.each(func(node int) error {
		c.End(node, syscall.SIGTERM, stopTimeout)
		return nil
	})
}

// restart starts all nodes at once, and waits until they are ready.
func (c cluster) restart(ctx context.Context) error {
	if err := systems.CheckRunning(c.Cluster); err != nil {
		return err
	}
	return c.each(func(node int) error { return systems.Restart(ctx, c.Cluster, patience, node) })
}

func (c cluster) dial(ctx context.Context, node int, realm string, login client.Login) (*client.Client, error) {
	return client.Dial(ctx, c.URLs[node:node+1],
		&client.Options{Realm: realm, Login: login, Serializer: client.MsgPack, SilenceTimeout: patience})
}

// awaitMetric waits until a metric is between two bounds, inclusive.
func (c cluster) awaitMetric(ctx context.Context, node int, name string, low, high float64) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return systems.AwaitMetric(ctx, c.Cluster, node, name, func(value float64) bool {
		return low <= value && value <= high
	})
}

// awaitCommitted waits until no node has uncommitted changes.
func (c cluster) awaitCommitted(ctx context.Context) error {
	return c.each(func(node int) error { return c.awaitMetric(ctx, node, "kleeblatt_store_lag_seconds", 0, 0) })
}

// diskAlarms counts the mentions of the disk alarm in the logs of all nodes.
func (c cluster) diskAlarms() int { return systems.CountInLogs(c.Cluster, "disk_behind") }

// eventually retries f until it succeeds, and returns its last error when patience has run out.
func eventually(ctx context.Context, f func(context.Context) error) error {
	return task.RetryWithin(ctx, patience, pollInterval, func(context.Context) error {
		attempt, cancel := context.WithTimeout(ctx, patience) // not cut short, so that the last error is the violation
		defer cancel()
		return f(attempt)
	})
}
