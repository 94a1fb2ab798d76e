package eventstore

import "kleeblatt/internal/route/wire"

// A compact position lists only a few publisher sequences, so the next reader would not recognize a
// retry in the others. It recalls them from the replay buffers instead: before a cursor replays
// anything, it fetches the events that precede it, and records their sequences without delivering
// them. The merge makes the other sources wait for that.

// recallProgress is a cursor's progress in the events that precede it.
type recallProgress struct {
	isActive bool
	readUpTo uint64
}

// mayLackSequences reports whether the reader's previous session may have known more sequences than
// its position lists.
func (r *SessionReader) mayLackSequences(p *Position) bool {
	return r.isCompact && len(p.onceSequences) >= maxSequencesInCompactPosition
}

// fetchesAfter returns the publication number after which the cursor's next page starts.
func (c *sourceCursor) fetchesAfter() uint64 {
	if c.recall.isActive {
		return c.recall.readUpTo
	}
	return c.publicationNumber
}

// recallSequences handles a page of a cursor whose recall is active, and requests the next one. The
// page's later events and its losses are left to an ordinary fetch.
func (r *SessionReader) recallSequences(c *sourceCursor, p *fetchResponsePage, result *cursorResult) {
	var f wire.Frame
	for _, i := range result.recordIndexes {
		rec := &p.records[i]
		if rec.number <= c.publicationNumber && f.Parse(rec.frame) == nil && f.Flags&wire.FlagOnceSequence != 0 {
			r.recallPublication(&f.Once)
		}
	}

	readUpTo := result.readUpToNumber
	c.recall.isActive = readUpTo > c.recall.readUpTo && readUpTo < min(c.publicationNumber, p.latestNumber)
	c.recall.readUpTo = readUpTo
	r.store.enqueueCursor(c)
}

func (r *SessionReader) recallPublication(o *wire.OnceSequencePosition) {
	r.store.currentDelivery.deliverySerial++ // editCurrent caches its search for each publication
	sequences := &r.onceSequences
	x := sequences.editCurrent(o.Sequence, r.store)

	// The client may lack the predecessors in other sources, which must not pass for retries.
	if upTo := acknowledgedElsewhere(o); upTo > x.highestDeliveredSeq {
		r.recordSkipped(x, skippedRange{allSubscriptions, x.highestDeliveredSeq, upTo})
	}
	x.highestDeliveredSeq = max(x.highestDeliveredSeq, o.N)

	sequences.commit(len(sequences.handles)-1, x, r.store)
}
