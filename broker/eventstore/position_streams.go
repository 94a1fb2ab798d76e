package eventstore

// streamEntry is an x_once stream as a position lists it. Floors (floors_position.go) and skipped
// ranges (skipped.go) have the same form.
type streamEntry struct {
	id                        uint64
	highestDeliveredSeq       uint64
	skippedAfter, skippedUpTo uint64
	lastUsedAt                int64
}

func (e streamEntry) progress() streamProgress {
	return streamProgress{
		id:                  e.id,
		idInPositions:       e.id,
		highestDeliveredSeq: e.highestDeliveredSeq,
		skippedAfter:        e.skippedAfter,
		skippedUpTo:         e.skippedUpTo,
	}
}

func (r *SessionReader) appendOnceStreams(e *messageEncoder) {
	s := r.store
	streamCount, floorSlots := r.streamsForPosition()
	floors := r.floorsForPosition(floorSlots)
	listedCount := min(streamCount, maxListedStreams-len(floors))
	var buffer [maxFloorsInPosition]streamEntry
	ranges := r.appendSkippedRanges(buffer[:0], streamCount, min(floorSlots, maxListedStreams-listedCount)-len(floors))
	if s.config.StepLimit != 0 {
		listedCount = min(listedCount, s.config.StepLimit)
	}

	e.writeCount(listedCount + len(floors) + len(ranges))
	r.onceStreams.eachLatest(listedCount, &s.streamStates, func(x *onceStreamState, lastUsedAt int64) {
		entry := streamEntry{x.idInPositions, x.highestDeliveredSeq, x.skippedAfter, x.skippedUpTo, lastUsedAt}
		e.writeStream(entry, s.now)
	})
	for _, f := range floors {
		e.writeStream(f.asStream(), s.now)
	}
	for _, k := range ranges {
		e.writeStream(k, s.now)
	}

	seen := r.seenEventsForPosition()
	values := r.encodeLastValues(maxSeenEntriesInPosition - len(seen))
	entryCount := len(seen) + len(values)/chunkBytes
	packed := r.encodePackedStreams(listedCount, streamCount, maxSeenEntriesInPosition-entryCount)

	e.writeCount(entryCount + len(packed)/chunkBytes)
	for _, x := range seen {
		e.writeID(x.Subscription)
		e.writeID(x.Publication)
		e.writeAge(x.reportedAt, s.now)
	}
	e.writeChunks(valueChunkMarker, values)
	e.writeChunks(streamChunkMarker, packed)
}

func (e *messageEncoder) writeStream(x streamEntry, now int64) {
	e.writeID(x.id)
	e.writeUint(x.highestDeliveredSeq)
	e.writeUint(x.skippedAfter)
	e.writeUint(x.skippedUpTo)
	e.writeAge(x.lastUsedAt, now)
}

func (p *Position) readStreams(d *messageDecoder, now int64) {
	p.onceStreams = make([]streamEntry, d.readUintUpTo(maxListedStreams))
	for i := range p.onceStreams {
		p.onceStreams[i] = streamEntry{
			id:                  d.readID(),
			highestDeliveredSeq: d.readUint(),
			skippedAfter:        d.readUint(),
			skippedUpTo:         d.readUint(),
			lastUsedAt:          d.readTime(now),
		}
	}

	for range d.readUintUpTo(maxSeenEntriesInPosition) {
		p.seenEvents = append(p.seenEvents, seenEventEntry{
			SeenEvent:  SeenEvent{d.readID(), d.readID()},
			reportedAt: d.readTime(now),
			order:      OrderOfCarriedEvents,
		})
	}

	if !p.readPackedStreams(now) {
		d.hasFailed = true
	}
}
