package netlab

import (
	"os/exec"
	"time"
)

// Network is one namespace for each node, joined by a bridge whose traffic can be cut, for whoever runs nodes of his own. Clients' packets
// are never cut.
type Network struct {
	nodes  int
	cables *[]*cable // by node; only from NewDelayNetwork. A pointer, so that Network stays comparable
}

// NewNetwork makes it, in the namespaces that this process is the first one in. It ends with the process.
func NewNetwork(nodes int) (*Network, error) {
	n := &Network{nodes: nodes}
	return n, n.build(plugVeth)
}

// NewDelayNetwork is NewNetwork with links that [Network.Delay] can slow down. Every packet passes through this process, so it
// does not suit throughput measurements.
func NewDelayNetwork(nodes int) (*Network, error) {
	n := &Network{nodes: nodes, cables: new([]*cable)}
	return n, n.build(func(node int, port string) error {
		c, err := plugCable(node, port)
		*n.cables = append(*n.cables, c)
		return err
	})
}

func (n *Network) build(plug func(node int, port string) error) error {
	if !Inside() {
		return errOutside
	}
	if err := settleIn(); err != nil {
		return err
	}
	return buildNetwork(n.nodes, plug)
}

// Delay sets the one-way delay of all packets to and from node i, those of clients included. The network must come from
// [NewDelayNetwork].
func (n *Network) Delay(i int, d time.Duration) { (*n.cables)[i].delay.Store(int64(d)) }

// Host is node i's address.
func (n *Network) Host(i int) string { return host(i) }

// Far is a second address of node i. What is cut off from one is cut off from the other.
func (n *Network) Far(i int) string { return far(i) }

// Start starts a process of node i in its namespace.
func (n *Network) Start(i int, cmd *exec.Cmd) error {
	return startWithin(i, cmd)
}

// Cut drops what goes between nodes of different groups, from one moment on. A node that is in none is cut off from all.
func (n *Network) Cut(groups ...[]int) error {
	group := make([]int, n.nodes)
	for i := range group {
		group[i] = -1 - i
	}
	for g, members := range groups {
		for _, i := range members {
			group[i] = g
		}
	}
	var cuts []Cut
	for i := range n.nodes {
		for j := range n.nodes {
			if group[i] != group[j] {
				cuts = append(cuts, Cut{i, j, All})
			}
		}
	}
	return cut(cuts)
}

// Lose drops what nodes of the first group send to those of the second one, from one moment on, and nothing that comes the other way.
func (n *Network) Lose(from, to []int) error {
	var cuts []Cut
	for _, i := range from {
		for _, j := range to {
			cuts = append(cuts, Cut{i, j, All})
		}
	}
	return cut(cuts)
}

// Mend ends all cuts.
func (n *Network) Mend() error { return mend() }
