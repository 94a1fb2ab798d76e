package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// addedNodes is the number of nodes that are added under load.
const addedNodes = 4

// growth is the state of the scale-out scenario.
type growth struct {
	*lab
	sessions []*client.Client   // one per node
	added    []*systems.Cluster // each runs one added node
	took     []float64          // seconds from each node's start until it served clients
}

// grow adds nodes one at a time while clients use the original ones.
func grow(ctx context.Context, l *lab) error {
	g := &growth{lab: l}
	defer g.close()
	for i := range l.cell.Nodes {
		if err := g.connect(ctx, l.cluster.URLs[i]); err != nil {
			return err
		}
	}
	t := l.newTally()
	l.visit(ctx, t, 250*time.Millisecond, true)
	l.pairs(ctx, t)
	err := g.run(ctx)
	l.wg.Wait()
	if err != nil {
		return err
	}
	l.figure("a new node serves after", stats.Quantile(g.took, 0.5), "s", len(g.took))
	l.figure("a new node serves after, longest", stats.Quantile(g.took, 1), "s", len(g.took))
	failed, all := t.failed()
	l.figure("failed while the cluster grew", 100*float64(failed)/float64(all), "%", all)
	t.figures(nil)
	return nil
}

// run adds the nodes at even intervals, but never before the previous one
// serves clients.
func (g *growth) run(ctx context.Context) error {
	period := g.cell.For / addedNodes
	for k := range addedNodes {
		if err := g.pauseUntil(ctx, period/4+period*time.Duration(k)); err != nil {
			return err
		}
		if err := g.add(ctx); err != nil {
			return fmt.Errorf("node %d: %w", g.cell.Nodes+k+1, err)
		}
	}
	for _, c := range g.added {
		if err := systems.CheckRunning(c); err != nil {
			return err
		}
	}
	return nil
}

// add starts a node, and waits until it accepts a client and exchanges events
// with every other node in both directions.
func (g *growth) add(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	last := g.cluster
	n := len(g.sessions)
	if len(g.added) > 0 {
		last = g.added[len(g.added)-1]
	}
	g.raw.Add(raw.Row{Kind: raw.Fault, T: g.now(), Node: n + 1, What: "start"})
	began := time.Now()
	c, err := last.Further()
	g.added = append(g.added, c)
	if err != nil {
		return err
	}
	if err := c.Ready(ctx, n); err != nil {
		return err
	}
	if err := g.connect(ctx, c.URLs[n]); err != nil {
		return err
	}
	if cold := g.meet(ctx); cold > 0 {
		return fmt.Errorf("%d of its %d routes do not work after %v", cold, 2*n, healTime)
	}
	g.took = append(g.took, time.Since(began).Seconds())
	g.raw.Add(raw.Row{Kind: raw.Fault, T: g.now(), Node: n + 1, What: "serves"})
	return nil
}

// connect opens a session that stays on one node.
func (g *growth) connect(ctx context.Context, url string) error {
	c, err := client.Dial(ctx, client.Config{URLs: []string{url}, Realm: g.system.Realm, Serializer: wamp.MsgPack})
	if err == nil {
		g.sessions = append(g.sessions, c)
	}
	return err
}

// meet waits for events in both directions between the newest node and every
// other. It returns the number of routes that did not work before ctx ended.
func (g *growth) meet(ctx context.Context) int {
	newest := len(g.sessions) - 1
	return failingPairs(len(g.sessions), func(to, from int) bool {
		if to != newest && from != newest {
			return true
		}
		return route(ctx, wampClient{g.sessions[to]}, wampClient{g.sessions[from]},
			fmt.Sprintf("scenario.grow.%d.%d", to, from), "")
	})
}

// close closes the sessions and stops the added nodes, which lab.stop does not
// know about.
func (g *growth) close() {
	task.CloseAll(g.sessions)
	var all sync.WaitGroup
	for _, c := range g.added {
		all.Go(c.Stop)
	}
	all.Wait()
}
