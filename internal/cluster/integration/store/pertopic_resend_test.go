package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

// linkBytesDuring advances the time, and returns how many bytes the nodes have sent each other
// meanwhile.
func (w *world) linkBytesDuring(d time.Duration) int {
	total := func() (bytes int) {
		for _, n := range w.live {
			for _, p := range n.Cluster().Report().Peers {
				bytes += int(p.Stats.BytesOut)
			}
		}
		return bytes
	}
	before := total()
	w.Advance(d)
	return total() - before
}

// newUnevenWorld returns a cluster with forget_after in which the nodes a and z have plenty of
// memory, and the budgets of the others are full.
func newUnevenWorld(t *testing.T, otherNodes ...string) *diskWorld {
	w := newBudgetWorld(t)
	w.adjustNodes(func(c *simnode.Config) {
		adjust := c.Config
		isLarge := c.Name == "a" || c.Name == "z"
		c.Config = func(cfg *config.Config) {
			adjust(cfg)
			cfg.Cluster.ForgetAfter = time.Minute
			if isLarge {
				cfg.Limits.HistoryBytes *= 16
			}
		}
	})
	w.with(append([]string{"a"}, otherNodes...)...)
	c := w.join(w.live[0], 1, tenant)
	defer c.Disconnect()
	for i := range 300 {
		c.publish(fmt.Sprint("app.plain.", i%30), kilobyte, nil)
	}
	return w
}

func TestRepairOfEvictedCopiesEvictsNothing(t *testing.T) {
	t.Parallel()
	for _, otherNodes := range [][]string{{"b", "c"}, {"b", "c", "z"}} { // only z can stand in
		w := newUnevenWorld(t, otherNodes...)
		evictions := func() uint64 { return stats(w.node("b")).Evicted + stats(w.node("c")).Evicted }
		held := w.readableEvents("app.plain.", 30)
		evicted := evictions()
		if evicted == 0 {
			t.Fatal("the budgets are not full")
		}
		w.Advance(repairTime)
		if sent := w.linkBytesDuring(repairTime); evictions() != evicted || sent > w.budget/2 {
			t.Errorf("%q: the idle cluster has sent %d bytes, and evicted %d more events",
				otherNodes, sent, evictions()-evicted)
		}
		w.expectReadable("app.plain.", 30, held)
	}
}

func TestUnevenlyFullClusterRestartsWithItsHistory(t *testing.T) {
	t.Parallel()
	for _, otherNodes := range [][]string{{"b"}, {"b", "c"}} {
		w := newUnevenWorld(t, otherNodes...)
		w.Advance(repairTime)
		held := w.readableEvents("app.plain.", 30)
		w.expectObstacle(acceptingLack, "")
		w.restart("b")
		w.Advance(repairTime)
		w.expectObstacle(acceptingLack, "")
		w.expectReadable("app.plain.", 30, held)
	}
}

func TestEvictedCopiesWithoutAStandInDoNotPreventForgetting(t *testing.T) {
	t.Parallel()
	w := newUnevenWorld(t, "b", "c", "d")
	w.Advance(repairTime)
	lost := w.node("d")
	w.kill(lost)
	w.declareDead(lost)
	w.Advance(time.Minute + repairTime)
	w.expectObstacle(acceptingLack, "")
}
