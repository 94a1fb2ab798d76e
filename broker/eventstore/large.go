package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp/codec"
)

// A batch with a large event would occupy its lane for a long time, and delay the worker's small
// events and their acknowledgements. So the batch has only a placeholder, and the frame follows in
// parts, which take turns with the other messages of the lane.
//
// Only the acknowledgement of the large event waits for its parts. A sender sends the frames in the
// order of their numbers, so the replica with the latest complete frame has all acknowledged ones.
// A replay reports a placeholder as a gap.

// placeholderOf returns a frame without its payload, marked with wire.FlagTombstone.
func placeholderOf(frame []byte) []byte {
	var f wire.Frame
	if f.Parse(frame) != nil {
		return frame[:1] // a replay discards a malformed frame in any case
	}

	placeholder := f
	placeholder.Flags |= wire.FlagTombstone
	placeholder.Pass = codec.Passthrough{}
	placeholder.Payload = codec.Payload{}
	if len(frame)-len(f.Pass.Raw)-len(f.Payload.Raw) > maxSmallFrameBytes/2 {
		placeholder.Filter.Has = 0 // its lists are what makes the frame large
	}
	return wire.AppendFrame(nil, &placeholder)
}

// reportPlaceholder sends a subscription a gap notice in place of the current publication.
func (r *SessionReader) reportPlaceholder(id uint64) {
	r.addGap(GapEvicted, r.store.currentDelivery.sourceFeed.node.Name, id)
	// Force a position, so that the gap notice precedes the next event.
	r.eventsSinceLastPosition = maxEventsBetweenPositions
}

// readableFrame returns the record's frame, or its placeholder while parts are missing.
func (r *publicationRecord) readableFrame() []byte {
	if r.placeholderBytes > 0 {
		return r.frame[:r.placeholderBytes]
	}
	return r.frame
}

// frameForBatch returns what a replication batch holds of the record.
func (r *publicationRecord) frameForBatch() []byte {
	frame := r.readableFrame()
	if len(frame) > maxSmallFrameBytes {
		return placeholderOf(frame)
	}
	return frame
}

// findRecord returns nil if the log has no record with this number.
func (l *publicationLog) findRecord(number uint64) *publicationRecord {
	rest := l.entriesAfter(number - 1)
	if len(rest) == 0 || rest[0].number != number || rest[0].isEvicted() {
		return nil
	}
	return rest[0].record
}

// largeRecordAfter returns the first complete large record that is numbered above n, or nil.
func (l *publicationLog) largeRecordAfter(n uint64) *publicationRecord {
	i, _ := slices.BinarySearch(l.largeNumbers, n+1)
	for _, number := range l.largeNumbers[i:] {
		if r := l.findRecord(number); r != nil {
			return r
		}
	}
	return nil
}

// HasLargeEventFrom reports whether this worker has buffered a large event with this number or a
// later one. Otherwise IsReplicated holds for all of those numbers once it holds for the latest.
func (s *Store) HasLargeEventFrom(number uint64) bool { return s.ownLog.latestLargeNumber >= number }

func (l *publicationLog) hasLargeRecord(number uint64) bool {
	_, isListed := slices.BinarySearch(l.largeNumbers, number)
	return isListed && l.findRecord(number) != nil
}

func (l *publicationLog) addLargeNumber(number uint64) {
	i, _ := slices.BinarySearch(l.largeNumbers, number)
	l.largeNumbers = slices.Insert(l.largeNumbers, i, number)
	l.latestLargeNumber = max(l.latestLargeNumber, number)
}

// addPart adds a part of a frame to the record that has its placeholder. It ignores a part that
// would leave a hole, and what the record already has.
func (l *publicationLog) addPart(r *publicationRecord, frameBytes, offset int, part []byte) {
	if r.placeholderBytes == 0 {
		if offset > 0 || len(r.frame) > maxSmallFrameBytes {
			return
		}
		r.placeholderBytes = int32(len(r.frame))
		r.frame = append(make([]byte, 0, len(r.frame)+frameBytes), r.frame...)
		if r.block != nil {
			r.buffers[0].leaveBlock(r)
		}
	}

	bytesBefore := len(r.frame)
	received := bytesBefore - int(r.placeholderBytes)
	if offset > received || offset+len(part) <= received {
		return
	}

	r.frame = append(r.frame, part[received-offset:]...)
	if offset+len(part) == frameBytes {
		r.frame = r.frame[r.placeholderBytes:]
		r.placeholderBytes = 0
		l.addLargeNumber(r.number)
	}

	growth := len(r.frame) - bytesBefore
	l.usedMemoryBytes += growth
	for _, b := range r.buffers {
		if b.evictedUpTo.number < r.number {
			b.grow(growth)
		}
	}
}

// partSender sends the large frames of a log to one replica.
type partSender struct {
	window batchWindow
	// ackedUpTo and sentUpTo are publication numbers, up to which the large frames are confirmed
	// and sent.
	ackedUpTo, sentUpTo uint64
	// sentBytes have been sent of the frame with currentNumber.
	currentNumber uint64
	sentBytes     int
}

// restartAfter makes the sender continue with the first frame that is numbered above n.
func (p *partSender) restartAfter(n uint64) { *p = partSender{ackedUpTo: n, sentUpTo: n} }

// sendParts sends a replica the next parts of the frames whose placeholders it has confirmed.
func (s *Store) sendParts(l *publicationLog, f *replicaSender, to *sourceNode) {
	p := &f.parts
	for !p.window.isFull {
		r := l.largeRecordAfter(p.sentUpTo)
		if r == nil || r.number > f.ackedUpTo {
			return
		}
		if r.number != p.currentNumber {
			p.currentNumber = r.number
			p.sentBytes = 0
		}

		part := r.frame[p.sentBytes:min(p.sentBytes+partBytes, len(r.frame))]
		s.lastRequestSerial++
		e := s.beginMessage(msgPart, replicaWorker(l.source, to))
		e.writeUint(s.lastRequestSerial)
		e.writeSource(l.source)
		e.writeUint(r.number)
		e.writeCount(len(r.frame))
		e.writeCount(p.sentBytes)
		e.writeBytes(part)

		p.sentBytes += len(part)
		if p.sentBytes == len(r.frame) {
			p.sentUpTo = r.number
		}
		p.window.add(
			sentBatch{serial: s.lastRequestSerial, upTo: p.sentUpTo, sentAt: s.now, bytes: len(e.buf)},
			partBytes,
		)
		s.sendEncodedMessage(to.Slot, s.requestLane())
	}
}

func (s *Store) onPart(from Address, d *messageDecoder) {
	serial := d.readUint()
	source := d.readSource()
	number := d.readUint()
	frameBytes := d.readUintUpTo(maxFrameBytes)
	offset := d.readUintUpTo(frameBytes)
	part := d.readBytes()
	if d.hasFailed || frameBytes <= maxSmallFrameBytes || offset+len(part) > frameBytes {
		d.markFailed()
		return
	}

	if c := s.replicaLogOf(source); c != nil && s.budget.hasCapacityFor(frameBytes) {
		if r := c.findRecord(number); r != nil {
			bytesBefore := c.usedMemoryBytes
			c.addPart(r, frameBytes, offset, part)
			s.enforceBudget(c.usedMemoryBytes - bytesBefore)
		}
		if len(c.replicaSenders) > 0 {
			s.requestTickAt(s.now)
		}
	}

	e := s.beginMessage(msgPartAck, from.Worker)
	e.writeUint(serial)
	e.writeSource(source)
	s.sendEncodedMessage(from.Slot, s.requestLane())
}

func (s *Store) onPartAck(replica uint64, d *messageDecoder) {
	serial := d.readUint()
	l := s.logOf(d.readSource())
	if l == nil || d.hasFailed {
		return
	}

	for _, f := range l.replicaSenders {
		p := &f.parts
		if f.replicaNodeID != replica || len(p.window.inFlight) == 0 {
			continue
		}

		isInOrder := p.window.inFlight[0].serial == serial
		switch part, ok := p.window.take(s.now, serial, partBytes); {
		case !ok:
			continue
		case isInOrder:
			p.ackedUpTo = max(p.ackedUpTo, part.upTo)
		default: // the link has lost an earlier part
			p.restartAfter(p.ackedUpTo)
		}

		s.requestTickAt(s.now)
		s.host.OnProgress()
	}
}

// skipPartsOfReplica makes a new sender skip the frames that the replica has from an earlier one.
// latestLargeNumber is the number of the replica's latest whole frame.
func (p *partSender) skipPartsOfReplica(latestLargeNumber uint64) {
	if p.sentUpTo == 0 && p.currentNumber == 0 {
		p.restartAfter(latestLargeNumber)
	}
}

// replicaToFetchFrom returns the longest replica, unless another one has a large frame that the
// longest lacks and one of the cursors needs.
func (q *replicaQuery) replicaToFetchFrom(cursors []*sourceCursor) *sourceNode {
	needsFrame := func(c *sourceCursor) bool { return c.publicationNumber < q.latestLargeNumber }
	if q.latestLargeNumber > q.latestLargeOfLongest && q.latestLargeNode.Up &&
		slices.ContainsFunc(cursors, needsFrame) {
		return q.latestLargeNode
	}
	return q.longestReplicaNode
}
