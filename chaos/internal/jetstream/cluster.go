//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"kleeblatt/chaos/internal/child"
	"kleeblatt/chaos/internal/jetstream/results"
	"kleeblatt/chaos/internal/procfs"
	"kleeblatt/chaos/netlab"
	"kleeblatt/internal/testing/scrape"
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

// zoneName returns the zone of a node in the scene LostZone. Other scenes have no zones.
func zoneName(node int) string { return fmt.Sprint("z", node%zoneCount) }

// otherNodes returns the other nodes of a cluster of three.
func otherNodes(node int) []int { return []int{(node + 1) % nodeCount, (node + 2) % nodeCount} }

// clientAddresses returns the client ports of all nodes, beginning with first.
func clientAddresses(hosts []string, first int) []string {
	var addresses []string
	for i := range hosts {
		addresses = append(addresses, fmt.Sprintf("%s:%d", hosts[(first+i)%len(hosts)], clientPort))
	}
	return addresses
}

// cluster is the nodes of a run. Its processes, networks and mounts end with the namespaces of this process.
type cluster struct {
	spec    results.Spec
	system  system
	dir     string
	network *netlab.Network
	hosts   []string
	all     []int // the numbers of the nodes
	nodes   []process
}

// process is the current process of a node.
type process struct {
	*child.Process               // nil while the node is down
	earlier        results.Usage // of the node's earlier processes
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
	c := &cluster{spec: spec, dir: dir, network: network, nodes: make([]process, spec.Nodes())}
	for node := range c.nodes {
		c.all = append(c.all, node)
		c.hosts = append(c.hosts, network.Host(node))
		if spec.DelayMillis > 0 {
			network.Delay(node, time.Duration(spec.DelayMillis)*time.Millisecond/2)
		}
		if err := os.Mkdir(c.dataDir(node), 0o700); err != nil {
			return nil, err
		}
	}
	c.system = &jetStream{binary: binaries.NATSServer, spec: spec, hosts: c.hosts}
	if spec.System.IsKleeblatt() {
		c.system = &kleeblatt{binary: binaries.Kleeblatt, spec: spec, hosts: c.hosts, topics: map[historyTopic]bool{}}
	}
	if spec.Scene == results.PowerLoss || spec.Scene == results.LostDisk {
		if err := forNodes(c.all, func(node int) error { return c.disk(node).create() }); err != nil {
			return nil, err
		}
	}
	if err := forNodes(c.all, c.start); err != nil {
		return nil, err
	}
	if err := c.awaitReady(ctx, c.all...); err != nil {
		return nil, err
	}
	if err := task.RetryWithin(ctx, startTimeout, 100*time.Millisecond, c.system.prepare); err != nil {
		return nil, fmt.Errorf("preparing the cluster: %w", err)
	}
	return c, c.awaitReady(ctx, c.all...)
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

func (c *cluster) start(node int) error {
	command, err := c.system.command(node, c.dir, c.dataDir(node))
	if err != nil {
		return err
	}
	if c.spec.Scene == results.Steady {
		command = append([]string{"taskset", "--cpu-list", nodeCPU}, command...)
	}
	log, err := os.OpenFile(c.dataDir(node)+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := child.Command(command, log)
	cmd.Env = []string{"GOMAXPROCS=1"}
	c.nodes[node].Process, err = child.Start(c.network, node, cmd, nil)
	return err
}

func (c *cluster) awaitReady(ctx context.Context, nodes ...int) error {
	return forNodes(nodes, func(node int) error {
		return task.RetryWithin(ctx, startTimeout, 100*time.Millisecond, func(ctx context.Context) error { return c.system.ready(ctx, node) })
	})
}

func (c *cluster) signal(signal syscall.Signal, nodes ...int) error {
	return forNodes(nodes, func(node int) error { return c.nodes[node].Cmd.Process.Signal(signal) })
}

// end sends a signal to the nodes, and waits until they have exited.
func (c *cluster) end(ctx context.Context, signal syscall.Signal, nodes ...int) error {
	for _, node := range nodes {
		c.nodes[node].earlier = c.usage(node)
	}
	if err := forNodes(nodes, func(node int) error { return c.nodes[node].Stop(signal) }); err != nil {
		return err
	}
	return forNodes(nodes, func(node int) error {
		select {
		case <-c.nodes[node].Exited():
			c.nodes[node].Process = nil
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// destroy takes machines away silently and at once: their networks go down before their processes end, so that no peer or
// client sees a connection close.
func (c *cluster) destroy(ctx context.Context, nodes ...int) error {
	if err := c.signal(syscall.SIGSTOP, nodes...); err != nil {
		return err
	}
	if err := forNodes(nodes, c.unplug); err != nil {
		return err
	}
	return c.end(ctx, syscall.SIGKILL, nodes...)
}

func (c *cluster) unplug(node int) error {
	unplug := exec.Command("ip", "link", "set", "eth0", "down")
	if err := c.network.Start(node, unplug); err != nil {
		return err
	}
	if err := unplug.Wait(); err != nil {
		return fmt.Errorf("taking the network down: %w", err)
	}
	return nil
}

func (c *cluster) isolate(node int) error { return c.network.Cut([]int{node}, otherNodes(node)) }

// syncDisks writes the page cache to the disks of a scene with a loss of power.
func (c *cluster) syncDisks() error {
	return forNodes(c.all, func(node int) error { return c.disk(node).sync() })
}

// checkAlive returns an error if a node has exited unexpectedly.
func (c *cluster) checkAlive() error {
	return forNodes(c.all, func(node int) error { return c.nodes[node].Crash() })
}

// usage returns what a node has used so far, over all its processes.
func (c *cluster) usage(node int) results.Usage {
	p := c.nodes[node]
	if p.Process == nil {
		return p.earlier
	}
	current := processUsage(p.PID())
	return results.Usage{CPU: p.earlier.CPU + current.CPU, PeakBytes: max(p.earlier.PeakBytes, current.PeakBytes)}
}

// processUsage returns the usage of a running process, or zero if it has exited.
func processUsage(pid int) results.Usage {
	cpu, _ := procfs.CPUTime(pid)
	peak, _ := procfs.Memory(pid, procfs.PeakMemory)
	return results.Usage{CPU: cpu, PeakBytes: int64(peak)}
}

// monitorClient ignores proxy settings, because the nodes are in this process's own network.
var monitorClient = &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// getMonitor queries a node's monitoring port, and decodes the response into result unless that is nil.
func getMonitor(ctx context.Context, host, path string, result any) error {
	body, err := scrape.Get(ctx, monitorClient, fmt.Sprintf("http://%s:%d%s", host, monitorPort, path), "")
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(body, result)
}
