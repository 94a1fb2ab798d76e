package gossip

import "kleeblatt/crdt"

// This file contains the accessors that tests use to check a whole cluster.

// EachNode calls f, in name order, for each peer with a known incarnation. Version and Entries are
// 0 if the peer's set has been dropped or was never received.
func (m *Machine) EachNode(f func(PartStatus)) {
	for _, n := range m.sortedNodes {
		switch {
		case n.set != nil:
			f(PartStatus{n.name, n.incarnation, n.set.Version(), n.set.Hash(), n.set.Len(), n.state})
		case !n.incarnation.IsZero():
			f(PartStatus{Owner: n.name, Incarnation: n.incarnation, State: n.state})
		}
	}
}

// OwnDelta returns the changes to the local set after version from. It returns false if the log
// does not reach back that far or there are no later changes.
func (m *Machine) OwnDelta(from uint64) (crdt.Delta, bool) {
	return m.localSet.Delta(from, crdt.LogBytesMax)
}

// Elements returns a copy of the entries of an owner's set, or nil if there is no replica of it.
// owner may be the local node.
func (m *Machine) Elements(owner string) []crdt.Entry {
	if owner == m.cfg.Name {
		return m.localSet.Entries()
	}
	if n := m.nodes[owner]; n != nil && n.set != nil {
		return n.set.Entries()
	}
	return nil
}

// Backlog measures outstanding work and buffered state. Fetches is the number of requests in
// flight, Tellings the number of queued routing updates, HeldBytes the size of buffered
// out-of-order deltas, and RetainedBytes the size of the sets of gone peers. SnapshotBytes is the
// estimated size of the snapshots that deltas are buffered for.
type Backlog struct{ Fetches, Tellings, HeldBytes, RetainedBytes, SnapshotBytes int }

// Backlog returns the current backlog, summed over all peers.
func (m *Machine) Backlog() (b Backlog) {
	for _, n := range m.sortedNodes {
		if n.fetch.isActive() {
			b.Fetches++
		}
		b.Tellings += n.queuedEffectCount()
		b.HeldBytes += n.bufferedDeltaBytes
		b.SnapshotBytes += n.estimatedSnapshotBytes
		if n.set != nil && n.isAbsent() && m.now >= n.routingStoppedAt+int64(m.cfg.LeaveGrace) {
			b.RetainedBytes += n.set.Bytes()
		}
	}
	return b
}
