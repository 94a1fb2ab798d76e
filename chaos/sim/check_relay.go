package sim

import "time"

// maxRelayDelay is how long the link between two nodes may be down although both reach a third node
// that could relay it. It allows for detecting that the direct path is silent, and for trying one
// or two neighbors as the relay.
const maxRelayDelay = int64(8 * time.Second)

// checkRelays checks that two nodes whose direct path is partitioned are linked through a neighbor.
func (w *World) checkRelays() {
	for i, a := range w.sites {
		for j, b := range w.sites[:i] {
			degradedPeriods := &w.faultJournal.faultRecordOfPair(a, b).degradedPeriods
			if degradedPeriods.openCount == 0 || w.now-degradedPeriods.openSince < maxRelayDelay {
				continue
			}

			knowEachOther := w.considersAlive(a, b) && w.considersAlive(b, a)
			if !knowEachOther || !w.hasCommonNeighbor(i, j, degradedPeriods.openSince) {
				continue
			}

			w.counters.DetoursDue++
			downSince := max(w.healthHistory.lastLinkStates[i][j].lastUpAt, degradedPeriods.openSince)
			if w.now-downSince >= maxRelayDelay {
				w.reportViolation("%v and %v have had no path for %v, and both reach a third node",
					a.process, b.process, time.Duration(w.now-downSince))
			}
		}
	}
}

// considersAlive reports whether membership has reported b's process to a as alive for at least
// maxRelayDelay.
func (w *World) considersAlive(a, b *site) bool {
	bothRun := a.process != nil && b.process != nil && !a.process.hasExited && !b.process.hasExited
	if !bothRun || w.hasDuplicateNode(a.name) || w.hasDuplicateNode(b.name) {
		return false
	}

	o := w.membership.beliefOf(a, b.name)
	return o.isAlive && o.incarnation == b.process.simNode.Incarnation() && w.now-o.changedAt >= maxRelayDelay
}

// hasCommonNeighbor reports whether a third node has been linked with both a and b, without any
// fault, since the given time.
func (w *World) hasCommonNeighbor(a, b int, since int64) bool {
	isHealthy := func(x, y int) bool {
		return w.faultJournal.faultLevel(x, y, since, w.now) == faultLevelHealthy &&
			w.healthHistory.worstFaultLevel(x, y, since, w.now) == faultLevelHealthy
	}

	for c := range w.sites {
		if c != a && c != b && isHealthy(a, c) && isHealthy(c, b) {
			return true
		}
	}
	return false
}
