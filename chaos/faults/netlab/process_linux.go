package netlab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

// process is one node. It keeps its addresses and data directory across
// restarts.
type process struct {
	node int
	name string
	// deaths counts how often the test has killed the node. A session that ends
	// without a kill is a violation.
	deaths atomic.Int64
}

// startNodes creates the network and starts the nodes, without waiting for them.
func (l *lab) startNodes(ctx context.Context, dir string) error {
	network, err := NewNetwork(l.cfg.Nodes)
	if err != nil {
		return err
	}
	key := filepath.Join(dir, "key")
	if err := os.WriteFile(key, []byte("the cluster key of the laboratory"), 0o600); err != nil {
		return err
	}
	bin, err := filepath.Abs(l.cfg.Bin)
	if err != nil {
		return err
	}
	// as its namespace
	name := func(i int, cmd *exec.Cmd) { cmd.Args[slices.Index(cmd.Args, "--name")+1] = nodeName(i) }
	l.cluster, err = systems.Launch(ctx, systems.Config{
		Binary: bin, Nodes: l.cfg.Nodes, Dir: dir, Net: systems.Editing(network, name),
		Flags: []string{
			"--data", "{dir}/data", "--cluster-key-file", key,
			"--workers", "3", "--lane-connections", "always", // faults must also hit links with several connections
		},
	})
	if err != nil {
		return err
	}
	var names []string
	for i := range l.cfg.Nodes {
		l.processes = append(l.processes, &process{node: i, name: nodeName(i)})
		names = append(names, nodeName(i))
	}
	l.lossCounters = newLossCounters(names)
	return nil
}

// url returns a node's client URL. Transport and serializer vary by node, so
// that a run covers all of them.
func (l *lab) url(node int) string {
	if node%2 == 1 {
		return l.cluster.Fill(node, "rs://{host}:{port}")
	}
	return l.cluster.URLs[node]
}

func (p *process) serializer() wamp.Serializer {
	return []wamp.Serializer{wamp.MsgPack, wamp.JSON, wamp.CBOR}[p.node%3]
}
