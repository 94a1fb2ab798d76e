package eventstore

import "encoding/binary"

// In format 1, the sequences beyond maxListedSequences are packed into a list of their own. It is
// split into chunks, each of which takes the place of a seen event:
//
//	list           issuing node, count in 2 bytes, and the output of a sequenceWriter
//	Subscription   8 bytes of the list
//	Publication    chunkMarker, and 7 more bytes

// chunkMarker includes the top byte of disguiseBit.
const chunkMarker = 0xfe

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
