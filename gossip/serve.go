package gossip

import (
	"slices"

	"kleeblatt/crdt"
)

// This file serves the local set and the replicas to peers that request them.

// servedSnapshot is a snapshot of a set that peers are fetching.
type servedSnapshot struct {
	setOwner   string
	snapshot   *crdt.Snapshot
	lastUsedAt int64
}

// maxFrameHeaderBytes is an upper bound on the size of a frame without its elements: the owner's
// name, incarnation, versions and hash.
const maxFrameHeaderBytes = NameBytesMax + 96

func (m *Machine) maxFramePayloadBytes() int { return max(m.cfg.FrameBytes-maxFrameHeaderBytes, 1) }

func (m *Machine) onFetchRequest(from *node, f *frame) {
	p := m.servableSet(f.setOwner, f.incarnation)
	if p == m.localSet && f.requesterSetVersion > p.Version() {
		m.onOwnNameReport(f.incarnation, false, f.requesterSetVersion)
		return
	}

	switch {
	case p == nil:
		m.sendSetSummary(from, m.setSummaryOf(f.setOwner, f.incarnation))
	case f.setVersion != 0:
		m.continueSnapshot(from, p, f)
	case !f.forceSnapshot && p.Version() <= f.requesterSetVersion:
		m.sendSetSummary(from, m.setSummaryOf(f.setOwner, f.incarnation))
	case !f.forceSnapshot && p.Covers(f.requesterSetVersion):
		frames, _ := m.deltaFrames(f.setOwner, p, f.requesterSetVersion)
		for _, b := range frames {
			m.send(from, b)
		}
		m.stats.DeltasOut += uint64(len(frames))
	default:
		m.sendChunks(from, m.snapshotToServe(f.setOwner, p, f.requesterSetVersion), 0)
	}
}

// servableSet returns the local copy of an incarnation's set, or nil if there is none or it has had
// a hash mismatch.
func (m *Machine) servableSet(owner string, incarnation Incarnation) *crdt.Part {
	if owner == m.cfg.Name {
		if incarnation == m.localSet.Incarnation() {
			return m.localSet
		}
		return nil
	}
	if o := m.nodes[owner]; o != nil && o.incarnation == incarnation && !o.hashMismatch {
		return o.set
	}
	return nil
}

// setSummaryOf returns the summary of an incarnation's set that is sent to peers. Its version is 0
// if the set is unknown.
func (m *Machine) setSummaryOf(owner string, incarnation Incarnation) setSummary {
	if owner == m.cfg.Name && incarnation == m.localSet.Incarnation() {
		return m.localSetSummary()
	}

	o := m.nodes[owner]
	if o == nil || o.incarnation != incarnation {
		return setSummary{Head: crdt.Head{Owner: owner, Incarnation: incarnation}}
	}
	return o.advertisedSummary()
}

func (m *Machine) sendSetSummary(to *node, h setSummary) {
	m.send(to, appendSummariesFrame(nil, []setSummary{h}))
}

// deltaFrames encodes the changes to the set p after version from. The last frame carries the set's
// hash. ok is false if p's change log does not reach back that far.
func (m *Machine) deltaFrames(owner string, p *crdt.Part, from uint64) (frames [][]byte, ok bool) {
	for from != p.Version() {
		d, ok := p.Delta(from, m.maxFramePayloadBytes())
		if !ok {
			return nil, false
		}
		from = d.To()

		size := maxFrameHeaderBytes
		for _, op := range d.Ops {
			size += len(op.Element) + 5 // the longest MessagePack string header
		}
		frames = append(frames, appendDelta(make([]byte, 0, size), owner, &d, p.Hash(), from == p.Version()))
	}
	return frames, true
}

// snapshotToServe returns a snapshot of p that is newer than the requester's version of the set. It
// reuses a snapshot that is already being served if p's log still holds all changes made since that
// snapshot. Otherwise it takes a new snapshot, and evicts the least recently used one if necessary.
func (m *Machine) snapshotToServe(owner string, p *crdt.Part, requesterVersion uint64) *servedSnapshot {
	for _, s := range m.servedSnapshots {
		isSameSet := s.setOwner == owner && s.snapshot.Incarnation() == p.Incarnation()
		if isSameSet && s.snapshot.Version() > requesterVersion && p.Covers(s.snapshot.Version()) {
			return s
		}
	}

	s := &servedSnapshot{setOwner: owner, snapshot: p.Snapshot()}
	if len(m.servedSnapshots) >= maxServedSnapshots {
		leastRecentIndex := 0
		for i, o := range m.servedSnapshots {
			if o.lastUsedAt < m.servedSnapshots[leastRecentIndex].lastUsedAt {
				leastRecentIndex = i
			}
		}
		m.servedSnapshots = slices.Delete(m.servedSnapshots, leastRecentIndex, leastRecentIndex+1)
	}
	m.servedSnapshots = append(m.servedSnapshots, s)
	return s
}

// continueSnapshot sends the next chunks of the snapshot that the peer is fetching. If that
// snapshot has been dropped, the transfer restarts with another snapshot.
func (m *Machine) continueSnapshot(to *node, p *crdt.Part, f *frame) {
	for _, s := range m.servedSnapshots {
		isSameSet := s.setOwner == f.setOwner && s.snapshot.Incarnation() == f.incarnation
		if isSameSet && s.snapshot.Version() == f.setVersion && f.firstEntryIndex <= uint64(s.snapshot.Len()) {
			m.sendChunks(to, s, int(f.firstEntryIndex))
			return
		}
	}

	m.sendChunks(to, m.snapshotToServe(f.setOwner, p, f.requesterSetVersion), 0)
}

// sendChunks sends up to snapshotChunksPerRequest chunks of a snapshot, starting at entry offset.
// An empty snapshot is sent as one chunk.
func (m *Machine) sendChunks(to *node, s *servedSnapshot, offset int) {
	s.lastUsedAt = m.now
	for range snapshotChunksPerRequest {
		entries := s.snapshot.Chunk(offset, m.maxFramePayloadBytes())
		m.send(to, appendSnapshotChunk(nil, s.setOwner, s.snapshot, offset, entries))
		offset += len(entries)
		if offset >= s.snapshot.Len() {
			m.stats.SnapshotsOut++
			return
		}
	}
}

func (m *Machine) expireServedSnapshots() {
	m.servedSnapshots = slices.DeleteFunc(m.servedSnapshots, func(s *servedSnapshot) bool {
		return m.now-s.lastUsedAt >= servedSnapshotTTL
	})
}

func (m *Machine) dropServedSnapshots(owner string) {
	m.servedSnapshots = slices.DeleteFunc(m.servedSnapshots, func(s *servedSnapshot) bool {
		return s.setOwner == owner
	})
}
