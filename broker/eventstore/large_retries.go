package eventstore

import "kleeblatt/internal/route/wire"

// After a crash, the replicas can have only the placeholder of a large event, followed by later
// events of the same publisher. A session's acknowledgements keep their order, so the publisher
// retries all of them. A reader must not advance the sequence past the placeholder, because it
// would then drop the retry as a duplicate. So it leaves the later events to their retries too.

// awaitedRetries records which publisher sequences a cursor skips.
type awaitedRetries struct {
	sequences map[uint64]bool
	// notified has the subscriptions that have had a gap notice for a skipped event. The notice is
	// needed because the publisher may be gone too.
	notified map[uint64]bool
}

// leaveToRetry reports whether the reader skips a replayed event without counting it as delivered,
// because its source is lost and its publisher may publish it again.
func (r *SessionReader) leaveToRetry(c *sourceCursor, f *wire.Frame, id uint64) bool {
	s := r.store
	if f.Flags&wire.FlagOnceSequence == 0 || !s.IsLost(c.Source) || s.HasPassed(r, f.Key()) ||
		r.AlreadyReceived(id, f.ID) {
		return false
	}

	isPlaceholder := f.Flags&wire.FlagTombstone != 0
	if isPlaceholder && s.isUnacknowledged(c.sourceFeed, s.currentDelivery.publicationNumber) {
		if c.retries == nil {
			c.retries = &awaitedRetries{sequences: map[uint64]bool{}, notified: map[uint64]bool{}}
		}
		c.retries.sequences[f.Once.Sequence] = true
	}

	switch {
	case c.retries != nil && c.retries.sequences[f.Once.Sequence]:
		if !c.retries.notified[id] {
			c.retries.notified[id] = true
			r.reportPlaceholder(id)
		}
		return true
	case isPlaceholder:
		r.reportPlaceholder(id)
		return true
	}
	return false
}

// isUnacknowledged reports whether a crashed source cannot have acknowledged the large event with
// this number, because none of its replicas has the whole frame.
func (s *Store) isUnacknowledged(f *sourceFeed, number uint64) bool {
	q := f.lastQuery
	if q == nil || !q.isComplete(f.node) {
		return false
	}

	// A node whose budget is smaller than the event confirms a placeholder.
	confirmsOnlyWholeFrames := s.budget.hasCapacityFor(maxFrameBytes)
	return confirmsOnlyWholeFrames && number > max(q.latestLargeNumber, f.node.Debt)
}
