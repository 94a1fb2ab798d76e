//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// startTimeout bounds the wait for a node or a new cluster to become usable.
	startTimeout = 60 * time.Second
	// Under a steady load, the nodes share one CPU and the load generator has another.
	nodeCPU      = "0"
	generatorCPU = "1"
)

func nodeName(node int) string { return fmt.Sprint("n", node) }

// nodeNumber is the inverse of nodeName. It returns -1 for any other name.
func nodeNumber(name string) (node int) {
	if _, err := fmt.Sscanf(name, "n%d", &node); err != nil {
		return -1
	}
	return node
}

// zoneName returns the zone of a node in the scene LostZone and the system Zones. Other runs have
// no zones.
func zoneName(node int) string { return fmt.Sprint("z", node%zoneCount) }

// otherNodes returns the other nodes of a cluster of three.
func otherNodes(node int) []int { return []int{(node + 1) % nodeCount, (node + 2) % nodeCount} }

// cluster is the nodes of a run. Its processes, networks and mounts end with the namespaces of this
// process.
type cluster struct {
	*systems.Cluster
	spec    results.Spec
	system  system
	dir     string
	network *netlab.Network
	all     []int           // the numbers of the nodes
	running []*exec.Cmd     // by node; nil while it is down
	earlier []results.Usage // by node, of its earlier processes
}

// addresses returns the client ports of all nodes, beginning with first.
func (c *cluster) addresses(first int) (all []string) {
	for _, node := range c.all {
		all = append(all, c.Fill(node, "{host}:{port}"))
	}
	return systems.Rotate(all, first)
}

func startCluster(ctx context.Context, spec results.Spec, binaries binaries, dir string) (*cluster, error) {
	newNetwork := netlab.NewNetwork
	if spec.DelayMillis > 0 {
		newNetwork = netlab.NewDelayNetwork
	}
	network, err := newNetwork(spec.Nodes())
	if err != nil {
		return nil, err
	}
	c := &cluster{
		spec:    spec,
		dir:     dir,
		network: network,
		running: make([]*exec.Cmd, spec.Nodes()),
		earlier: make([]results.Usage, spec.Nodes()),
	}
	for node := range spec.Nodes() {
		c.all = append(c.all, node)
		if spec.Scene == results.Distance {
			if err := netns.Network("").Bypass(node); err != nil {
				return nil, err
			}
		}
		if err := os.Mkdir(c.dataDir(node), 0o700); err != nil {
			return nil, err
		}
	}
	c.system = &jetStream{cluster: c, binary: binaries.NATSServer}
	if spec.System.IsKleeblatt() {
		c.system = &kleeblatt{cluster: c, binary: binaries.Kleeblatt, topics: map[historyTopic]bool{}}
		c.addDelay() // from the start, because a node remembers a short round trip for 10 s
	}
	if spec.Scene == results.PowerLoss || spec.Scene == results.LostDisk {
		if err := forNodes(c.all, func(node int) error { return c.disk(node).create() }); err != nil {
			return nil, err
		}
	}
	cfg := c.system.config(filepath.Join(dir, "n{i}"))
	cfg.Nodes, cfg.Dir, cfg.Net, cfg.Timeout = spec.Nodes(), dir, systems.Editing(network, c.editCommand), startTimeout
	c.Cluster, err = systems.Launch(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := task.RetryWithin(ctx, startTimeout, 100*time.Millisecond, c.system.prepare); err != nil {
		return nil, fmt.Errorf("preparing the cluster: %w", err)
	}

	c.addDelay() // NATS cannot form stable routes over a long delay; see system_jetstream_routes.go
	return c, c.awaitReady(ctx)
}

// addDelay gives the network the delay of the run, if it has one.
func (c *cluster) addDelay() {
	if c.spec.DelayMillis == 0 {
		return
	}
	for _, node := range c.all {
		c.network.Delay(node, time.Duration(c.spec.DelayMillis)*time.Millisecond/2)
	}
}

func forNodes(nodes []int, action func(node int) error) error {
	for _, node := range nodes {
		if err := action(node); err != nil {
			return fmt.Errorf("%s: %w", nodeName(node), err)
		}
	}
	return nil
}

func (c *cluster) dataDir(node int) string { return filepath.Join(c.dir, nodeName(node)) }

func (c *cluster) disk(node int) disk { return disk{mountPoint: c.dataDir(node)} }

// editCommand fills in the placeholder {zone}, and limits a node to one thread.
func (c *cluster) editCommand(node int, cmd *exec.Cmd) {
	c.running[node] = cmd
	cmd.Env = []string{"GOMAXPROCS=1"}
	for i, arg := range cmd.Args {
		cmd.Args[i] = strings.ReplaceAll(arg, "{zone}", zoneName(node))
	}
	if c.spec.Scene == results.Steady {
		cmd.Args = append([]string{"taskset", "--cpu-list", nodeCPU}, cmd.Args...)
		cmd.Path, cmd.Err = exec.LookPath("taskset")
	}
}

func (c *cluster) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return systems.AwaitReady(ctx, c.Cluster)
}

// end sends a signal to a node, and waits until it has exited.
func (c *cluster) end(node int, signal syscall.Signal) {
	c.retire(node)
	c.End(node, signal, runOverhead)
}

// killAll kills all nodes at once.
func (c *cluster) killAll() {
	for _, node := range c.all {
		c.retire(node)
	}
	c.Kill()
}

// retire records the usage of a node's process, which is about to end.
func (c *cluster) retire(node int) {
	c.earlier[node] = c.usage(node)
	c.running[node] = nil
}

// destroy takes machines away silently and at once: their networks go down before their processes
// end, so that no peer or client sees a connection close.
func (c *cluster) destroy(nodes ...int) error {
	if err := forNodes(nodes, c.Pause); err != nil {
		return err
	}
	err := forNodes(nodes, func(node int) error {
		return netns.IP("-n " + netns.Network("").Name(node) + " link set eth0 down")
	})
	for _, node := range nodes {
		c.end(node, syscall.SIGKILL)
	}
	return err
}

func (c *cluster) isolate(node int) error { return c.network.Cut([]int{node}, otherNodes(node)) }

// syncDisks writes the page cache to the disks of a scene with a loss of power.
func (c *cluster) syncDisks() error {
	return forNodes(c.all, func(node int) error { return c.disk(node).sync() })
}

// usage returns what a node has used so far, over all its processes.
func (c *cluster) usage(node int) results.Usage {
	earlier := c.earlier[node]
	if c.running[node] == nil {
		return earlier
	}
	current := processUsage(c.running[node].Process.Pid)
	return results.Usage{CPU: earlier.CPU + current.CPU, PeakBytes: max(earlier.PeakBytes, current.PeakBytes)}
}

// processUsage returns the usage of a running process, or zero if it has exited.
func processUsage(pid int) results.Usage {
	cpu, _ := procfs.CPUTime(pid)
	peak, _ := procfs.Memory(pid, procfs.PeakMemory)
	return results.Usage{CPU: cpu, PeakBytes: int64(peak)}
}
