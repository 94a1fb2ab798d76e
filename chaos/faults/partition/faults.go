package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"kleeblatt/internal/testing/task"
)

// exitTimeout bounds the wait for a killed node.
const exitTimeout = 20 * time.Second

// inject runs the faults of a scene, and returns when the last one is lifted.
func (r *run) inject(ctx context.Context, s *scene) error {
	began := time.Now()
	for _, f := range s.faults {
		if err := task.Pause(ctx, f.at-time.Since(began)); err != nil {
			return err
		}

		r.logStep(s, "begin", f)
		lift, err := r.apply(f)
		if err != nil {
			return fmt.Errorf("%v: %w", f, err)
		}

		interrupted := task.Pause(ctx, f.duration)
		if err := errors.Join(interrupted, lift()); err != nil {
			return fmt.Errorf("%v: %w", f, err)
		}
		r.logStep(s, "end", f)
	}
	return nil
}

// apply begins a fault and returns the function that ends it.
func (r *run) apply(f fault) (lift func() error, err error) {
	others := r.nodesExcept(f.nodes)
	switch f.action {
	case actKill:
		r.cluster.End(f.nodes[0], syscall.SIGKILL, exitTimeout)
		return func() error { return r.cluster.Restart(f.nodes[0]) }, nil
	case actSuspendNode:
		return func() error { return r.cluster.Resume(f.nodes[0]) }, r.cluster.Pause(f.nodes[0])
	case actPartition:
		return r.network.Mend, r.network.Cut(f.nodes, others)
	case actDropOutbound:
		return r.network.Mend, r.network.Lose(f.nodes, others)
	case actDropUDP:
		return r.network.Mend, r.network.Separate(f.nodes, others, "udp")
	case actDropTCP:
		return r.network.Mend, r.network.Separate(f.nodes, others, "tcp")
	case actSeparate:
		return r.network.Mend, r.network.Separate(f.nodes[:1], f.nodes[1:], "")
	}
	return nil, errors.New("unknown action")
}

// nodesExcept returns the other side of a partition.
func (r *run) nodesExcept(nodes []int) (others []int) {
	for i := range r.cfg.Nodes {
		if !slices.Contains(nodes, i) {
			others = append(others, i)
		}
	}
	return others
}

// logStep adds a line to the timeline, with the wall clock's time as in the logs of the nodes.
func (r *run) logStep(s *scene, step string, f fault) {
	now := time.Now().Format("2006-01-02T15:04:05.000Z07:00")
	fmt.Fprintf(&r.timeline, "%s scene %d (%s) %s: %v\n", now, s.number, s.kind, step, f)
}
