package continuity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// inject runs the faults of a scene, and returns when all of them are lifted. A delay without a
// duration lasts as long as the other faults.
func (r *run) inject(ctx context.Context, s *scene) {
	var timed, background sync.WaitGroup
	others, othersEnded := context.WithCancel(ctx)
	for _, f := range s.faults {
		group, hold := &timed, func() { task.Pause(ctx, f.duration) }
		if f.duration == 0 && f.action == actDelay {
			group, hold = &background, func() { <-others.Done() }
		}
		group.Go(func() {
			if task.Pause(ctx, f.at) != nil {
				return
			}
			r.logStep(s, "begin: %v", &f)
			lift, err := r.apply(ctx, s, &f)
			if err == nil {
				hold()
				err = lift()
				r.logStep(s, "end: %v", &f)
			}
			if err != nil {
				r.abort(fmt.Errorf("%v: %w", &f, err))
			}
		})
	}
	timed.Wait()
	othersEnded()
	background.Wait()
}

// apply begins a fault and returns the function that ends it.
func (r *run) apply(ctx context.Context, s *scene, f *fault) (lift func() error, err error) {
	cluster := r.nodes.cluster
	switch f.action {
	case actRestart:
		return func() error { return nil }, r.restartInTurn(ctx, s, f.nodes)
	case actKill:
		cluster.End(f.nodes[0], syscall.SIGKILL, drainTimeout)
		return func() error { return cluster.Restart(f.nodes[0]) }, nil
	case actPartition:
		return r.network.Mend, r.network.Cut(f.nodes, r.nodesExcept(f.nodes))
	case actDropOutbound:
		return r.network.Mend, r.network.Lose(f.nodes, r.nodesExcept(f.nodes))
	case actDropInbound:
		return r.network.Mend, r.network.Lose(r.nodesExcept(f.nodes), f.nodes)
	case actDropUDP:
		return r.network.Mend, r.network.Separate(f.nodes, r.nodesExcept(f.nodes), "udp")
	case actDropTCP:
		return r.network.Mend, r.network.Separate(f.nodes, r.nodesExcept(f.nodes), "tcp")
	case actSeparate:
		return r.network.Mend, r.network.Separate(f.nodes[:1], f.nodes[1:], "")
	case actSuspendNode:
		return func() error { return cluster.Resume(f.nodes[0]) }, cluster.Pause(f.nodes[0])
	case actDelay:
		r.delay(f.nodes, f.delay)
		return func() error {
			r.delay(f.nodes, 0)
			return nil
		}, nil
	case actJoin:
		url, err := r.nodes.join()
		if err == nil {
			err = r.gates.route(f.nodes[0], url)
		}
		return func() error {
			r.nodes.leave()
			return nil
		}, err
	case actBlackHole, actDisconnect:
		unblock := r.gates.block(f.clients, f.everyNode, f.action == actBlackHole)
		return func() error {
			unblock()
			return nil
		}, nil
	case actRebalance:
		home := func(client int) int { return client % r.cfg.Nodes }
		unblock := r.gates.confine(r.cast.all(), home)
		r.await(ctx, settleTimeout, func(l *ledger) bool {
			return !slices.ContainsFunc(l.clients, func(a *account) bool { return a.node != home(a.Client) })
		})
		return func() error {
			unblock()
			return nil
		}, nil
	case actSuspendClients:
		p := r.cast.processes[f.process]
		return func() error { return child.Resume(p.child.Cmd) }, child.Suspend(p.child.Cmd)
	}
	return nil, errors.New("unknown action")
}

// hitsIdleNode reports whether a scene kills, drains, partitions or suspends a
// node that lacks a subscriber or one of the two kinds of publisher. That
// happens because clients do not fail back to their original node.
func (r *run) hitsIdleNode(s *scene) (idle bool) {
	r.locked(func(l *ledger) {
		for _, f := range s.faults {
			if len(f.nodes) == 0 || f.action == actJoin || f.action == actDelay {
				continue
			}
			roles := map[string]bool{}
			for _, a := range l.clients {
				if a.node == f.nodes[0] {
					roles[a.role()] = true
				}
			}
			idle = idle || len(roles) < 3
		}
	})
	return idle
}

// restartInTurn is a rolling restart: each node drains as soon as the previous one is ready again.
func (r *run) restartInTurn(ctx context.Context, s *scene, nodes []int) error {
	for i, node := range nodes {
		r.logStep(s, "SIGTERM to node %d", node)
		r.nodes.cluster.End(node, syscall.SIGTERM, drainTimeout)
		r.logStep(s, "node %d has exited and starts again", node)
		if i == len(nodes)-1 {
			return r.nodes.cluster.Restart(node)
		}
		if err := systems.Restart(ctx, r.nodes.cluster, formTimeout, node); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) delay(nodes []int, d time.Duration) {
	for _, node := range nodes {
		r.network.Delay(node, d)
	}
}

// nodesExcept returns the other side of a partition, which includes the joining node.
func (r *run) nodesExcept(nodes []int) (others []int) {
	for i := range r.cfg.Nodes + 1 {
		if !slices.Contains(nodes, i) {
			others = append(others, i)
		}
	}
	return others
}
