package eventstore

// When a source starts, ends or loses frames, every reader needs a new cursor or a gap notice. A
// worker can have too many readers to update them all in one loop iteration. So the change is
// queued, and a reader applies the queued changes before its cursors are used. Idle readers are
// updated in batches.

// defaultReaderUpdatesPerTick is how many queued changes one tick applies at most, summed over all
// readers.
const defaultReaderUpdatesPerTick = 4096

// pendingReaderUpdate is an entry in the queue of updates that every reader has to apply. The
// queue's last entry is always empty, and is filled by the next update.
type pendingReaderUpdate struct {
	apply func(*SessionReader)
	next  *pendingReaderUpdate
}

// readerUpdateQueue is the linked list of changes that readers have yet to apply. It points only to
// the last entry, so earlier entries are freed once no reader refers to them.
type readerUpdateQueue struct {
	tail               *pendingReaderUpdate
	laggingReaderCount int // the number of readers that have changes left to apply
	nextReaderIndex    int // the index in readerSet.all at which the next batch starts
}

// queueUpdateForAllReaders calls the function apply for each current reader, either now or before
// the reader's next use. Because the call may be delayed, the function must not depend on how far a
// feed has advanced at the time of the call.
func (s *Store) queueUpdateForAllReaders(apply func(*SessionReader)) {
	q := &s.sessionReaders.pendingUpdates
	if len(s.sessionReaders.all) == 0 {
		return
	}

	q.tail.apply = apply
	q.tail.next = new(pendingReaderUpdate)
	q.tail = q.tail.next
	q.laggingReaderCount = len(s.sessionReaders.all)

	if q.laggingReaderCount > s.config.ReadersPerBatch {
		s.requestTickAt(s.now)
		return
	}

	for _, r := range s.sessionReaders.all {
		r.applyPendingUpdates()
	}
}

// queueUpdateForFeedCursors is like queueUpdateForAllReaders, but calls apply for each reader's
// cursor in the source of f, if the reader has one.
func (s *Store) queueUpdateForFeedCursors(f *sourceFeed, apply func(*sourceCursor)) {
	s.queueUpdateForAllReaders(func(r *SessionReader) {
		if c := r.cursors[f.Source]; c != nil {
			apply(c)
		}
	})
}

// hasPendingUpdates reports whether the reader has changes to apply.
func (r *SessionReader) hasPendingUpdates() bool {
	return r.nextPendingUpdate != r.store.sessionReaders.pendingUpdates.tail && !r.isClosed
}

// applyPendingUpdates brings the reader's cursors up to date, and returns the number of changes.
func (r *SessionReader) applyPendingUpdates() (applied int) {
	if !r.hasPendingUpdates() {
		return 0
	}

	r.store.sessionReaders.pendingUpdates.laggingReaderCount--
	for c := r.nextPendingUpdate; c.next != nil; c = c.next {
		c.apply(r)
		r.nextPendingUpdate = c.next
		applied++
	}
	return applied
}

// applyReaderUpdateBatch lets readers apply their queued changes, until about
// Config.ReadersPerBatch changes have been applied.
func (s *Store) applyReaderUpdateBatch() {
	q := &s.sessionReaders.pendingUpdates
	for budget := s.config.ReadersPerBatch; budget > 0 && q.laggingReaderCount > 0; q.nextReaderIndex++ {
		q.nextReaderIndex %= len(s.sessionReaders.all)
		budget -= s.sessionReaders.all[q.nextReaderIndex].applyPendingUpdates()
	}

	if q.laggingReaderCount > 0 {
		s.requestTickAt(s.now)
	}
}
