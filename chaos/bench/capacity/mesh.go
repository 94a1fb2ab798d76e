package capacity

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// The nodes are started in groups, because a systems.Cluster has at most systems.NodesMax.
	meshGroups, nodesPerGroup = 4, 32
	// firstMeshPort and portsPerGroup give each group its own range of ports, below the ephemeral
	// ones.
	firstMeshPort, portsPerGroup = 21000, 1000
	// meshTimeout bounds the whole benchmark.
	meshTimeout = 3 * time.Minute
	// stableDuration is how long no link may change before the mesh counts as stable.
	stableDuration = 10 * time.Second
)

// BenchmarkMesh starts many nodes at once, and measures the time until each has a stable link to
// every other.
func BenchmarkMesh(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, meshTimeout)
	defer cancel()
	began := time.Now()
	var nodes mesh
	defer nodes.kill()
	for range meshGroups {
		if err := nodes.startGroup(ctx, cfg); err != nil {
			return err
		}
	}
	count := nodes.size()
	for {
		before, err := nodes.awaitLinks(ctx)
		if err != nil {
			return err
		}
		linkedAfter := time.Since(began)
		cpu := nodes.cpu()
		if err := task.Pause(ctx, cfg.scaleWait(stableDuration)); err != nil {
			return fmt.Errorf("the links of %d nodes keep changing: %w", count, err)
		}
		after, err := nodes.awaitLinks(ctx)
		if err != nil {
			return err
		}
		if after == before {
			cfg.printf(
				"%d nodes have stable links after %.0f s and %.0f CPU-s, with %.0f link changes, of which %d are needed",
				count,
				linkedAfter.Seconds(),
				cpu.Seconds(),
				after,
				count*(count-1),
			)
			return nil
		}
	}
}

// mesh is one cluster of real nodes, in groups.
type mesh struct{ groups []*systems.Cluster }

// startGroup starts further nodes, which join the first one.
func (m *mesh) startGroup(ctx context.Context, cfg Config) error {
	system, err := systems.Find("kleeblatt", cfg.Binary)
	if err != nil {
		return err
	}
	name := fmt.Sprint("g", len(m.groups))
	system.Command[slices.Index(system.Command, "--name")+1] = name + "n{i}"
	var flags []string
	if len(m.groups) > 0 {
		flags = []string{"--join", m.groups[0].Fill(0, "{host}:{gossip}")}
	}
	group, err := systems.Launch(ctx, systems.Config{
		System: system, Nodes: max(1, int(nodesPerGroup*cfg.Scale)), Flags: flags,
		Dir: filepath.Join(cfg.Dir, name), FirstPort: firstMeshPort + len(m.groups)*portsPerGroup,
	})
	if err != nil {
		return err
	}
	m.groups = append(m.groups, group)
	return nil
}

func (m *mesh) size() int { return len(m.groups) * len(m.groups[0].URLs) }

func (m *mesh) cpu() (sum time.Duration) {
	for _, group := range m.groups {
		sum += group.CPUs()
	}
	return sum
}

func (m *mesh) kill() {
	for _, group := range m.groups {
		group.Kill()
	}
}

// awaitLinks waits until each node has had a link to every other, and returns how often links have
// come up or become suspect. It asks one node at a time, because the requests compete with the
// nodes for CPU time.
func (m *mesh) awaitLinks(ctx context.Context) (changes float64, err error) {
	peers := float64(m.size() - 1)
	for _, group := range m.groups {
		for node := range group.URLs {
			err := systems.Await(ctx, group, pollInterval, func() error {
				page, err := group.Get(ctx, node, group.System.Metrics)
				if err != nil {
					return err
				}
				sum := func(metric string) float64 { return stats.Sum(scrape.Values(string(page), metric)) }
				if up := sum("kleeblatt_link_up"); up != peers {
					return fmt.Errorf("a node has %.0f of %.0f links", up, peers)
				}
				changes += sum("kleeblatt_link_ups_total") + sum("kleeblatt_link_suspects_total")
				return nil
			})
			if err != nil {
				return 0, fmt.Errorf("%d nodes did not link (a smaller --scale starts fewer): %w", m.size(), err)
			}
		}
	}
	return changes, nil
}
