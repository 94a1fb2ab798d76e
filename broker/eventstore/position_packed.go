package eventstore

import (
	"encoding/binary"
	"slices"
)

// All releases reject a position that lists more than maxListedSequences sequences. The reader's
// older sequences are therefore packed into chunks (position_chunks.go), which release 0.12
// ignores:
//
//	list     issuing node, count in 2 bytes, and the sequences, the most recently used first
//	sequence   id, highestDeliveredSeq with the flags, and the fields that those announce
//
// A publisher may retry any publication whose acknowledgement it has missed, and the client may
// resume on a node that has never seen the first attempt. So no sequence can be left out, and a
// shorter id would lose the events of a sequence that collides with it.

const (
	packedFlagAge     = 1 << 0 // an age follows; otherwise that of the previous sequence applies
	packedFlagSkipped = 1 << 1 // skippedAfter and skippedUpTo follow
	packedFlagBits    = 2

	maxPackedHeaderBytes   = 8 + 2
	maxPackedSequenceBytes = 8 + 4*binary.MaxVarintLen64
)

// encodePackedSequences returns the list of the latest sequenceCount sequences without the first
// listedCount, as far as it fits maxChunks chunks. The result is valid until the next list is
// encoded.
func (r *SessionReader) encodePackedSequences(listedCount, sequenceCount, maxChunks int) []byte {
	s := r.store
	maxLength := maxChunks*chunkBytes - maxPackedSequenceBytes // after which no further sequence fits
	if sequenceCount == listedCount || maxLength < maxPackedHeaderBytes {
		return nil
	}

	e := &s.packedEncoder
	e.buf = e.buf[:0]
	e.writeID(s.ownLog.source.Node)
	countOffset := len(e.buf)
	e.buf = append(e.buf, 0, 0)

	var visited, count int
	var writtenTime int64
	r.onceSequences.eachLatest(sequenceCount, &s.sequenceStates, func(x *onceSequenceState, lastUsedAt int64) {
		visited++
		if visited <= listedCount || len(e.buf) > maxLength {
			return
		}

		head := x.highestDeliveredSeq << packedFlagBits
		if count == 0 || writtenTime-lastUsedAt > second {
			head |= packedFlagAge
			writtenTime = lastUsedAt
		}
		if x.skippedUpTo != 0 {
			head |= packedFlagSkipped
		}

		count++
		e.writeID(x.idInPositions)
		e.writeUint(head)
		if head&packedFlagAge != 0 {
			e.writeAge(lastUsedAt, s.now)
		}
		if head&packedFlagSkipped != 0 {
			e.writeUint(x.skippedAfter)
			e.writeUint(x.skippedUpTo)
		}
	})

	binary.BigEndian.PutUint16(e.buf[countOffset:], uint16(count))
	return e.padToChunks()
}

// readPackedSequences appends the packed sequences to the listed ones, and reports whether they are
// well-formed.
func (p *Position) readPackedSequences(now int64) bool {
	d, ok := p.listOfChunks(sequenceChunkMarker)
	if !ok {
		return true
	}

	count := int(binary.BigEndian.Uint16(d.readNBytes(2)))
	if count > maxSequencesPerReader {
		return false
	}

	p.onceSequences = slices.Grow(p.onceSequences, count)
	lastUsedAt := now
	for range count {
		x := sequenceEntry{id: d.readID()}
		head := d.readUint()
		x.highestDeliveredSeq = head >> packedFlagBits
		if head&packedFlagAge != 0 {
			lastUsedAt = d.readTime(now)
		}
		if head&packedFlagSkipped != 0 {
			x.skippedAfter = d.readUint()
			x.skippedUpTo = d.readUint()
		}

		x.lastUsedAt = lastUsedAt
		p.onceSequences = append(p.onceSequences, x)
	}

	return !d.hasFailed
}
