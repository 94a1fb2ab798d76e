package sim

import "time"

// manyWorkerHooks gives most nodes about as many workers as a link can have lanes, which is 12.
func manyWorkerHooks(w *World) featureHooks {
	return featureHooks{adjustParams: func(d *runParams) {
		for i := range d.workerCountBySite {
			if w.withProbability(0.8) {
				d.workerCountBySite[i] = 8 + w.random.IntN(7)
			}
		}
	}}
}

// sufficientReplayBytes holds all events of a run with one-fault and small-replay, but only if the
// workers borrow from each other.
const sufficientReplayBytes = 1 << 20

// smallReplayHooks lowers limits.kept_bytes. With one-fault, the table of faults still applies.
// Otherwise the nodes have to evict.
func smallReplayHooks(w *World) featureHooks {
	budget := 16 << 10 << w.random.IntN(3)
	if w.plan.has(withOneFault) {
		budget = sufficientReplayBytes
		w.plan.clients.resumerInterval = 8 * meanActionInterval
		w.plan.clients.unreadShare = 0
	}

	return featureHooks{
		adjustParams: func(d *runParams) { d.maxReplayBufferBytes = budget },
		start:        func(*workload) { w.checkReplayBudgets(budget) },
	}
}

// exceedWorkerShare publishes more through one worker than an eighth of sufficientReplayBytes.
func (r *resumingClient) exceedWorkerShare() { r.publishSteadily(12, sufficientReplayBytes/64) }

// checkReplayBudgets checks that no node stays above its budget. A worker that takes back its share
// exceeds the budget briefly, and the workers report their memory in steps.
func (w *World) checkReplayBudgets(budget int) {
	const maxExcessTime = int64(3 * time.Second)
	withinBudgetAt := map[*process]int64{}
	w.repeat(500*time.Millisecond, func() {
		for _, s := range w.sites {
			p := s.process
			if p == nil {
				continue
			}

			used := 0
			for i := range p.loops {
				used += p.simNode.Worker(i).Stats().Store.Bytes
			}

			if used <= budget+budget/16 || p.isPaused || p.readyAt == 0 {
				withinBudgetAt[p] = w.now
			} else if w.now-max(withinBudgetAt[p], p.readyAt) > maxExcessTime {
				w.reportViolation("the replay buffers of %v take %d bytes, of %d", p, used, budget)
			}
		}
	})
}
