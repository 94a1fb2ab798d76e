package scenario

import (
	"context"
	"math"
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
	// graceTime is the time between SIGTERM and SIGKILL.
	graceTime = 5 * time.Second
)

// kills kills and restarts the nodes one at a time: node 0 first, then the
// others in seeded random order. The first kill is due at first and the others
// every period until until, but never before the previous node has rejoined. If
// both is true, every second kill uses SIGTERM. It returns the faults with
// their times.
func (l *lab) kills(ctx context.Context, first, period, until time.Duration, both bool) (faults []fault, err error) {
	r := l.newRand(0)
	var order []int
	var one convergence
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
		sig := syscall.SIGKILL
		what := "SIGKILL"
		how := byKill
		if both && k%2 == 1 {
			sig = syscall.SIGTERM
			what = "SIGTERM"
			how = byStop
		}
		faults = append(faults, fault{l.now(), how})
		if _, err := l.replace(ctx, node, sig, what, downTime); err != nil {
			return faults, err
		}
		due = max(due, time.Since(l.began)-period)
		one.sample(ctx, l, faults[k].at, due+period)
	}
	one.figures(l)
	return faults, nil
}

// replace stops a node and restarts it after down. It returns the seconds from
// the restart until the node has rejoined, or +Inf after rejoinTimeout.
func (l *lab) replace(
	ctx context.Context,
	node int,
	sig syscall.Signal,
	what string,
	down time.Duration,
) (seconds float64, err error) {
	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), Node: node + 1, What: what})
	l.cluster.End(node, sig, graceTime)
	if err := task.Pause(ctx, down); err != nil {
		return 0, err
	}
	began := l.now()
	l.raw.Add(raw.Row{Kind: raw.Fault, T: began, Node: node + 1, What: "start"})
	if err := l.cluster.Restart(node); err != nil {
		return 0, err
	}
	if !l.awaitRejoin(ctx, node) {
		return math.Inf(1), nil
	}
	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), Node: node + 1, What: "complete"})
	return l.now() - began, nil
}

// awaitRejoin waits until a restarted node is ready and settled, and reports
// whether that happened in time.
func (l *lab) awaitRejoin(ctx context.Context, node int) bool {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	return l.cluster.Ready(ctx, node) == nil && l.cluster.Settled(ctx, node) == nil
}
