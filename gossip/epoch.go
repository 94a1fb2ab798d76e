package gossip

// onOwnNameReport handles a peer's report about an incarnation that has the local node's name. That
// incarnation is either another process, or this node as the peer sees it. If the report shows that
// peers would reject this node's incarnation, this node starts a new one with a higher epoch.
func (m *Machine) onOwnNameReport(incarnation Incarnation, tombstoned bool, version uint64) {
	if m.shutdownAnnounced || incarnation.Epoch > maxEpoch {
		return
	}

	switch own := m.localSet.Incarnation(); {
	case incarnation != own && incarnation.Epoch < own.Epoch:
		return // an earlier incarnation of this node
	case incarnation == own && !tombstoned && version <= m.localSet.Version():
		return
	case incarnation == own && version > m.localSet.Version():
		text := "peers have table changes that this node never made: " +
			"check whether another process uses the same name and data directory"
		m.emitEffect(Effect{Kind: FxAlarm, Text: text})
	}

	m.epochToExceed = max(m.epochToExceed, incarnation.Epoch)
	m.maybeRaiseEpoch()
}

// maybeRaiseEpoch starts a new local incarnation with an epoch above epochToExceed, at most once
// per RebirthEvery.
func (m *Machine) maybeRaiseEpoch() {
	if m.epochRaisedAt != 0 && m.now-m.epochRaisedAt < int64(m.cfg.RebirthEvery) {
		return
	}

	incarnation := Incarnation{Epoch: max(m.localSet.Incarnation().Epoch, m.epochToExceed) + 1, Nonce: m.cfg.Rand()}
	m.epochToExceed = 0
	m.epochRaisedAt = max(m.now, 1)
	m.copySetToIncarnation(incarnation)

	for _, n := range m.sortedNodes {
		// The links were opened by the old incarnation, so they count as down until the new
		// incarnation completes a handshake.
		m.markLinkSuspect(n)
		n.hasLink = false
		n.linkSuspect = false
		n.dropFetch()
	}

	m.dropServedSnapshots(m.cfg.Name)
	m.emitEffect(Effect{Kind: FxNewIncarnation, Incarnation: incarnation})
}

// copySetToIncarnation copies the local elements into the set of a new incarnation.
func (m *Machine) copySetToIncarnation(incarnation Incarnation) {
	old := m.localSet
	m.localSet = m.cfg.newSet(incarnation)
	for _, e := range old.Entries() {
		_, _ = m.localSet.Add(e.Element) // cannot fail, because the old set held the same elements
	}

	m.flushedVersion = m.localSet.Version()
	m.digestRootValid = false
	m.resetAcks()
}
