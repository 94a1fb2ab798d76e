package sim

// This file decides for which stopped nodes a history read may wait, and so report the notice unreachable without a fault.

// markStoppedNodesAwaitedByReads records that history reads may wait for any stopped node. The other nodes may no longer know
// that a stopped node was removed from the roll.
func (r *historyScenario) markStoppedNodesAwaitedByReads() {
	for _, h := range r.hosts {
		h.awaitedByReads = h.awaitedByReads || h.isDown() && h.startCount > 0
	}
	r.lastNodeAbsentAt = r.world.now
}

// addWitnessesFrom records that the peers of h learn what h knows about the stopped nodes.
func (r *historyScenario) addWitnessesFrom(h *historyHost) {
	peers := r.hostsWhere(func(peer *historyHost) bool { return h.peerLinkedSince[peer.index] != 0 })
	for _, stopped := range r.hosts {
		if stopped.witnesses&h.asSet() != 0 {
			stopped.witnesses |= peers
		}
	}
}

// removeWitness records that h may have lost what it knew about the stopped nodes.
func (r *historyScenario) removeWitness(h *historyHost) {
	for _, stopped := range r.hosts {
		stopped.witnesses &^= h.asSet()
	}
}

// hasFastClock reports whether the clock of h has been ahead. The roll on some disk may then have an entry of h that looks newer
// than a forget, so the operator may have to repeat that command after the disk was loaded.
func (r *historyScenario) hasFastClock(h *historyHost) bool {
	return r.clockWasSkewed && r.clockSkew > 0 && h == r.skewedHost
}
