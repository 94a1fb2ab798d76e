package systems

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

const pollInterval, metricInterval = 50 * time.Millisecond, 100 * time.Millisecond

// SettingsFile is the name of the configuration file in each node's directory.
const SettingsFile = "node.yaml"

// ErrNodeExited means that a node has exited while the caller waited for the cluster.
var ErrNodeExited = errors.New("a node has exited unexpectedly")

// Config describes a cluster. Settings, Files and Flags may contain the placeholders of
// [System].
type Config struct {
	Binary    string  // "": the kleeblatt beside this program, or on PATH
	System    *System // nil: the built-in system kleeblatt
	Nodes     int
	Dir       string            // for the nodes' directories and logs
	Net       Net               // nil: loopback
	FirstPort int               // 0: the ports are reserved
	Settings  string            // the text of SettingsFile; "": no such file
	Files     map[string]string // further files in each node's directory
	Flags     []string

	// Await waits until the cluster can be used, for at most Timeout unless that is 0. It may be
	// nil.
	Await   func(context.Context, *Cluster) error
	Timeout time.Duration
}

// Find loads a built-in system and locates its program, which is binary unless that is "".
func Find(name, binary string) (*System, error) {
	s, err := Load(name)
	if err != nil {
		return nil, err
	}
	s.Program = cmp.Or(binary, s.Program)
	return s, s.Find()
}

// Editing returns a network that lets edit change the command of a node before each start.
func Editing(network Net, edit func(node int, cmd *exec.Cmd)) Net {
	return editing{network, edit}
}

type editing struct {
	Net
	edit func(int, *exec.Cmd)
}

func (e editing) Start(node int, cmd *exec.Cmd) error {
	e.edit(node, cmd)
	return e.Net.Start(node, cmd)
}

// Launch starts a cluster, and waits for it as cfg specifies. The caller must stop it, unless there
// is an error.
func Launch(ctx context.Context, cfg Config) (*Cluster, error) {
	s, err := Load("kleeblatt")
	if err != nil {
		return nil, err
	}
	s = cmp.Or(cfg.System, s)
	s.Program = cmp.Or(cfg.Binary, s.Program)
	if err := s.Find(); err != nil {
		return nil, err
	}
	s.FirstPort = cfg.FirstPort
	if s.Files == nil {
		s.Files = map[string]string{}
	}
	maps.Copy(s.Files, cfg.Files)
	if cfg.Settings != "" {
		s.Files[SettingsFile] = cfg.Settings
		s.Command = append(s.Command, "--config", "{dir}/"+SettingsFile)
	}
	s.Command = append(s.Command, cfg.Flags...)
	if cfg.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cfg.Timeout)
		defer cancel()
	}
	c, err := StartIn(cmp.Or(cfg.Net, Pinned("")), s, cfg.Nodes, cfg.Dir)
	if err == nil && cfg.Await != nil {
		err = cfg.Await(ctx, c)
	}
	if err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

// AwaitReady waits until all nodes are ready.
func AwaitReady(ctx context.Context, c *Cluster) error {
	return task.Each(len(c.URLs), func(node int) error { return c.Ready(ctx, node) })
}

// AwaitMesh waits until all nodes are ready and reach each other.
func AwaitMesh(ctx context.Context, c *Cluster) error {
	return Await(ctx, c, pollInterval, func() error { return scrape.Meshed(Views(ctx, c)) })
}

// Await calls check, with a pause between the calls, until it returns nil. It fails if ctx ends or
// a node exits first.
func Await(ctx context.Context, c *Cluster, pause time.Duration, check func() error) error {
	for {
		err := check()
		exited := CheckRunning(c)
		if err == nil || exited != nil {
			return exited
		}
		if ended := task.Pause(ctx, pause); ended != nil {
			return fmt.Errorf("%w: %w", ended, err)
		}
	}
}

// CheckRunning returns an error that wraps [ErrNodeExited] if a node has exited unexpectedly.
func CheckRunning(c *Cluster) error {
	if node := c.Crashed(); node >= 0 {
		return fmt.Errorf("%w: see %s", ErrNodeExited, c.Fill(node, "{dir}/log"))
	}
	return nil
}

// Restart starts stopped nodes at once, and waits for at most timeout until they are ready.
func Restart(ctx context.Context, c *Cluster, timeout time.Duration, nodes ...int) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return task.Each(len(nodes), func(i int) error {
		if err := c.Restart(nodes[i]); err != nil {
			return err
		}
		return c.Ready(ctx, nodes[i])
	})
}

// AdminURL returns the address of a path on a node's admin port, with the placeholders of
// [System].
func AdminURL(c *Cluster, path string) string {
	return strings.TrimSuffix(c.System.Metrics, "/metrics") + path
}

// Views returns each node's view of the cluster.
func Views(ctx context.Context, c *Cluster) ([]scrape.View, error) {
	views := make([]scrape.View, len(c.URLs))
	return views, task.Each(len(views), func(node int) (err error) {
		views[node], err = scrape.ParseView(c.Get(ctx, node, AdminURL(c, "/cluster")))
		return err
	})
}

// Series returns the values of a node's metric, as [scrape.Values] does. It is an error if there
// are none.
func Series(ctx context.Context, c *Cluster, node int, name string) ([]float64, error) {
	text, err := c.Get(ctx, node, c.System.Metrics)
	if err != nil {
		return nil, fmt.Errorf("metrics of node %d: %w", node, err)
	}
	values := scrape.Values(string(text), name)
	if len(values) == 0 {
		return nil, fmt.Errorf("node %d has no metric %s", node, name)
	}
	return values, nil
}

// Metric returns the sum of a metric's [Series].
func Metric(ctx context.Context, c *Cluster, node int, name string) (float64, error) {
	values, err := Series(ctx, c, node, name)
	return stats.Sum(values), err
}

// AwaitMetric waits until accept accepts a node's [Metric]. It retries failed scrapes, because a
// busy node may not respond in time.
func AwaitMetric(ctx context.Context, c *Cluster, node int, name string, accept func(float64) bool) error {
	return Await(ctx, c, metricInterval, func() error {
		value, err := Metric(ctx, c, node, name)
		if err == nil && !accept(value) {
			err = fmt.Errorf("%s of node %d is still %v", name, node, value)
		}
		return err
	})
}

// CopyLogs copies the first maxBytes of each node's log to the file that to names.
func CopyLogs(c *Cluster, maxBytes int, to func(node int) string) error {
	return task.Each(len(c.URLs), func(node int) error {
		log, err := os.ReadFile(c.Fill(node, "{dir}/log"))
		if err != nil {
			return err
		}
		return os.WriteFile(to(node), log[:min(len(log), maxBytes)], 0o644)
	})
}

// CountInLogs counts a text in the logs of all nodes. A missing log counts as empty.
func CountInLogs(c *Cluster, text string) (n int) {
	for node := range c.URLs {
		log, _ := os.ReadFile(c.Fill(node, "{dir}/log"))
		n += bytes.Count(log, []byte(text))
	}
	return n
}

// WithLogDir calls f with a new directory in parent, or in the temporary directory if that is "".
// If f fails, the new directory is kept and the error names it.
func WithLogDir(parent, pattern string, f func(dir string) error) error {
	dir, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return err
	}
	if err := f(dir); err != nil {
		if os.Remove(dir) == nil { // it is empty, because no node was started
			return err
		}
		return fmt.Errorf("%w\nThe logs of the nodes are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}

// Rotate returns a copy of the addresses that begins with the one at first, modulo their number.
func Rotate(addresses []string, first int) []string {
	first %= max(1, len(addresses))
	return slices.Concat(addresses[first:], addresses[:first])
}
