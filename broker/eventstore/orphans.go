package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// A publisher sequence is orphaned while its latest publication is from a node that has since been
// lost. That node may not have recorded the sequence's last publications in their histories, but
// their retries count as repeats.

// LossSerial numbers the losses of other nodes, from 1.
type LossSerial uint32

// orphanSequencesOf records that a node is no longer reachable.
func (s *Store) orphanSequencesOf(o *sourceNode) {
	if !slices.ContainsFunc(o.feedsByWorker, func(f *sourceFeed) bool { return !f.sourceHasShutDown }) {
		return
	}

	t := &s.recentSequences
	t.latestLoss++
	for _, generation := range []map[uint64]recentSequence{t.currentGeneration, t.previousGeneration} {
		for id, x := range generation {
			if x.nodeSlot == o.Slot && x.orphanedBy == 0 {
				x.orphanedBy = t.latestLoss
				t.hasHadOrphans = true
				generation[id] = x
			}
		}
	}
}

// LatestLoss returns the serial of the latest loss, and whether any loss has orphaned a sequence.
func (s *Store) LatestLoss() (loss LossSerial, hasHadOrphans bool) {
	return s.recentSequences.latestLoss, s.recentSequences.hasHadOrphans
}

// IsOrphanedSince reports whether a sequence has been orphaned ever since the given loss.
func (s *Store) IsOrphanedSince(sequence uint64, loss LossSerial) bool {
	x := s.recentSequences.get(sequence)
	return x.orphanedBy != 0 && x.orphanedBy <= loss
}

// knowsOfLoss includes the nodes that were lost before this one started.
func (s *Store) knowsOfLoss() bool {
	return s.recentSequences.latestLoss > 0 || slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool {
		return !o.Up && !o.Left
	})
}

// ReportOrphanedRetries makes the reader send a subscription a gap notice when it discards a retry
// of a sequence that may be orphaned now, also after a resume. covered returns the publication of
// each sequence up to which the subscription needs no notice.
func (r *SessionReader) ReportOrphanedRetries(now int64, subscription uint64, covered func() []wire.PublicationKey) {
	s := r.store
	if !s.knowsOfLoss() {
		return
	}

	s.now = now
	// The ids of the seen events do not name their sequences, so any of those may be orphaned.
	r.exposeAllSubscriptions()
	r.reportUnrecordedInheritance(subscription, covered)

	sequences := &r.onceSequences
	if !slices.ContainsFunc(sequences.handles, s.mayBeOrphaned) {
		return
	}

	var coveredUpTo [maxSequenceListLength]uint64
	for _, k := range covered() {
		search := s.newSequenceSearch(k.Sequence)
		if i := sequences.indexOf(&search, &s.sequenceStates); i >= 0 {
			coveredUpTo[i] = k.N
		}
	}

	for i, h := range sequences.handles {
		n := coveredUpTo[i]
		if !s.mayBeOrphaned(h) || n >= s.sequenceStates.get(h).highestDeliveredSeq {
			continue
		}

		x := s.sequenceStates.edit(h)
		if r.recordSkipped(x, skippedRange{subscription, n, x.highestDeliveredSeq}) {
			r.requirePositionBeforeResult()
		}
		sequences.commit(i, x, s)
	}
}

func (s *Store) mayBeOrphaned(h stateHandle) bool {
	if h == noState {
		return false
	}

	// The worker does not know the node of a publication that came from a replay or an earlier
	// session.
	x := s.sequenceStates.get(h)
	seen := s.recentSequences.get(x.id)
	return seen.orphanedBy != 0 || seen.highestSeq < x.highestDeliveredSeq
}
