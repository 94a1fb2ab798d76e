package eventstore

import "encoding/binary"

// In format 1, the sequences beyond maxListedSequences are packed into a list of their own. It is
// split into chunks, each of which takes the place of a seen event:
//
//	list           issuing node, count in 2 bytes, and the output of a sequenceWriter
//	Subscription   8 bytes of the list
//	Publication    chunkMarker, and 7 more bytes

const (
	chunkBytes = 15
	// chunkMarker includes the top byte of disguiseBit. Release 0.13 also writes a list with the
	// marker 0xff, which is ignored.
	chunkMarker = 0xfe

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

	w := sequenceWriter{messageEncoder: e, now: s.now}
	visited := 0
	r.onceSequences.eachLatest(sequenceCount, &s.sequenceStates, func(x *onceSequenceState, lastUsedAt int64) {
		visited++
		if visited <= listedCount || len(e.buf) > maxLength {
			return
		}
		w.writeSequence(x, lastUsedAt)
	})

	binary.BigEndian.PutUint16(e.buf[countOffset:], uint16(w.count))
	for len(e.buf)%chunkBytes != 0 {
		e.buf = append(e.buf, 0)
	}
	return e.buf
}

// writeChunks appends the result of encodePackedSequences in the format of seen events.
func (e *messageEncoder) writeChunks(list []byte) {
	for ; len(list) > 0; list = list[chunkBytes:] {
		e.buf = append(e.buf, list[:8]...)
		e.buf = append(e.buf, chunkMarker)
		e.buf = append(e.buf, list[8:chunkBytes]...)
		e.writeUint(0) // the age
	}
}

// appendChunk appends the part of the list that an entry holds, if any.
func appendChunk(list []byte, x SeenEvent) []byte {
	var last [8]byte
	binary.BigEndian.PutUint64(last[:], x.Publication)
	if last[0] != chunkMarker {
		return list
	}
	return append(binary.BigEndian.AppendUint64(list, x.Subscription), last[1:]...)
}

// readPackedSequences appends the packed sequences to the listed ones, and reports whether they are
// well-formed.
func (p *Position) readPackedSequences(list []byte, now int64) bool {
	d := messageDecoder{unread: list}
	if len(list) == 0 || d.readID() != p.issuerNodeID {
		return true
	}

	count := int(binary.BigEndian.Uint16(d.readNBytes(2)))
	if count > maxSequencesPerReader {
		return false
	}

	p.onceSequences = append(p.onceSequences, d.readSequenceEntries(count, now)...)
	return !d.hasFailed
}
