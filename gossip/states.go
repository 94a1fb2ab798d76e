package gossip

// This file manages the states of a peer to which this node does not route messages: Hidden, Gone,
// Purged and Tombstoned. The timers that advance these states run only while the peer
// has no working link. A peer that has reconnected therefore does not expire while its set is being
// fetched.

// isAbsent reports whether this node neither routes messages to n nor has a working link to it.
func (n *node) isAbsent() bool { return !n.isRoutedTo() && !n.hasWorkingLink() }

// stopRouting stops routing to n, but does not drop its set.
func (m *Machine) stopRouting(n *node) {
	if !n.isRoutedTo() {
		return
	}

	m.removeRoutes(n)
	n.acks.appliedPeerVersion = 0 // this node acknowledges no version of n's set until routing to n resumes
	n.routingStoppedAt = m.now
	m.setPeerState(n, Hidden)
	m.digestRootValid = false
}

// maybeExpireAbsentPeer ends the sessions of the peer n once it has been absent for
// Config.LeaveGrace. After Config.Retain, it also drops the replica of n's set.
func (m *Machine) maybeExpireAbsentPeer(n *node) {
	if !n.isAbsent() || m.now < n.routingStoppedAt+int64(m.cfg.LeaveGrace) {
		return
	}

	if n.sessionsAnnounced {
		m.endSessions(n)
		m.setPeerState(n, Gone)
	}
	if n.set != nil && m.now >= m.replicaExpiryTime(n) {
		m.forgetReplica(n)
	}
}

// replicaExpiryTime returns the time at which the replica of an absent peer's set is dropped. That
// is never before the peer's sessions end.
func (m *Machine) replicaExpiryTime(n *node) int64 {
	return n.routingStoppedAt + int64(max(m.cfg.Retain, m.cfg.LeaveGrace))
}

// endSessions emits FxGone for the current incarnation of n, if FxShow has been emitted since the
// previous FxGone.
func (m *Machine) endSessions(n *node) {
	if n.sessionsAnnounced {
		n.sessionsAnnounced = false
		m.emitEffect(Effect{Kind: FxGone, Name: n.name, Incarnation: n.incarnation})
	}
}

// forgetReplica drops the replica of an absent peer's set. It records the replica's version, so
// that this node never routes by an older version of the same set.
func (m *Machine) forgetReplica(n *node) {
	n.minRoutableVersion = max(n.minRoutableVersion, n.set.Version())
	n.acks.refusedElements = nil // if the peer returns, its elements are fetched and checked again
	m.dropSet(n)
	m.setPeerState(n, Purged)
}

// dropSet frees the replica of n's set, along with the pending request, buffered deltas and served
// snapshots for that set.
func (m *Machine) dropSet(n *node) {
	n.set = nil
	n.hashMismatch = false
	n.ownerSnapshotVersion = 0
	n.wantedVersion = 0
	n.wantedVersionReporter = ""
	n.nextRequestAt = 0
	n.lastFailedFetchPeer = ""

	n.dropFetch()
	m.dropBufferedDeltas(n)
	m.dropServedSnapshots(n.name)
}

// recreateSet creates an empty replica for a peer whose replica was dropped, after a handshake has
// shown that the same incarnation is still alive.
func (m *Machine) recreateSet(n *node) {
	if n.set != nil || n.shutdownAnnounced {
		return
	}

	m.stats.Recalls++
	n.set = m.cfg.newSet(n.incarnation)
	n.routingStoppedAt = m.now
	m.setPeerState(n, Hidden)
}

// evictSetsOverLimit drops the replicas of peers in the state Gone, longest absent first, until the
// remaining ones fit in Config.RetainBytes. It does not count peers in the state Hidden, which
// became unreachable only recently, because a short outage should not cause a full transfer of
// their sets.
func (m *Machine) evictSetsOverLimit() {
	m.unroutedSetGrew = false
	for {
		var oldest *node
		total := 0
		for _, n := range m.sortedNodes {
			if n.set == nil || !n.isAbsent() || m.now < n.routingStoppedAt+int64(m.cfg.LeaveGrace) {
				continue
			}
			total += n.set.Bytes()
			if n.set.Version() > 0 && (oldest == nil || n.routingStoppedAt < oldest.routingStoppedAt) {
				oldest = n
			}
		}

		if total <= m.cfg.RetainBytes || oldest == nil {
			return
		}
		m.forgetReplica(oldest)
	}
}

// nextStateChangeTime returns the time of n's next timed state change, or 0 if there is none.
func (m *Machine) nextStateChangeTime(n *node) int64 {
	switch {
	case n.isRoutedTo() && !n.hasWorkingLink():
		return m.routingDeadline(n)
	case !n.isAbsent():
		return 0
	case n.sessionsAnnounced, n.set != nil && m.now < n.routingStoppedAt+int64(m.cfg.LeaveGrace):
		// After LeaveGrace, n's set counts toward RetainBytes.
		return n.routingStoppedAt + int64(m.cfg.LeaveGrace)
	case n.set != nil:
		return m.replicaExpiryTime(n)
	}
	return 0
}
