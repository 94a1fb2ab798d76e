package sim

import (
	"fmt"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/transport/link"
)

// convergenceGoal is a condition that must hold at least once near the end of a liveness run (a run
// that ends by repairing faults), when the clients are idle.
type convergenceGoal struct {
	description string
	condition   func() bool
	wasReached  bool
}

const (
	// Each convergence goal is tested repeatedly and needs to hold only once. Nodes never stop
	// exchanging heartbeats and digests, so a link's window is empty only between those messages.
	goalSamplingDuration = 6 * time.Second
	goalSamplingInterval = 20 * time.Millisecond
)

// setConvergenceGoals adds the convergence goals for the given nodes, whose faults have been
// permanently repaired, and schedules the sampling of the goals.
func (t *tablesChecker) setConvergenceGoals(healed []int) {
	w := t.world
	for _, i := range healed {
		for _, j := range healed {
			if i != j {
				t.setPairGoals(w.sites[i], w.sites[j])
			}
		}

		a := w.sites[i]
		t.addGoal(fmt.Sprintf("%s serves clients", a.name), func() bool { return a.process.isServing })
		t.addGoal(fmt.Sprintf("%s has applied all changes to its routes", a.name), func() bool {
			return a.process.simNode.View().Settled
		})
		t.addGoal(fmt.Sprintf("%s fetches no OR-Set", a.name), func() bool {
			return a.process.simNode.View().Backlog.Fetches == 0
		})
	}

	w.scheduleBeforeEnd(goalSamplingDuration, t.sampleGoals)
}

func (t *tablesChecker) addGoal(description string, holds func() bool) {
	t.livenessGoals = append(t.livenessGoals, &convergenceGoal{description: description, condition: holds})
}

// setPairGoals adds two goals: node a has the current version of b's set, and a has a link to b on
// which no frame is stuck.
func (t *tablesChecker) setPairGoals(a, b *site) {
	t.addGoal(fmt.Sprintf("%s routes by all that %s has", a.name, b.name), func() bool {
		own := b.process.simNode.Self()
		var x gossip.PartStatus
		a.process.simNode.EachNode(func(y gossip.PartStatus) {
			if y.Owner == b.name {
				x = y
			}
		})
		return x.State == gossip.Reachable && x.Incarnation == own.Incarnation && x.Version == own.Version &&
			x.Hash == own.Hash
	})

	var progress windowProgress
	t.addGoal(fmt.Sprintf("%s has a link to %s whose window drains", a.name, b.name), func() bool {
		x, found := a.process.simNode.PeerView(b.name)
		y, isMutual := b.process.simNode.PeerView(a.name)
		if !found || !isMutual || x.Path != link.Up || x.Full {
			return false
		}
		if x.WindowBytes() == 0 {
			return true
		}

		// On a distant link, the traffic for an unreachable third node can keep some frames in
		// flight at all times.
		isDistant := t.world.network.path(a, b).baseDelay+t.world.network.path(b, a).baseDelay > goalSamplingInterval
		return isDistant && progress.observe(lanesOf(a.process, x.Slot, nil), lanesOf(b.process, y.Slot, nil))
	})
}

// windowProgress follows the lanes of a link whose window is never empty.
type windowProgress struct {
	first        []link.LaneStatus // the first sample of the sender
	drainedLanes uint64
}

// observe reports whether each lane has been empty, or the frames of its first sample have arrived
// and are acknowledged.
func (p *windowProgress) observe(sender, receiver []link.LaneStatus) bool {
	if len(p.first) != len(sender) {
		*p = windowProgress{first: sender}
	}

	for lane, x := range sender {
		isAcked := x.Acked >= p.first[lane].Records
		if x.Waiting == 0 || (isAcked && lane < len(receiver) && haveArrived(p.first[lane], x, receiver[lane])) {
			p.drainedLanes |= 1 << lane
		}
	}

	return p.drainedLanes == 1<<len(sender)-1
}

// haveArrived reports whether all frames that a sender had accepted earlier have arrived, or are
// counted as lost.
func haveArrived(earlier, sender, receiver link.LaneStatus) bool {
	for kind, accepted := range earlier.Out {
		if receiver.In[kind]+sender.Lost[kind] < accepted {
			return false
		}
	}
	return true
}

// sampleGoals marks the convergence goals that currently hold as reached, and schedules the next
// sample.
func (t *tablesChecker) sampleGoals() {
	w := t.world
	for _, x := range t.livenessGoals {
		x.wasReached = x.wasReached || x.condition()
	}

	if w.now < w.endsAt-int64(goalSamplingInterval) {
		w.scheduleAfter(goalSamplingInterval, t.sampleGoals)
	}
}

// checkConverged runs at the end of a liveness run, and reports a violation for each convergence
// goal that never held.
func (t *tablesChecker) checkConverged() {
	for _, x := range t.livenessGoals {
		if !x.wasReached {
			t.world.reportViolation("not converged %v after healing: want that %s",
				t.world.params.convergenceTimeout, x.description)
		}
	}
	t.livenessGoals = nil
}
