package node

import (
	"fmt"
	"time"

	"kleeblatt/internal/base/machine"
)

// MaxClusterRest limits a rest. Some periodic checks of the cluster loop, such as that of the wall
// clock, set no deadline and run in whichever run comes next.
const MaxClusterRest = int64(100 * time.Millisecond)

// clusterRest lets executor 0 skip the cluster loop's run in iterations that only serve clients.
// A run visits every part of the cluster loop, which costs more than responding to a ping.
//
// A rest begins after a run that has left no work. It ends at the deadline that this run has
// returned, or at the next input to the cluster loop, so no timer fires later because of it.
type clusterRest struct {
	endsAt   int64 // 0 if the next iteration needs a run
	deadline int64 // the result of the latest run
	// historyChanges is worker 0's count of changes to durable histories after that run.
	historyChanges uint64
}

// end must be called for every input to the cluster loop.
func (r *clusterRest) end() { r.endsAt = 0 }

// isResting reports whether the iteration at the given time can skip the cluster loop's run.
func (e *executor) isResting(now int64) bool {
	// The cluster loop collects two kinds of output from worker 0, without being told of them.
	return now < e.rest.endsAt && e.forwardBatch == nil &&
		e.worker.HistoryStore().DurableChanges() == e.rest.historyChanges
}

// runClusterIteration runs the cluster loop's run, and begins a rest if no work remains.
func (e *executor) runClusterIteration(now int64) (next int64, again bool) {
	// The rest begins before the run, so that an input from worker 0 during the run ends it.
	e.rest.endsAt = now + MaxClusterRest
	next, again = e.cluster.RunIteration(now)
	again = again || e.forwardBatch != nil

	e.rest.deadline = next
	e.rest.historyChanges = e.worker.HistoryStore().DurableChanges()
	if again {
		e.rest.end()
	} else if e.rest.endsAt != 0 {
		e.rest.endsAt = machine.EarlierDeadline(e.rest.endsAt, next)
	}

	if e.meter.watchesPeers {
		e.measurePeerBacklog()
	}
	return next, again
}

// CheckClusterRest returns an error if the cluster loop rests although it has work, or a timer that
// is due before the deadline of its latest run. The simulator calls it after each iteration.
func (c Core) CheckClusterRest(now int64) error {
	e := c.node.clusterExecutor
	if !e.isResting(now) {
		return nil
	}

	next, again := e.cluster.NextDeadline(now)
	if again {
		return fmt.Errorf("the cluster loop rests for %v although it has work", time.Duration(e.rest.endsAt-now))
	}

	// Deadlines on the wall clock are rounded to milliseconds, anew in each call.
	isEarlier := next != 0 && (e.rest.deadline == 0 || next+int64(time.Millisecond) < e.rest.deadline)
	if isEarlier {
		return fmt.Errorf("the resting cluster loop misses a timer that is due in %v", time.Duration(next-now))
	}
	return nil
}
