//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/scrape"
)

// Cluster is the set of node processes of one test.
type Cluster struct {
	T     *testing.T
	Nodes []*Node
}

// StartCluster starts the nodes n1, n2, … and waits for a full mesh. more holds additional flags
// for serve.
func StartCluster(t *testing.T, n int, more ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, n, more...)
	for _, p := range c.Nodes {
		p.Start()
	}
	c.AwaitMesh()
	return c
}

// NewCluster is like StartCluster, but does not start the nodes. Every node uses all nodes as
// seeds.
func NewCluster(t *testing.T, n int, more ...string) *Cluster {
	t.Helper()
	NeedProcesses(t)
	c := &Cluster{T: t}
	var seeds []string
	for i := range n {
		p := &Node{
			T:      t,
			Name:   fmt.Sprintf("n%d", i+1),
			Client: ports.Address(t),
			Gossip: ports.Address(t),
			Admin:  ports.Address(t),
			Data:   t.TempDir(),
			Temp:   t.TempDir(),
		}
		p.Flags = append([]string{"--link", ports.Address(t)}, more...)
		seeds = append(seeds, p.Gossip)
		c.Nodes = append(c.Nodes, p)
	}
	for _, p := range c.Nodes {
		p.Seeds = seeds
	}
	return c
}

// AwaitMesh waits until all running nodes are ready, reach each other and route by equal tables.
func (c *Cluster) AwaitMesh() {
	c.T.Helper()
	running := Running(c.Nodes)
	Eventually(c.T, "a mesh with equal tables", func() bool {
		views := make([]scrape.View, len(running))
		for i, p := range running {
			_, body, _ := p.Get("/cluster")
			json.Unmarshal(body, &views[i]) // after an error, the node counts as not ready
		}
		return len(views) > 0 && scrape.Converged(views, nil) == nil
	})
	for _, p := range running {
		if p.Program != nil && p.URL == "" { // early releases report readiness before they open the port
			Eventually(c.T, p.Name+" accepts clients", p.AcceptsClients)
		}
	}
}

// StopAll shuts all running nodes down together.
func (c *Cluster) StopAll() {
	c.T.Helper()
	running := Running(c.Nodes)
	for _, nd := range running {
		nd.Signal(syscall.SIGTERM)
	}
	for _, nd := range running {
		nd.AwaitExit()
	}
}

// Running returns the nodes that have a process.
func Running(nodes []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(p *Node) bool { return !p.Running() })
}

// ExtraNode returns an unstarted node that uses the cluster's seeds, but is not in c.nodes.
func (c *Cluster) ExtraNode(name string, more ...string) *Node {
	c.T.Helper()
	return &Node{T: c.T, Name: name, Client: ports.Address(c.T), Gossip: ports.Address(c.T), Admin: ports.Address(c.T),
		Data: c.T.TempDir(), Temp: c.T.TempDir(), Seeds: c.Nodes[0].Seeds,
		Flags: append([]string{"--link", ports.Address(c.T)}, more...)}
}

// Others returns all nodes except p.
func (c *Cluster) Others(p *Node) (out []*Node) {
	for _, o := range c.Nodes {
		if o != p {
			out = append(out, o)
		}
	}
	return out
}
