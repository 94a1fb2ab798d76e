package eventstore

// Format 1 is only read. Release 0.14 writes it for server-sent events and other clients without
// x_position_parts, so the release after this one needs no reader.
//
// After the sessions, format 1 has the subscription ids, the cursors, a list of sequences and a list
// of seen events. A position without subscriptions ends after their count, unless it omits early
// ones. It then has the rest, with the cursors last. All other data is disguised as entries of those
// lists:
//
//	data              is written as
//	earlyUpTo         an entry of skipUpTo, with earlyEntryBit in its id
//	floor             a sequence; see listedSequence.asFloor
//	skipped range     a sequence; see Position.attachSkippedRanges
//	order marker      a seen event of its subscription, with disguiseBit and the issuer as the publication
//	older sequences   seen events; see position_format1_packed.go
//
// The entries depend on the issuer, and do not count in another node's position.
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

// listedSequence is an entry of the list of sequences.
type listedSequence struct {
	id                        uint64
	highestDeliveredSeq       uint64
	skippedAfter, skippedUpTo uint64
	lastUsedAt                int64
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
