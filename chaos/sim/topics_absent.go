package sim

import (
	"slices"

	"kleeblatt/internal/wamp"
)

// This file decides for which stopped nodes a history read may wait, and so report the notice
// unreachable without a fault.

// markStoppedNodesAwaitedByReads records that history reads may wait for any stopped node. The
// other nodes may no longer know that a stopped node was removed from the roll.
func (hs *historyScenario) markStoppedNodesAwaitedByReads() {
	for _, h := range hs.hosts {
		h.awaitedByReads = h.awaitedByReads || (h.isDown() && h.startCount > 0)
		h.handover.mayBeAwaited = h.handover.mayBeAwaited || (hs.isDurable && h.handover.mayHaveFailed)
	}
	hs.lastNodeAbsentAt = hs.world.now
}

// addWitnessesFrom records that the peers of h learn what h knows about the stopped nodes.
func (hs *historyScenario) addWitnessesFrom(h *historyHost) {
	peers := hs.hostsWhere(func(peer *historyHost) bool { return h.peerLinkedSince[peer.index] != 0 })
	for _, stopped := range hs.hosts {
		if stopped.witnesses&h.asSet() != 0 {
			stopped.witnesses |= peers
		}
	}
}

// removeWitness records that h may have lost what it knew about the stopped nodes.
func (hs *historyScenario) removeWitness(h *historyHost) {
	for _, stopped := range hs.hosts {
		stopped.witnesses &^= h.asSet()
	}
}

// mayReportUnreachable reports whether a read or clear on h that began at the given time may report
// an unreachable node. A missing witness or a failed handover justifies only that notice, and no
// missing event.
func (hs *historyScenario) mayReportUnreachable(h *historyHost, since int64) bool {
	return hs.readMayBeIncomplete(since) || hs.lastNoticeCauseAt > since-int64(replicaRepairTime) ||
		h.wasReadyAlone(since)
}

// wasReadyAlone reports whether the node became ready without a peer so recently that it may not
// have met the others by the given time.
func (h *historyHost) wasReadyAlone(at int64) bool {
	return h.readyAloneAt > at-int64(replicaRepairTime)
}

// failedHandover records the handovers of a host that faults have disturbed. Reads may wait for
// their events until an operator forgets the node, even if it has restarted.
type failedHandover struct {
	mayHaveFailed bool // at any time in the run
	mayBeAwaited  bool
	// strandedEvents are the acknowledged events that only the node had at its last graceful exit.
	// The peers that it had then must not return a complete read without them.
	strandedEvents []*historyEvent
	peers          []*process
}

func (h *historyHost) needsOperator() bool { return h.isAwaitedByReads() || h.handover.mayBeAwaited }

// recordFailedHandover updates h.handover when the process on h ends.
func (hs *historyScenario) recordFailedHandover(h *historyHost) {
	if !h.isDraining || (h.process.shutdownComplete && !hs.hadFault(h.drainBeganAt)) {
		return
	}

	h.handover = failedHandover{mayHaveFailed: true, mayBeAwaited: true}
	hs.lastNoticeCauseAt = hs.world.now
	if !h.process.shutdownComplete || hs.isDurable {
		return
	}

	for _, peer := range hs.hosts {
		if h.witnesses&peer.asSet() != 0 && peer.acceptsClients() && peer.process.startedAt < h.drainBeganAt {
			h.handover.peers = append(h.handover.peers, peer.process)
		}
	}

	for _, held := range h.historyCopies {
		for _, e := range held.events {
			wasOnlyHolder := e.holders == h.asSet() && slices.Max(e.droppedAt[:]) < h.drainBeganAt
			if e.ackedAt != 0 && wasOnlyHolder && !hs.mayBeRemoved(e) {
				h.handover.strandedEvents = append(h.handover.strandedEvents, e)
			}
		}
	}
}

// isKnownAsStranded reports whether the node on reader has to know that the only copy of e has
// ended in a failed handover.
func (hs *historyScenario) isKnownAsStranded(e *historyEvent, reader *historyHost) bool {
	return slices.ContainsFunc(hs.hosts, func(h *historyHost) bool {
		return slices.Contains(h.handover.strandedEvents, e) && slices.Contains(h.handover.peers, reader.process)
	})
}

// forgetFailedHandovers gives up the events of the failed handovers. The call fails for a running
// node that has none.
func (hs *historyScenario) forgetFailedHandovers() {
	for _, h := range hs.shuffledHostsWhere(func(h *historyHost) bool { return h.handover.mayBeAwaited }) {
		via := hs.randomHostWhere((*historyHost).acceptsClients)
		if via == nil {
			return
		}

		h.handover = failedHandover{mayHaveFailed: true}
		if h.isRunning() {
			hs.callInNewSession(via.site, wamp.ProcedureForget, h.name)
		} else {
			hs.declareNodeLost(h, via)
		}
	}
}
