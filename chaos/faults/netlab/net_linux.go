package netlab

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"time"

	"kleeblatt/internal/testing/netns"
)

// namespaces needs no prefix, because the directory of their names is private.
const namespaces = netns.Network("")

// Network is a set of network namespaces, one per node, on a bridge that can
// partition them. It is for callers that start their own nodes. Client traffic
// is never dropped.
type Network struct {
	nodes  int
	cables *[]*cable // by node; only from NewDelayNetwork. A pointer, so that Network stays comparable
}

// NewNetwork creates the network, which lasts until the process exits. The
// process must have been started by [Enter].
func NewNetwork(nodes int) (*Network, error) {
	n := &Network{nodes: nodes}
	return n, n.build(namespaces.PlugVeth)
}

// NewDelayNetwork is NewNetwork with links that [Network.Delay] can slow down. Every packet passes
// through this process, so it does not suit throughput measurements.
func NewDelayNetwork(nodes int) (*Network, error) {
	n := &Network{nodes: nodes, cables: new([]*cable)}
	return n, n.build(func(node int) error {
		c, err := plugCable(node)
		*n.cables = append(*n.cables, c)
		return err
	})
}

func (n *Network) build(plug func(node int) error) error {
	if !Inside() {
		return errors.New("the test must run inside its own namespaces")
	}
	if err := isolateMounts(); err != nil {
		return err
	}
	return namespaces.Build(n.nodes, plug)
}

// Delay sets the one-way delay of all packets to and from node i, those of clients included. The
// network must come from [NewDelayNetwork].
func (n *Network) Delay(i int, d time.Duration) { (*n.cables)[i].delay.Store(int64(d)) }

// Host returns the address of node i.
func (n *Network) Host(i int) string { return netns.Host(i) }

// Far returns a second address of node i. Partitions apply to both addresses.
func (n *Network) Far(i int) string { return netns.Far(i) }

// Start starts a process of node i in its namespace, with this process's environment plus cmd.Env.
func (n *Network) Start(i int, cmd *exec.Cmd) error {
	// The child did not create the namespaces, so it must not have insideVariable.
	cmd.Env = slices.DeleteFunc(append(os.Environ(), cmd.Env...), func(v string) bool {
		return v == insideVariable+"=1"
	})
	return netns.Within(namespaces.Name(i), cmd.Start)
}

// Cut atomically partitions the nodes into groups. A node that is in no group
// is isolated.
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
	var rules []netns.Rule
	for i := range n.nodes {
		for j := range n.nodes {
			if group[i] != group[j] {
				rules = append(rules, netns.Rule{From: i, To: j})
			}
		}
	}
	return netns.Drop(rules...)
}

// Lose atomically creates a one-way partition that drops the packets which the
// nodes in from send to the nodes in to.
func (n *Network) Lose(from, to []int) error { return netns.Drop(rulesBetween(from, to, "")...) }

// Separate atomically drops the packets between the nodes in a and those in b, in both directions.
// protocol is "udp", "tcp", or "" for all packets.
func (n *Network) Separate(a, b []int, protocol string) error {
	return netns.Drop(slices.Concat(rulesBetween(a, b, protocol), rulesBetween(b, a, protocol))...)
}

// Mend removes all partitions.
func (n *Network) Mend() error { return netns.Restore() }

func rulesBetween(from, to []int, protocol string) (rules []netns.Rule) {
	for _, i := range from {
		for _, j := range to {
			rules = append(rules, netns.Rule{From: i, To: j, Protocol: protocol})
		}
	}
	return rules
}
