package gossip

import (
	"kleeblatt/crdt"
)

// This file implements anti-entropy. A node detects lost deltas by comparing digests with each
// linked peer and with each member that SWIM probes.

// maybeSendDigest sends the digest's root hash to all peers with a working link if a comparison is
// due. It does nothing if link heartbeats carry the digest.
func (m *Machine) maybeSendDigest() {
	if m.cfg.Told || m.now < m.nextDigestCompareAt {
		return
	}
	m.nextDigestCompareAt = m.nextDigestCompareTime()

	var b []byte
	for _, n := range m.sortedNodes {
		if !n.hasWorkingLink() {
			continue
		}
		if b == nil {
			b = appendDigest(nil, m.DigestRoot())
		}
		m.send(n, b)
	}
}

// nextDigestCompareTime returns the time of the next digest comparison. It adds jitter so that
// nodes that started together drift apart.
func (m *Machine) nextDigestCompareTime() int64 {
	interval := int64(m.cfg.CompareEvery)
	return m.now + interval - interval/8 + int64(m.cfg.Rand()%uint64(interval/4+1))
}

// onDigestRoot compares the root hash of a peer's digest with the local one. If they differ, it
// sends the peer the version and hash of every set, subject to a rate limit, so that the peer can
// find the changes that it lacks. The peer does the same in return.
func (m *Machine) onDigestRoot(n *node, root crdt.Hash) {
	if root == m.DigestRoot() {
		return
	}
	if m.now >= n.nextSummariesAt {
		m.sendAllSetSummaries(n)
	}
}

// maxSmallClusterPeers is the largest number of peers for which the node sends the versions and
// hashes of all sets at the full rate: up to twice per CompareEvery, to each peer whose digest
// differs. In a larger cluster, the node sends them less often.
const maxSmallClusterPeers = 8

// minSummarySendInterval returns the minimum time between two transmissions of all heads (the
// version and hash of each set) to one peer. The interval grows with the cluster, so that a link
// carries the same number of heads per second at any cluster size. The lower rate is safe, because
// a node can detect a missing change from the heads of any single peer.
func (m *Machine) minSummarySendInterval() int64 {
	return int64(m.cfg.CompareEvery) / 2 * int64(max(len(m.sortedNodes), maxSmallClusterPeers)) / maxSmallClusterPeers
}

// sendInitialSetSummaries sends n the heads (the version and hash of each set) when its link has
// just come up. In a large cluster, it sends only those of the local set, of n's set, and of the
// sets that are not part of the digest. The other heads follow at a random time if the digests
// still differ.
func (m *Machine) sendInitialSetSummaries(n *node) {
	if len(m.sortedNodes) <= maxSmallClusterPeers {
		m.sendAllSetSummaries(n)
		return
	}

	n.nextSummariesAt = m.now + int64(m.cfg.Rand()%uint64(m.minSummarySendInterval()+1))
	m.sendSetSummaries(n, func(o *node) bool {
		return o == n || (!o.isFullyRouted() && (o.shutdownAnnounced || o.advertisedSummary().Version > 0))
	})
}

func (m *Machine) sendAllSetSummaries(n *node) {
	n.nextSummariesAt = m.now + m.minSummarySendInterval()
	m.sendSetSummaries(n, func(*node) bool { return true })
}

// onProbeDigest handles a digest that arrived in a SWIM probe response or a link heartbeat. Probe
// responses are UDP datagrams that may arrive late, so an unreadable digest or an outdated version
// is not an error and is ignored.
func (m *Machine) onProbeDigest(name string, b []byte) {
	root, heads, err := parseProbeDigest(b)
	if err != nil || name == m.cfg.Name {
		return
	}

	for i := range heads {
		m.onSetSummary(name, &heads[i], false)
	}
	if n := m.nodes[name]; n != nil && n.hasWorkingLink() {
		m.onDigestRoot(n, root)
	}
}

// sendSetSummaries sends n the incarnation, version and hash of the local set and of each selected
// replica.
func (m *Machine) sendSetSummaries(n *node, selected func(*node) bool) {
	heads := []setSummary{m.localSetSummary()}
	size := 0
	for _, o := range m.sortedNodes {
		if o.incarnation.IsZero() || !selected(o) {
			continue
		}

		size += len(o.name) + maxFrameHeaderBytes - NameBytesMax
		if size > m.maxFramePayloadBytes() {
			m.send(n, appendSummariesFrame(nil, heads))
			heads = heads[:0]
			size = 0
		}

		h := o.advertisedSummary()
		if o == n {
			// Report the highest version that is known for peer n's own set. If n's version is
			// lower, n has lost data and starts a new incarnation.
			h.Version = max(h.Version, o.minRoutableVersion)
		}
		heads = append(heads, h)
	}

	m.send(n, appendSummariesFrame(nil, heads))
}

// onAnnouncedVersion handles a report, from any source, that the set of the node named owner has
// reached the given version.
func (m *Machine) onAnnouncedVersion(owner string, incarnation Incarnation, version uint64) {
	if owner == m.cfg.Name {
		m.onOwnNameReport(incarnation, false, version)
		return
	}
	if o := m.nodes[owner]; o != nil && incarnation == o.incarnation && o.isMember() {
		m.recordWantedVersion(o, version, "")
	}
}

// onSetSummary compares the local replica of a set with the version and hash that a peer reports
// for that set. The from argument is the peer's name. isResponse is true if the report may be the
// peer's response to a request for missing changes. A response without a higher version means that
// the peer cannot supply the changes.
func (m *Machine) onSetSummary(from string, h *setSummary, isResponse bool) {
	if h.Owner == m.cfg.Name {
		m.onOwnNameReport(h.Incarnation, h.isTombstoned, h.Version)
		return
	}
	if h.isTombstoned {
		m.onShutdownNotice(from, h.Owner, h.Incarnation, h.Version)
		return
	}

	o := m.nodes[h.Owner]
	if o == nil || h.Incarnation != o.incarnation || !o.isMember() {
		return
	}

	switch v := o.set.Version(); {
	case h.Version > v:
		m.recordWantedVersion(o, h.Version, from)
	case h.Version == v && h.Hash != o.set.Hash():
		m.onHashMismatch(o)
	case isResponse:
		m.onNoNewerChanges(o, from)
	}
}
