package continuity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/testing/systems"
)

const (
	// formTimeout bounds the wait until all nodes exchange events.
	formTimeout = 60 * time.Second
	// drainTimeout is the time between SIGTERM and SIGKILL, and longer than a drain may take.
	drainTimeout = 20 * time.Second
)

// nodes holds the node processes of a run: the permanent ones, and one more
// that joins and leaves.
type nodes struct {
	cluster *systems.Cluster
	joiner  *systems.Cluster // nil before the first join
}

// severalConnections are the flags with which faults also hit links that have several connections.
var severalConnections = []string{"--workers", "3", "--lane-connections", "always"}

func startNodes(ctx context.Context, network systems.Net, count int, dir string, flags ...string) (*nodes, error) {
	joins := 0
	// so that the joining node is a new member at each start, and not a restarted one
	rename := func(node int, cmd *exec.Cmd) {
		if node == count {
			joins++
			cmd.Args[slices.Index(cmd.Args, "--name")+1] += fmt.Sprint("-", joins)
		}
	}
	cluster, err := systems.Launch(ctx, systems.Config{
		Nodes: count, Dir: dir, Net: systems.Editing(network, rename), Flags: flags, Await: scenario.Complete,
		Timeout: formTimeout,
	})
	return &nodes{cluster: cluster}, err
}

// formed waits until every permanent node exchanges events with every other one.
func (n *nodes) formed(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, formTimeout, errors.New("the nodes do not form a cluster"))
	defer cancel()
	return scenario.Complete(ctx, n.cluster)
}

// join starts the additional node and returns its URL.
func (n *nodes) join() (url string, err error) {
	i := len(n.cluster.URLs)
	if n.joiner == nil {
		n.joiner, err = n.cluster.Further()
	} else {
		err = n.joiner.Restart(i)
	}
	if err != nil {
		return "", err
	}
	return n.joiner.URLs[i], nil
}

func (n *nodes) leave() { n.joiner.End(len(n.cluster.URLs), syscall.SIGTERM, drainTimeout) }

// crashed returns an error if a node has exited unexpectedly.
func (n *nodes) crashed() error {
	return cmp.Or(systems.CheckRunning(n.cluster), systems.CheckRunning(cmp.Or(n.joiner, n.cluster)))
}

func (n *nodes) stop() {
	if n.joiner != nil {
		n.joiner.Stop()
	}
	n.cluster.Stop()
}
