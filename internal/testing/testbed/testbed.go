package testbed

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"kleeblatt/chaos/systems"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

const pollInterval = 50 * time.Millisecond

// SettingsFile is the name of the configuration file in each node's directory.
const SettingsFile = "node.yaml"

// ErrNodeExited means that a node has exited while the caller waited for the cluster.
var ErrNodeExited = errors.New("a node has exited")

// Config describes a cluster. Settings, Files and Flags may contain the placeholders of [systems.System].
type Config struct {
	Binary    string // "": the kleeblatt beside this program, or on PATH
	Nodes     int
	Dir       string            // for the nodes' directories and logs
	Net       systems.Net       // nil: loopback
	FirstPort int               // 0: derived from the process id
	Settings  string            // the text of SettingsFile; "": no such file
	Files     map[string]string // further files in each node's directory
	Flags     []string

	// Await waits until the cluster can be used, for at most Timeout unless that is 0. It may be nil.
	Await   func(context.Context, *systems.Cluster) error
	Timeout time.Duration
}

// Find loads a built-in system and locates its program, which is binary unless that is "".
func Find(name, binary string) (*systems.System, error) {
	s, err := systems.Load(name)
	if err != nil {
		return nil, err
	}
	s.Program = cmp.Or(binary, s.Program)
	return s, s.Find()
}

// Start starts a cluster. The caller must stop it, unless there is an error.
func Start(ctx context.Context, cfg Config) (*systems.Cluster, error) {
	s, err := Find("kleeblatt", cfg.Binary)
	if err != nil {
		return nil, err
	}
	s.FirstPort = cfg.FirstPort
	s.Files = map[string]string{}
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
	c, err := systems.StartIn(cmp.Or(cfg.Net, systems.Pinned("")), s, cfg.Nodes, cfg.Dir)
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
func AwaitReady(ctx context.Context, c *systems.Cluster) error {
	return task.Each(len(c.URLs), func(node int) error { return c.Ready(ctx, node) })
}

// AwaitMesh waits until all nodes are ready and reach each other.
func AwaitMesh(ctx context.Context, c *systems.Cluster) error {
	for node := range c.URLs {
		if !task.Until(ctx, pollInterval, func() bool {
			view, err := scrape.ParseView(c.Get(ctx, node, "http://{host}:{admin}/cluster"))
			return err == nil && view.Ready && view.Reachable() == len(c.URLs)-1 || c.Crashed() >= 0
		}) {
			return fmt.Errorf("node %d does not reach all its peers: %w", node, context.Cause(ctx))
		}
	}
	if c.Crashed() >= 0 {
		return ErrNodeExited
	}
	return nil
}

// Series returns the values of a node's metric, as [scrape.Values] does. It is an error if there are none.
func Series(ctx context.Context, c *systems.Cluster, node int, name string) ([]float64, error) {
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
func Metric(ctx context.Context, c *systems.Cluster, node int, name string) (float64, error) {
	values, err := Series(ctx, c, node, name)
	return stats.Sum(values), err
}

// CountInLogs counts a text in the logs of all nodes. A missing log counts as empty.
func CountInLogs(c *systems.Cluster, text string) (n int) {
	for node := range c.URLs {
		log, _ := os.ReadFile(c.Fill(node, "{dir}/log"))
		n += bytes.Count(log, []byte(text))
	}
	return n
}

// WithLogDir calls f with a new directory in parent, or in the temporary directory if that is "". If f fails, the new
// directory is kept and the error names it.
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

// Token returns a JSON Web Token with these claims, signed with HS256.
func Token(secret, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}
