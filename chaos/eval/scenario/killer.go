package scenario

import (
	"context"
	"syscall"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/task"
)

const (
	// downTime is the time between a node's exit and its restart, about as long
	// as replacing a container takes.
	downTime = time.Second
	// rejoinTimeout is how long a restarted node may take to rejoin before the
	// next kill proceeds.
	rejoinTimeout = 20 * time.Second
	// graceTime is how long a killed node may take to exit.
	graceTime = 5 * time.Second
)

// kills kills and restarts the nodes one at a time: node 0 first, then the
// others in seeded random order. The first kill is due at first and the others
// every period until until, but never before the previous node has rejoined. It
// returns the faults with their times.
func (l *lab) kills(ctx context.Context, first, period, until time.Duration) (faults []fault, err error) {
	r := l.newRand(0)
	var order []int
	var one reunion
	for k, due := 0, first; due < until; k, due = k+1, due+period {
		if len(order) == 0 {
			order = r.Perm(l.cell.Nodes)
			for i, n := range order {
				if n == 0 && k == 0 {
					order[0], order[i] = order[i], order[0]
				}
			}
		}
		if err := l.pauseUntil(ctx, due); err != nil {
			return faults, err
		}
		node := order[0]
		order = order[1:]
		faults = append(faults, fault{l.now()})
		if err := l.replace(ctx, node); err != nil {
			return faults, err
		}
		due = max(due, time.Since(l.began)-period)
		one.sample(ctx, l, faults[k].at, due+period)
	}
	one.figures(l)
	return faults, nil
}

// replace kills a node, restarts it after downTime, and waits until it has rejoined.
func (l *lab) replace(ctx context.Context, node int) error {
	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), Node: node + 1, What: "SIGKILL"})
	l.cluster.End(node, syscall.SIGKILL, graceTime)
	if err := task.Pause(ctx, downTime); err != nil {
		return err
	}

	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), Node: node + 1, What: "start"})
	if err := l.cluster.Restart(node); err != nil {
		return err
	}
	if l.awaitRejoin(ctx, node) {
		l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), Node: node + 1, What: "complete"})
	}
	return nil
}

// awaitRejoin waits until a restarted node is ready and settled, and reports
// whether that happened in time.
func (l *lab) awaitRejoin(ctx context.Context, node int) bool {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	return l.cluster.Ready(ctx, node) == nil && l.cluster.Settled(ctx, node) == nil
}
