package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/cluster/safety"
)

// A run with the feature full-budget publishes more than limits.history_bytes holds on three nodes,
// reads what is left, and then restarts the durable nodes in several ways. All events together take
// less than twice the budget, so no restart may lose one.

const (
	// fullBudgetTopicCount topics hold all events within the smallest per_topic of a storageRun.
	fullBudgetTopicCount = 9
	// An event counts as about 2.6 KiB, so these numbers of events take about 1.7 and 1.9 times
	// tightBudgetBytes.
	fullBudgetInitialEvents, fullBudgetMaxEvents = 30, 33
)

// fullBudgetOperator is the operator of a run with the feature full-budget.
type fullBudgetOperator struct {
	run *storageRun
	// held are the events that reads returned before the first restart, and those that were
	// published later.
	held []*historyEvent
}

// step fills the budgets when it is first called. It then restarts nodes, and checks their
// histories. The cluster must be safe.
func (o *fullBudgetOperator) step() {
	r := o.run
	if len(r.events) == 0 {
		o.fill()
	}
	if len(r.world.violations) > 0 {
		return
	}

	h := r.randomHostWhere((*storageHost).isRunning)
	switch r.world.random.IntN(6) {
	case 0:
		r.beginFault(&singleFault{name: "restart of the full cluster", allowsNotices: true})
		r.restartCluster(h)
	case 1:
		r.beginFault(&singleFault{name: "crash of the full node " + h.name, allowsNotices: true})
		r.kill(h, r.world.withProbability(0.5))
		r.world.advanceRandomTime(0, 2*time.Second)
		r.startHost(h)
	case 2:
		o.rollOut(tightBudgetBytes / 16)
	default:
		o.rollOut(0)
	}

	isApproved := o.awaitApproval()
	if isApproved {
		o.checkHeldEvents()
	}
}

// fill publishes until the budgets evict, and records which events remain.
func (o *fullBudgetOperator) fill() {
	r := o.run
	for range fullBudgetInitialEvents {
		o.publish(true)
	}

	reads := o.readAfterLastEviction()
	for _, x := range reads {
		for _, e := range x.returned {
			e.wasEvicted = false
			o.held = append(o.held, e.historyEvent)
		}
	}

	if !slices.ContainsFunc(reads, func(x *historyRead) bool { return x.notice == noticeEvicted }) {
		return
	}
	x := r.runWait(safety.Options{})
	if x != nil && !x.IsSafe() {
		r.reportUnrepaired("wait fails on a cluster that evicts with all nodes present: %v", x.Verdict)
	}
}

// readAfterLastEviction repeats kleeblatt wait and the reads until the number of events is stable.
// Evictions can outlast the publications, because a stand-in can pass a copy on to a replica that
// it does not yet know to be full.
func (o *fullBudgetOperator) readAfterLastEviction() (reads []*historyRead) {
	const stableRounds = 3
	var counts []int
	for len(counts) < stableRounds || counts[len(counts)-stableRounds] != counts[len(counts)-1] {
		isApproved := o.awaitApproval()
		if !isApproved {
			return nil
		}

		reads = o.readAll()
		count := 0
		for _, x := range reads {
			count += len(x.returned)
		}
		counts = append(counts, count)
	}

	o.run.world.logf("readable events after each wait: %v", counts)
	return reads
}

// publish adds an event to a topic without the option disks that is below per_topic, and waits for
// the acknowledgement.
func (o *fullBudgetOperator) publish(mayBeEvicted bool) {
	r := o.run
	w := o.run.world
	x := r.publishers[0]
	t := pickRandom(w.random, slices.DeleteFunc(slices.Clone(x.topics), func(t *topicLog) bool {
		return len(t.events) >= t.limits.Events
	}))

	countBefore := len(r.events)
	x.reconnectIfDue()
	x.publish(t)
	for _, e := range r.events[countBefore:] {
		e.wasEvicted = mayBeEvicted
		if mayBeEvicted {
			t.evictedAt = w.now
		} else {
			o.held = append(o.held, e)
		}
	}

	areIdle := w.waitFor(replicaRepairTime, r.publishersAreIdle)
	if !areIdle {
		r.reportUnrepaired("a publication to a full history is not acknowledged")
	}
}

// rollOut restarts one node after the other on its own disk, and raises its budget by addedBytes.
func (o *fullBudgetOperator) rollOut(addedBytes int) {
	r := o.run
	w := o.run.world
	for i, h := range r.shuffledHostsWhere((*storageHost).isRunning) {
		if i > 0 {
			isApproved := o.awaitApproval()
			if !isApproved {
				return
			}
		}

		r.beginFault(&singleFault{name: "restart of the full node " + h.name})
		r.stop(h)

		// Before its first handover, a node that takes over nothing evicts for a new event as
		// usual.
		if i > 1 && len(r.events) < fullBudgetMaxEvents && r.countHosts((*storageHost).isRunning) == 2 {
			o.publish(false)
		}

		w.advanceRandomTime(0, 2*time.Second)
		h.budgets[historyBudgetKey] += addedBytes
		r.startHost(h)
	}
}

// awaitApproval runs kleeblatt wait --accept-lack-of-capacity, and reports whether it has
// succeeded, as it must.
func (o *fullBudgetOperator) awaitApproval() bool {
	x := o.run.runWait(safety.Options{AcceptLackOfCapacity: true})
	if x != nil && !x.IsSafe() {
		o.run.reportUnrepaired("the rollout cannot continue: %v", x.Verdict)
	}
	return x != nil && x.IsSafe()
}

// readAll reads each topic without the option disks on a random node.
func (o *fullBudgetOperator) readAll() (reads []*historyRead) {
	r := o.run
	for _, t := range r.publishers[0].topics {
		reads = append(reads, r.readOnce(r.siteForClient(nil), t))
	}

	allResponded := r.world.awaitReads(reads...)
	if !allResponded {
		r.reportUnrepaired("a read of a full history has no result")
	}
	return reads
}

func (o *fullBudgetOperator) checkHeldEvents() {
	for _, x := range o.readAll() {
		for _, e := range o.held {
			if e.topic != x.topic {
				continue
			}

			o.run.counters.HeldEventsChecked++
			if !x.contains(e) {
				o.run.reportUnrepaired("%v lacks %v, which the cluster held before", x, e)
				return
			}
		}
	}
}

// checkApprovedStopFits checks that a stop that kleeblatt wait has approved leaves the other nodes
// within limits.history_bytes. They would otherwise evict events an hour later, which is after the
// end of the run.
func (r *storageRun) checkApprovedStopFits() {
	if !r.hasTightBudgets || r.fullBudget != nil || r.currentFault().isUnapproved {
		return
	}

	for _, h := range r.hosts {
		if h.isRunning() && h.budgetUsage(false) > 1 {
			r.reportUnrepaired("%s exceeds %s, although wait has approved the stop", h.name, historyBudgetKey)
		}
	}
}
