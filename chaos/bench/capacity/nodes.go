package capacity

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
)

const (
	// realNodeName is the name of the real node that the generated peers link to. It is the first
	// node of a systems.Cluster.
	realNodeName = "n0"
	adminToken   = "capacity-benchmark-on-loopback-only"
	pollInterval = 250 * time.Millisecond
)

// Config configures a benchmark.
type Config struct {
	Binary string  // the kleeblatt to measure
	Scale  float64 // the factor by which the number of sessions or nodes is multiplied
	Dir    string  // the directory for the nodes' logs
	Out    io.Writer
}

func (c *Config) scaledSessionCount(n int) int { return max(sessionsPerRoom, int(float64(n)*c.Scale)) }

// scaleWait shortens the waiting time d in proportion if Scale is below 0.1.
func (c *Config) scaleWait(d time.Duration) time.Duration {
	return time.Duration(float64(d) * min(1, 10*c.Scale))
}

func (c *Config) printf(format string, args ...any) { fmt.Fprintf(c.Out, format+"\n", args...) }

// nodeProcesses is a cluster of real kleeblatt processes, as opposed to the peers that this package
// imitates.
type nodeProcesses struct{ *systems.Cluster }

// startNodes starts count node processes. settings is the text of their configuration file, files
// holds additional files for the same directory, and flags holds additional command-line flags. If
// startNodes succeeds, the caller must stop the nodes.
func (c *Config) startNodes(
	ctx context.Context,
	count int,
	settings string,
	files map[string]string,
	flags ...string,
) (nodeProcesses, error) {
	files["admin.token"] = adminToken
	started, err := systems.Launch(ctx, systems.Config{
		Binary: c.Binary, Nodes: count, Dir: c.Dir, Settings: settings, Files: files,
		Flags: append([]string{"--admin-token-file", "{dir}/admin.token", "--same-host", "tcp"}, flags...),
	})
	return nodeProcesses{started}, err
}

// getFromAdminPort requests a path of a node's admin port.
func (n nodeProcesses) getFromAdminPort(ctx context.Context, node int, path string) ([]byte, error) {
	return scrape.Get(ctx, http.DefaultClient, n.Fill(node, "http://{host}:{admin}")+path, adminToken)
}

// readMetric returns the value of a Prometheus series on a node. series is the metric's name,
// followed by its labels if it has any.
func (n nodeProcesses) readMetric(ctx context.Context, node int, series string) (float64, error) {
	page, err := n.getFromAdminPort(ctx, node, "/metrics")
	if err != nil {
		return 0, err
	}
	if values := scrape.Values(string(page), series); len(values) > 0 {
		return values[0], nil
	}
	return 0, fmt.Errorf("the node has no metric %s", series)
}

// liveHeapBytes forces a garbage collection on a node, and returns the size of its remaining heap
// in bytes.
func (n nodeProcesses) liveHeapBytes(ctx context.Context, node int) (float64, error) {
	if _, err := n.getFromAdminPort(ctx, node, "/debug/pprof/heap?gc=1"); err != nil {
		return 0, err
	}
	return n.readMetric(ctx, node, "go_memstats_alloc_bytes")
}

const reachablePeersMetric = `kleeblatt_nodes{state="reachable"}`
