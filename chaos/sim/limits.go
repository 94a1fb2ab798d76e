package sim

import (
	"time"

	"kleeblatt/internal/testing/simnode"
)

// shrunkenLimits replace the nodes' bounds on the work per step and the size of batches, so that a
// few clients reach the code paths of many thousands. 0 keeps the usual bound.
type shrunkenLimits struct {
	mailboxEntries, workerStep, clusterStep, gossipStep int
	historyBatchBytes, bytesBetweenPositions            int
}

// limitHooks draws the limits of a run, which are the same on all nodes.
func limitHooks(w *World) featureHooks {
	random := w.randomFor("values of limits")
	draw := func(values ...int) int {
		if random.IntN(3) == 0 {
			return 0
		}
		return pickRandom(random, values)
	}

	l := shrunkenLimits{
		mailboxEntries:        draw(1, 2, 4),
		workerStep:            draw(1, 2, 4),
		clusterStep:           draw(1, 2, 4),
		gossipStep:            draw(1, 2, 4),
		historyBatchBytes:     draw(256, 1<<10, 4<<10),
		bytesBetweenPositions: draw(64, 256, 2<<10, 4<<10),
	}

	return featureHooks{
		adjustParams: func(d *runParams) {
			d.limits = l
			// The hooks of these two features set their delays later.
			hasSlowLinks := w.plan.has(withRegions) || w.plan.has(withIdleLinks) ||
				d.maxPacketDelay > 20*time.Millisecond
			if hasSlowLinks && l.historyBatchBytes != 0 {
				// Each batch takes a round trip. With smaller ones, a read of 100 events would need
				// dozens, and time out.
				d.limits.historyBatchBytes = 4 << 10
			}
		},
		configure: func(_ *process, c *simnode.Config) {
			l := &w.params.limits
			c.MailboxStepLimit = l.mailboxEntries
			c.ClusterStepLimit = l.clusterStep
			c.HistoryBatchBytes = l.historyBatchBytes
		},
	}
}
