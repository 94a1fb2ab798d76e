package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// An x_once stream is orphaned while its latest publication is from a node that has since been
// lost. That node may not have recorded the stream's last publications in their histories, but
// their retries count as repeats.

// LossSerial numbers the losses of other nodes, from 1.
type LossSerial uint32

// orphanStreamsOf records that a node is no longer reachable.
func (s *Store) orphanStreamsOf(o *sourceNode) {
	if !slices.ContainsFunc(o.feedsByWorker, func(f *sourceFeed) bool { return !f.sourceHasShutDown }) {
		return
	}

	t := &s.recentStreams
	t.latestLoss++
	for _, generation := range []map[uint64]recentStream{t.currentGeneration, t.previousGeneration} {
		for id, x := range generation {
			if x.nodeSlot == o.Slot && x.orphanedBy == 0 {
				x.orphanedBy = t.latestLoss
				t.hasHadOrphans = true
				generation[id] = x
			}
		}
	}
}

// LatestLoss returns the serial of the latest loss, and whether any loss has orphaned a stream.
func (s *Store) LatestLoss() (loss LossSerial, hasHadOrphans bool) {
	return s.recentStreams.latestLoss, s.recentStreams.hasHadOrphans
}

// IsOrphanedSince reports whether a stream has been orphaned ever since the given loss.
func (s *Store) IsOrphanedSince(stream uint64, loss LossSerial) bool {
	x := s.recentStreams.get(stream)
	return x.orphanedBy != 0 && x.orphanedBy <= loss
}

// knowsOfLoss includes the nodes that were lost before this one started.
func (s *Store) knowsOfLoss() bool {
	return s.recentStreams.latestLoss > 0 || slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool {
		return !o.Up && !o.Left
	})
}

// ReportOrphanedRetries makes the reader send a subscription a gap notice when it discards a retry
// of a stream that may be orphaned now, also after a resume. covered returns the publication of
// each stream up to which the subscription needs no notice.
func (r *SessionReader) ReportOrphanedRetries(now int64, subscription uint64, covered func() []wire.PublicationKey) {
	s := r.store
	if !s.knowsOfLoss() {
		return
	}

	s.now = now
	// The ids of the seen events do not name their streams, so any of those may be orphaned.
	r.exposeAllSubscriptions()
	r.reportUnrecordedInheritance(subscription, covered)

	streams := &r.onceStreams
	if !slices.ContainsFunc(streams.handles, s.mayBeOrphaned) {
		return
	}

	var coveredUpTo [maxStreamListLength]uint64
	for _, k := range covered() {
		search := s.newStreamSearch(k.Stream)
		if i := streams.indexOf(&search, &s.streamStates); i >= 0 {
			coveredUpTo[i] = k.N
		}
	}

	for i, h := range streams.handles {
		n := coveredUpTo[i]
		if !s.mayBeOrphaned(h) || n >= s.streamStates.get(h).highestDeliveredSeq {
			continue
		}

		x := s.streamStates.edit(h)
		if r.recordSkipped(x, skippedRange{subscription, n, x.highestDeliveredSeq}) {
			r.requirePositionBeforeResult()
		}
		streams.commit(i, x, s)
	}
}

func (s *Store) mayBeOrphaned(h stateHandle) bool {
	if h == noState {
		return false
	}

	// The worker does not know the node of a publication that came from a replay or an earlier
	// session.
	x := s.streamStates.get(h)
	seen := s.recentStreams.get(x.id)
	return seen.orphanedBy != 0 || seen.highestSeq < x.highestDeliveredSeq
}
