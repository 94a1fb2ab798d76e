package scenario

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// Settled waits until every node has its final role in the cluster.
func Settled(ctx context.Context, c *systems.Cluster) error {
	for i := range c.URLs {
		if err := c.Settled(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// Complete waits until the cluster has settled and every node has received an
// event from every other.
func Complete(ctx context.Context, c *systems.Cluster) error {
	if err := Settled(ctx, c); err != nil {
		return err
	}
	l := &lab{cell: Cell{Parameters: Parameters{Nodes: len(c.URLs)}}, system: c.System, cluster: c}
	if n := l.apart(ctx); n > 0 {
		return fmt.Errorf("the cluster is not complete: %d pairs of nodes exchange no events", n)
	}
	return nil
}

// apart waits until every node has received an event from every other. It
// returns the number of ordered pairs for which that did not happen before ctx
// ended. It pins its own clients to the nodes, because the load's clients fail
// over to the same surviving node and would not notice a split brain.
func (l *lab) apart(ctx context.Context) int {
	sessions := make([]pubsubClient, l.cell.Nodes) // nil if the node accepted no session
	defer task.CloseAll(sessions)
	task.Each(len(sessions), func(i int) error {
		return task.Retry(ctx, routeEvery, func() (err error) { // a rejection may be temporary
			sessions[i], err = l.openClient(ctx, l.config(i))
			return err
		})
	})
	return failingPairs(len(sessions), func(to, from int) bool {
		return sessions[to] != nil && sessions[from] != nil &&
			route(ctx, sessions[to], sessions[from], fmt.Sprintf("scenario.apart.%d.%d", to, from), "")
	})
}

// minConvergenceWait is the minimum time that the nodes get to show that they
// form one cluster.
const minConvergenceWait = 3 * time.Second

// reunion records whether the nodes formed one cluster again after each
// kill. A single check at the end would miss a second cluster that lasted only
// until its nodes were killed too.
type reunion struct {
	pairs, apart int       // ordered pairs of nodes checked, and those found disconnected, over all kills
	took         []float64 // seconds from each kill until all pairs were connected
}

// sample checks connectivity after the kill at time killed, and waits at most
// until the next kill is due.
func (r *reunion) sample(ctx context.Context, l *lab, killed float64, next time.Duration) {
	pairs := l.cell.Nodes * (l.cell.Nodes - 1)
	if pairs == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(l.began.Add(next)), minConvergenceWait))
	defer cancel()
	n := l.apart(ctx)
	r.pairs = r.pairs + pairs
	r.apart = r.apart + n
	if n == 0 {
		r.took = append(r.took, l.now()-killed)
	}
}

func (r *reunion) figures(l *lab) {
	if r.pairs == 0 {
		return
	}
	l.figure("one cluster after a kill: pairs of nodes that exchange events",
		100*float64(r.pairs-r.apart)/float64(r.pairs), "%", r.pairs)
	if len(r.took) > 0 {
		l.figure("one cluster again after a kill, longest", stats.Quantile(r.took, 1), "s", len(r.took))
	}
}
