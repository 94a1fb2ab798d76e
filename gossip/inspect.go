package gossip

import "kleeblatt/crdt"

// Functions with which tests check a whole cluster.

// EachNode calls f, in name order, for each peer with a known incarnation. Version and Entries are
// 0 if the peer's part has been dropped or was never received.
func (m *Machine) EachNode(f func(PartStatus)) {
	for _, n := range m.order {
		switch {
		case n.part != nil:
			f(PartStatus{n.name, n.life, n.part.Version(), n.part.Hash(), n.part.Len(), n.state})
		case !n.life.IsZero():
			f(PartStatus{Owner: n.name, Life: n.life, State: n.state})
		}
	}
}

// OwnDelta returns the changes to the local part after version from. It returns false if the log
// does not reach back that far or there are no later changes.
func (m *Machine) OwnDelta(from uint64) (crdt.Delta, bool) {
	return m.own.Delta(from, crdt.LogBytesMax)
}

// Elements returns a copy of the entries of an owner's part, or nil if there is no replica of it.
// owner may be the local node.
func (m *Machine) Elements(owner string) []crdt.Entry {
	if owner == m.cfg.Name {
		return m.own.Entries()
	}
	if n := m.nodes[owner]; n != nil && n.part != nil {
		return n.part.Entries()
	}
	return nil
}

// Backlog measures outstanding work and buffered state. Fetches is the number of requests in
// flight, Tellings the number of queued routing updates, HeldBytes the size of buffered
// out-of-order deltas, and RetainedBytes the size of the parts of gone peers. SnapshotBytes is the
// estimated size of the snapshots that deltas are buffered for.
type Backlog struct{ Fetches, Tellings, HeldBytes, RetainedBytes, SnapshotBytes int }

// Backlog returns the current backlog, summed over all peers.
func (m *Machine) Backlog() (b Backlog) {
	for _, n := range m.order {
		if n.fetch.active() {
			b.Fetches++
		}
		b.Tellings += n.untold()
		b.HeldBytes += n.heldBytes
		b.SnapshotBytes += n.snapshotBytes
		if n.part != nil && n.away() && m.now >= n.hiddenAt+int64(m.cfg.LeaveGrace) {
			b.RetainedBytes += n.part.Bytes()
		}
	}
	return b
}
