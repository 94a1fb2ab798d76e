package eventstore

import (
	"maps"
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A position lists each incarnation with its id, its age if it has ended, and the cursors of its
// workers. A cursor has flags and its publication number. The flags announce
// numbersReadFromReplicas, the entries of skipUpTo, and those of earlyUpTo.

// cursorWriter appends the cursors of one position.
type cursorWriter struct {
	*messageEncoder
	// truncates is set if the entries of skipUpTo are too many, so that the cursors pass them.
	truncates bool
	// spareEntries is what is left for the entries of earlyUpTo. Without one, a resume can only
	// send a needless notice.
	spareEntries int
}

func (r *SessionReader) appendCursors(e *messageEncoder) {
	s := r.store
	w := cursorWriter{messageEncoder: e, spareEntries: maxSkipEntriesInPosition}
	for _, c := range r.cursors {
		w.spareEntries -= len(c.skipUpTo)
	}
	w.truncates = w.spareEntries < 0
	e.writeFlags(w.truncates)

	e.writeCount(len(s.nodeList) + len(r.unknownNodeCursors))
	for _, o := range s.nodeList {
		e.writeID(o.ID)
		e.writeEndTime(o.Ended, o.EndedAt, s.now)
		e.writeCount(0)
		e.writeCount(len(o.feedsByWorker))
		var previous uint64
		for _, f := range o.feedsByWorker {
			c := r.cursorOf(f)
			previous = w.writeCursor(&c, previous)
		}
	}

	for _, c := range r.unknownNodeCursors {
		e.writeID(c.Node)
		e.writeEndTime(c.sourceHasEnded, c.endedAt, s.now)
		e.writeCount(int(c.Worker))
		e.writeCount(1)
		w.writeCursor(c, 0)
	}
}

func (e *messageEncoder) writeEndTime(ended bool, at, now int64) {
	e.writeFlags(ended)
	if ended {
		e.writeAge(at, now)
	}
}

// writeCursor appends a cursor and returns its publication number. The number is written XORed with
// the number of the previous worker's cursor. That makes the varint short, because all workers of a
// node start counting at the same RosterView.Base.
func (w *cursorWriter) writeCursor(c *sourceCursor, previous uint64) uint64 {
	at := c.publicationNumber
	skips := c.skipUpTo
	if w.truncates {
		for _, number := range skips {
			if number != skipUntilSourceResponds {
				at = max(at, number)
			}
		}
		skips = nil
	}

	early := c.pendingEarlyEntries(w.spareEntries)
	w.spareEntries -= len(early)

	// Release 0.14 ignores isOnlyStart, and must not conclude that the client has had a notice.
	hadNotice := c.outageReported && !c.isOnlyStart
	w.writeFlags(c.startIsUnconfirmed, hadNotice, c.sourceFullyRead, len(skips) > 0,
		c.numbersReadFromReplicas > 0, len(early) > 0, c.isOnlyStart)
	w.writeUint(at ^ previous)
	if c.numbersReadFromReplicas > 0 {
		w.writeUint(c.numbersReadFromReplicas)
	}
	w.writeEntries(skips, at)
	w.writeEntries(early, at)
	return at
}

// writeEntries appends publication numbers by subscription id, unless there are none.
func (w *cursorWriter) writeEntries(entries map[uint64]uint64, at uint64) {
	if len(entries) == 0 {
		return
	}

	w.writeCount(len(entries))
	for _, id := range slices.Sorted(maps.Keys(entries)) {
		w.writeID(id)
		w.writeUint(entries[id] - at) // may wrap around; the decoder's addition then wraps back
	}
}

func (p *Position) readCursors(d *messageDecoder, now int64) {
	d.readFlags(&p.skipsTruncated)
	spareEntries := maxSkipEntriesInPosition
	for range d.readUintUpTo(maxNodeRecords + maxUnknownNodeCursors) {
		id := d.readID()
		ended := false
		endedAt := now
		d.readFlags(&ended)
		if ended {
			endedAt = d.readTime(now)
		}
		p.hasEndedByNode[id] = ended

		firstWorker := d.readUintUpTo(topics.MaxWorkers - 1)
		workerCount := d.readUintUpTo(topics.MaxWorkers - firstWorker)
		p.hasNodeWithoutStore = p.hasNodeWithoutStore || (workerCount == 0 && !ended)

		var previous uint64
		for w := range workerCount {
			c := &sourceCursor{
				Source:         wire.Source{Node: id, Worker: uint8(firstWorker + w)},
				sourceHasEnded: ended,
				endedAt:        endedAt,
			}
			spareEntries -= d.readCursor(c, previous, spareEntries)
			previous = c.publicationNumber
			p.cursors = append(p.cursors, c)
		}
	}
}

// readCursor fills a cursor, and returns the number of its entries.
func (d *messageDecoder) readCursor(c *sourceCursor, previous uint64, maxEntries int) (entryCount int) {
	var hasSkips, hasReplicaProgress, hasEarly bool
	d.readFlags(&c.startIsUnconfirmed, &c.outageReported, &c.sourceFullyRead, &hasSkips, &hasReplicaProgress, &hasEarly,
		&c.isOnlyStart)
	c.outageReported = c.outageReported || c.isOnlyStart

	c.publicationNumber = d.readUint() ^ previous
	if hasReplicaProgress {
		c.numbersReadFromReplicas = min(d.readUint(), c.publicationNumber)
	}

	readEntries := func(set func(id, number uint64)) {
		for range d.readUintUpTo(maxEntries - entryCount) {
			set(d.readID(), c.publicationNumber+d.readUint())
			entryCount++
		}
	}
	if hasSkips {
		readEntries(c.setSkipUpTo)
	}
	if hasEarly {
		readEntries(c.setEarlyUpTo)
	}
	return entryCount
}
