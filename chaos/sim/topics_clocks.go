package sim

import (
	"slices"
	"time"
)

// This file decides which operations of a run with --histories the wrong clock may affect.

// compareClocks makes the nodes read their peers' clocks again, as telemetry.Monitor does in a real
// node.
func (hs *historyScenario) compareClocks() {
	if !hs.clockWasSkewed || hs.world.now-hs.clocksComparedAt < int64(10*time.Second) {
		return
	}

	hs.clocksComparedAt = hs.world.now
	for _, h := range hs.hosts {
		if h.isRunning() {
			n := h.process.simNode
			n.Later(0, func() { n.Cluster().CompareSettings(false) })
		}
	}
}

// recordClockReadings updates h.clockKnownSince. A node keeps the clock of an unreachable peer for
// as long as it lists that peer.
func (hs *historyScenario) recordClockReadings(h *historyHost) {
	now := hs.world.now
	for _, peer := range hs.hosts {
		if _, isListed := h.process.simNode.PeerView(peer.name); !isListed {
			h.clockKnownSince[peer.index] = 0
		} else if h.clockKnownSince[peer.index] == 0 && hs.hasReadClock(h, peer, now) {
			h.clockKnownSince[peer.index] = now
		}
	}
}

// hasReadClock reports whether the current link of h to a peer must have carried the peer's clock
// by the given time.
func (hs *historyScenario) hasReadClock(h, peer *historyHost, at int64) bool {
	return hs.linkedSince(h, peer, at-int64(time.Second)) && hs.lastSlowLinkAt <= at-int64(replicaRepairTime)
}

// clockErrorOf returns the error of skewedHost's deliberately wrong clock if the node on host h may
// have trusted that clock at or after the given time, and otherwise 0. A node uses the median of
// the clocks that it knows, or the earlier one if it knows only two. It therefore ignores the wrong
// clock once it knows two correct ones.
func (hs *historyScenario) clockErrorOf(h *historyHost, since int64) time.Duration {
	if !hs.clockWasSkewed || (hs.clockSkew > 0 && h != hs.skewedHost) {
		return 0
	}

	correctClockCount := hs.countHosts(func(peer *historyHost) bool {
		return peer != hs.skewedHost && (peer == h || hs.hasReadClock(h, peer, since))
	})
	if correctClockCount < 2 {
		return hs.clockSkew
	}
	return 0
}

// mayStampByLaterClock reports whether h may lack the two correct clocks that outvote a fast one.
// It does not know the clock of a running node until it has reached that node.
func (hs *historyScenario) mayStampByLaterClock(h *historyHost, at int64) bool {
	voters := hs.hostsWhere(func(peer *historyHost) bool {
		return peer != h && peer != hs.skewedHost && peer.startCount > 0
	})
	known := hs.hostsWhere(func(peer *historyHost) bool {
		since := h.clockKnownSince[peer.index]
		return since != 0 && since <= at
	})
	return hs.clockSkew > 0 && voters&known == 0
}

// recordClockFaults logs whether the wrong clock may affect an attempt.
func (hs *historyScenario) recordClockFaults(a *historyAttempt) {
	if !hs.clockWasSkewed {
		return
	}

	h := hs.hostAt(a.site)
	if h.isRunning() {
		hs.recordClockReadings(h)
	}

	clockError := hs.clockErrorOf(h, a.sentAt)
	if hs.mayStampByLaterClock(h, a.sentAt) {
		clockError = hs.clockSkew
	}
	if clockError != 0 {
		a.event.clockError = clockError
	} else if !hs.readMayBeIncomplete(a.sentAt) {
		return
	}

	for _, e := range append(slices.Clip(a.predecessors), a.event) {
		e.hasUncertainOrder = true
		e.orderedAfter = min(e.orderedAfter, a.receipt.orderedAfter)
	}
}
