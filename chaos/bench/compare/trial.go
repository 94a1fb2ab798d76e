package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/testing/systems"
)

// errLoadFailed ends a trial whose load has failed. The load's own result has the reason.
var errLoadFailed = errors.New("a load failed")

// trial is one round of an experiment. It owns the nodes that the round starts. Clients end with
// the round's context.
type trial struct {
	*run
	what     string
	round    int
	output   string // of a benchmark that is a program of its own
	clusters []*systems.Cluster
}

// own makes cleanUp stop a cluster.
func (t *trial) own(c *systems.Cluster) { t.clusters = append(t.clusters, c) }

// cleanUp stops the nodes without waiting for them to drain.
func (t *trial) cleanUp() {
	for _, c := range t.clusters {
		c.Kill()
		c.Stop()
	}
}

// setup describes the nodes of a trial. The zero value is one node with one worker.
type setup struct {
	name           string
	nodes, workers int
	clientTLS      func() (cert, key string) // if set, nodes also listen at secure, with this certificate
	flags          []string
	files          map[string]string
	apart          bool // the nodes do not join each other
}

// launch starts nodes without a rate limit or pings, and waits until they are ready. Their links
// use TCP. They share all CPUs but the generator's, and each has one thread for each worker.
func (t *trial) launch(ctx context.Context, u setup) (startedProgram, error) {
	nodes := cmp.Or(u.nodes, 1)
	workers := cmp.Or(u.workers, 1)
	system := "single"
	if nodes > 1 {
		system = "kleeblatt"
	}
	s, err := systems.Load(system)
	if err != nil {
		return startedProgram{}, err
	}
	s.Name = cmp.Or(u.name, "kleeblatt")
	s.Files = map[string]string{}
	s.Command = slices.Concat(s.Command, []string{"--limit-rate", "0", "--limit-ping", "0", "--same-host", "tcp"},
		u.flags)
	if u.workers > 0 {
		s.Command = append(s.Command, "--workers", fmt.Sprint(u.workers))
	}
	if u.clientTLS != nil {
		cert, key := u.clientTLS()
		s.Command = append(s.Command, "--listen", secure)
		addCertificate(s, "--cert", cert, "--key", key)
	}
	maps.Copy(s.Files, u.files)
	await := scenario.Complete
	if nodes > startNodes {
		await = scenario.Settled
	}
	if u.apart || nodes == 1 {
		s.Join = nil
		await = scenario.Settled
	}
	c, err := t.startIn(ctx, t.network(allotment{cpus: min(workers, runtime.NumCPU()-1), threads: workers}), s, nodes,
		await)
	t.own(c)
	return startedProgram{c, &program{}}, err
}
