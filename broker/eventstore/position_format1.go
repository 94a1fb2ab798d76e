package eventstore

import (
	"maps"
	"slices"
)

// Release 0.13 reads only format 1, so a store writes it while it knows a node of that release. The
// clients without x_position_parts always get it. Format 2 would save them little, and this way
// their positions also survive a rollback during which they are disconnected.
//
// After the sessions, format 1 has the subscription ids, the cursors, a list of sequences and a list
// of seen events. A position without subscriptions ends after their count, unless it omits early
// ones. It then has the rest, with the cursors last. All other data is disguised as entries of those
// lists:
//
//	data              is written as
//	earlyUpTo         an entry of skipUpTo, with earlyEntryBit in its id
//	floor             a sequence; see travelingFloor.asSequence
//	skipped range     a sequence; see appendRangesAsSequences
//	order marker      a seen event of its subscription, with disguiseBit and the issuer as the publication
//	older sequences   seen events; see position_format1_packed.go
//
// Releases before 0.9 pass such entries on without updating them. The entries therefore depend on
// the issuer, and no longer count in another node's position.
const (
	positionFormat1 = 1

	// maxListedSequences limits the sequences, floors and skipped ranges in the list of sequences.
	maxListedSequences = 256

	earlyEntryBit = 1 << 63 // set in no subscription id
	disguiseBit   = 1 << 63 // set in no publication id

	floorMarker        = 1 << 55 // above all sequence numbers and subscription ids
	skippedRangeMarker = floorMarker | floorMarker>>1

	floorFlagReportsLoss = 1 << 0
	floorFlagInherited   = 1 << 1
	floorFlagBits        = 2
)

func (r *SessionReader) needsFormat1() bool { return !r.acceptsParts || r.store.knowsFormat1Node }

// updatePositionFormat applies a change of the known nodes. An ended node counts until its record
// expires, because it may restart with the same release.
func (s *Store) updatePositionFormat() {
	knewOne := s.knowsFormat1Node
	s.knowsFormat1Node = slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool { return o.ReadsOnlyFormat1 })

	// A rollback has begun, and any client may soon resume on that node.
	if s.knowsFormat1Node && !knewOne {
		s.queueUpdateForAllReaders(func(r *SessionReader) {
			if r.acceptsParts {
				r.schedulePosition(0)
			}
		})
	}
}

func (r *SessionReader) encodeFormat1() []byte {
	s := r.store
	e := &s.encoder
	r.beginPosition(e, positionFormat1)
	r.appendSubscriptionIDs(e)

	if r.startedSubscriptionCount() > 0 {
		r.appendCursors(e, positionFormat1)
		r.appendFormat1Lists(e)
	} else {
		r.appendFormat1Lists(e)
		r.appendCursors(e, positionFormat1)
	}

	return s.signer.encodeToken(purposePositionToken, r.signatureScope, e.buf)
}

func mergeEarlyEntries(skips, early map[uint64]uint64) map[uint64]uint64 {
	if len(early) == 0 {
		return skips
	}

	entries := map[uint64]uint64{}
	maps.Copy(entries, skips)
	for id, number := range early {
		entries[id|earlyEntryBit] = number
	}
	return entries
}

func (r *SessionReader) appendFormat1Lists(e *messageEncoder) {
	s := r.store
	sequenceCount, floorSlots := r.sequencesForPosition()
	floors := r.floorsForPosition(floorSlots)
	listedCount := min(sequenceCount, maxListedSequences-len(floors))
	var buffer [maxFloorsInPosition]listedSequence
	ranges := r.appendRangesAsSequences(buffer[:0], sequenceCount,
		min(floorSlots, maxListedSequences-listedCount)-len(floors))
	if s.config.StepLimit != 0 {
		listedCount = min(listedCount, s.config.StepLimit)
	}

	e.writeCount(listedCount + len(floors) + len(ranges))
	r.onceSequences.eachLatest(listedCount, &s.sequenceStates, func(x *onceSequenceState, lastUsedAt int64) {
		entry := listedSequence{x.idInPositions, x.highestDeliveredSeq, x.skippedAfter, x.skippedUpTo, lastUsedAt}
		e.writeListedSequence(entry, s.now)
	})
	for _, f := range floors {
		e.writeListedSequence(f.asSequence(), s.now)
	}
	for _, k := range ranges {
		e.writeListedSequence(k, s.now)
	}

	seen := r.receivedEvents.newestUnmatched()
	for _, m := range r.orderMarkersForPosition(seen, maxSeenEntriesInPosition-len(seen)) {
		marker := SeenEvent{m.subscription, disguiseBit | s.ownLog.source.Node}
		seen = append(seen, seenEventEntry{SeenEvent: marker, reportedAt: m.precededUpTo})
	}
	packed := r.encodePackedSequences(listedCount, sequenceCount, maxSeenEntriesInPosition-len(seen))

	e.writeCount(len(seen) + len(packed)/chunkBytes)
	for _, x := range seen {
		e.writeSeenEvent(x, s.now)
	}
	e.writeChunks(packed)
}

// listedSequence is an entry of the list of sequences.
type listedSequence struct {
	id                        uint64
	highestDeliveredSeq       uint64
	skippedAfter, skippedUpTo uint64
	lastUsedAt                int64
}

func (e *messageEncoder) writeListedSequence(x listedSequence, now int64) {
	e.writeID(x.id)
	e.writeUint(x.highestDeliveredSeq)
	e.writeUint(x.skippedAfter)
	e.writeUint(x.skippedUpTo)
	e.writeAge(x.lastUsedAt, now)
}

func (f travelingFloor) asSequence() listedSequence {
	x := listedSequence{
		id:                  f.id,
		highestDeliveredSeq: f.upTo,
		skippedAfter:        floorMarker | f.subscription,
		skippedUpTo:         f.after << floorFlagBits,
		lastUsedAt:          f.eventAt,
	}
	if f.reportsLoss {
		x.skippedUpTo |= floorFlagReportsLoss
	}
	if f.isInherited {
		x.skippedUpTo |= floorFlagInherited
	}
	return x
}

func (s listedSequence) asFloor() travelingFloor {
	f := floor{
		id:          s.id,
		after:       s.skippedUpTo >> floorFlagBits,
		upTo:        s.highestDeliveredSeq,
		eventAt:     s.lastUsedAt,
		isInherited: s.skippedUpTo&floorFlagInherited != 0,
		reportsLoss: s.skippedUpTo&floorFlagReportsLoss != 0,
	}
	return travelingFloor{f, s.skippedAfter &^ floorMarker}
}

// skippedRangeID returns the id of a sequence's i-th range.
func skippedRangeID(issuer, sequenceInPosition uint64, i int) uint64 {
	return sipHash([2]uint64{issuer, sequenceInPosition}, uint64(i))
}

// appendRangesAsSequences appends the skipped ranges of the latest sequences, as far as they fit in
// limit entries.
func (r *SessionReader) appendRangesAsSequences(entries []listedSequence, sequenceCount, limit int) []listedSequence {
	if limit <= 0 {
		return entries
	}

	s := r.store
	r.onceSequences.eachLatest(sequenceCount, &s.sequenceStates, func(x *onceSequenceState, lastUsedAt int64) {
		if len(entries)+len(x.skippedRanges) > limit {
			return
		}

		for i, k := range x.skippedRanges {
			entries = append(entries, listedSequence{
				id:                  skippedRangeID(s.ownLog.source.Node, x.idInPositions, i),
				highestDeliveredSeq: k.upTo,
				skippedAfter:        skippedRangeMarker | k.subscription,
				skippedUpTo:         k.after,
				lastUsedAt:          lastUsedAt,
			})
		}
	})
	return entries
}

// readFormat1 reads the fields after the sessions.
func (p *Position) readFormat1(d *messageDecoder, now int64) {
	p.subscriptionIDs = d.readIDs()

	switch {
	case len(p.subscriptionIDs) > 0:
		p.readCursors(d, now)
		p.readFormat1Lists(d, now)
	case len(d.unread) > 0:
		p.readFormat1Lists(d, now)
		if len(d.unread) > 0 {
			p.readCursors(d, now)
		}
	}

	for _, c := range p.cursors {
		for id, number := range c.skipUpTo {
			if id&earlyEntryBit != 0 {
				delete(c.skipUpTo, id)
				c.setEarlyUpTo(id&^earlyEntryBit, number)
			}
		}
	}
}

func (p *Position) readFormat1Lists(d *messageDecoder, now int64) {
	rangesByID := map[uint64]skippedRange{}
	for range d.readUintUpTo(maxListedSequences) {
		x := listedSequence{d.readID(), d.readUint(), d.readUint(), d.readUint(), d.readTime(now)}
		switch {
		case x.skippedAfter&skippedRangeMarker == skippedRangeMarker:
			rangesByID[x.id] = skippedRange{x.skippedAfter &^ skippedRangeMarker, x.skippedUpTo, x.highestDeliveredSeq}
		case x.skippedAfter&floorMarker != 0:
			p.floors = append(p.floors, x.asFloor())
		default:
			entry := sequenceEntry{x.id, x.highestDeliveredSeq, x.skippedAfter, x.skippedUpTo, x.lastUsedAt, nil}
			p.onceSequences = append(p.onceSequences, entry)
		}
	}

	var packed []byte
	for _, x := range d.readSeenEvents(now) {
		switch {
		case x.Publication&disguiseBit == 0:
			p.seenEvents = append(p.seenEvents, x)
		case x.Publication == disguiseBit|p.issuerNodeID:
			p.orderMarkers = append(p.orderMarkers, orderMarker{x.Subscription, x.reportedAt})
		default:
			packed = appendChunk(packed, x.SeenEvent)
		}
	}

	if !p.readPackedSequences(packed, now) {
		d.markFailed()
	}
	p.attachSkippedRanges(rangesByID)
}

func (p *Position) attachSkippedRanges(rangesByID map[uint64]skippedRange) {
	for i := range p.onceSequences {
		x := &p.onceSequences[i]
		for x.skippedUpTo != 0 && len(x.skippedRanges) < maxSkippedRanges {
			k, ok := rangesByID[skippedRangeID(p.issuerNodeID, x.id, len(x.skippedRanges))]
			if !ok {
				break
			}
			x.skippedRanges = append(x.skippedRanges, k)
		}
	}
}
