package link

// chunkBytes is the unit of window memory, and the most that a lane writes before the next lane
// may.
const chunkBytes = 64 << 10

// smallChunkBytes is the capacity of a lane's first chunk until it needs more. Most links of a
// large cluster carry only a few small frames.
const smallChunkBytes = 2 << 10

// chunk holds consecutive whole records of one lane, in their wire format.
type chunk struct {
	encodedRecords    []byte // the encoded records; the capacity is smallChunkBytes or chunkBytes
	firstRecordNumber uint64 // number of the first record
	recordCount       uint64 // the number of records
	// splitEvent is set if the last record begins an event that continues in the next chunk. Its
	// head is a part of encodedRecords.
	splitEvent splitEvent
}

// endRecordNumber returns the number of the first record after the chunk.
func (c *chunk) endRecordNumber() uint64 { return c.firstRecordNumber + c.recordCount }

// chunkPool recycles the chunks of one Machine or Sender. trim frees half of the chunks that have
// stayed unused since its last call, so memory follows the bytes in flight with a delay of a few
// heartbeats.
type chunkPool struct {
	freeChunks       []*chunk
	minFreeSinceTrim int // the minimum length of free since the last trim
}

// get returns an empty chunk whose first record will have the number firstRecordNumber. capacity
// applies only if a new chunk has to be allocated.
func (p *chunkPool) get(firstRecord uint64, capacity int) *chunk {
	n := len(p.freeChunks)
	if n == 0 {
		return &chunk{encodedRecords: make([]byte, 0, capacity), firstRecordNumber: firstRecord}
	}

	c := p.freeChunks[n-1]
	p.freeChunks[n-1] = nil
	p.freeChunks = p.freeChunks[:n-1]
	p.minFreeSinceTrim = min(p.minFreeSinceTrim, n-1)
	c.firstRecordNumber = firstRecord
	return c
}

func (p *chunkPool) put(c *chunk) {
	c.encodedRecords = c.encodedRecords[:0]
	c.recordCount = 0
	c.splitEvent = splitEvent{}
	p.freeChunks = append(p.freeChunks, c)
}

// releaseUnused frees half of the unused chunks, but leaves at least one.
func (p *chunkPool) releaseUnused() {
	drop := min(p.minFreeSinceTrim/2, len(p.freeChunks)-1)
	for range max(drop, 0) {
		p.freeChunks[len(p.freeChunks)-1] = nil
		p.freeChunks = p.freeChunks[:len(p.freeChunks)-1]
	}
	p.minFreeSinceTrim = len(p.freeChunks)
}

// sendLane is one lane's outgoing stream. Its chunks hold every record that the peer has not
// acknowledged.
type sendLane struct {
	chunks         []*chunk // chunks[headChunkIndex:] hold consecutive records; the last chunk can take more
	headChunkIndex int

	nextRecordNumber   uint64 // number that the next record gets; starts at 1
	firstUnackedRecord uint64 // the peer has acknowledged all records with a lower number
	firstUnsentRecord  uint64 // all records with a lower number are acknowledged or written to the current connection

	// firstUnsentAtReattach is the number of the first record that no Sender had written when the
	// lane last moved back to the link's connection. The peer may have received all records with a
	// lower number.
	firstUnsentAtReattach uint64

	unsentChunkIndex int // the index in q of the chunk that holds the first unsent record, if there is one
	unsentOffset     int // the offset of the first unsent record in its chunk

	bufferedBytes int // the total size of the chunks in chunks[headChunkIndex:]
	// windowExtension is by how many bytes the frames with Input.On have exceeded Config.Window. It
	// may be out of date while the window has space.
	windowExtension int
	// inflightBytes is the bytes written to this connection and not yet acknowledged. It may be too
	// high by up to one chunk.
	inflightBytes       int
	ackedHeadChunkBytes int // the bytes of chunks[headChunkIndex] that inflightBytes no longer includes

	acceptedFrames frameCounts // the frames for the peer's current incarnation, including those rejected while down
	lostFrames     frameCounts // counts the accepted frames that were discarded

	releasedEvent splitEvent // the latest split event whose first record has been acknowledged

	ackProbe ackProbe

	isPaused      bool // the last FxPaused had On set
	stoppedByPeer bool // the peer accepts no more data on this lane (flow control)
}

func (l *sendLane) reset() {
	*l = sendLane{
		chunks:             l.chunks[:0],
		nextRecordNumber:   1,
		firstUnackedRecord: 1,
		firstUnsentRecord:  1,
		isPaused:           l.isPaused,
	}
}

func (l *sendLane) hasUnsent() bool { return l.firstUnsentRecord < l.nextRecordNumber }

// countRejected counts a frame as lost, when the link is down and rejects it.
func (l *sendLane) countRejected(flags byte) {
	l.acceptedFrames[lossKindOf(flags)]++
	l.lostFrames[lossKindOf(flags)]++
}

// addFrame appends one frame as one or more records.
func (l *sendLane) addFrame(p *chunkPool, flags byte, tableVersion uint64, frame []byte) {
	l.acceptedFrames[lossKindOf(flags)]++

	var split *splitEvent
	rest := frame
	for {
		c := l.tailChunk(p)
		space := cap(c.encodedRecords) - len(c.encodedRecords) - maxRecordHeaderBytes
		switch {
		case len(rest) <= space:
			l.addRecord(c, flags|flagEndOfFrame, tableVersion, rest)
			if split != nil {
				split.endRecord = l.nextRecordNumber
			}
			return
		case cap(c.encodedRecords) < chunkBytes:
			c.encodedRecords = append(make([]byte, 0, chunkBytes), c.encodedRecords...)
		case len(frame) <= maxUnsplitBytes || space < minFragmentBytes:
			l.chunks = append(l.chunks, p.get(l.nextRecordNumber, chunkBytes))
		default:
			l.addRecord(c, flags, tableVersion, rest[:space])
			if split == nil && lossKindOf(flags) == LostEvent {
				split = &c.splitEvent
				split.head = c.encodedRecords[len(c.encodedRecords)-space:][:minFragmentBytes]
			}
			rest = rest[space:]
		}
	}
}

func (l *sendLane) tailChunk(p *chunkPool) *chunk {
	if len(l.chunks) == l.headChunkIndex {
		l.chunks = append(l.chunks[:0], p.get(l.nextRecordNumber, smallChunkBytes))
		l.headChunkIndex = 0
		l.unsentChunkIndex = 0
		l.unsentOffset = 0
		l.ackedHeadChunkBytes = 0
	}
	return l.chunks[len(l.chunks)-1]
}

func (l *sendLane) addRecord(c *chunk, flags byte, tableVersion uint64, b []byte) {
	before := len(c.encodedRecords)
	c.encodedRecords = appendRecord(c.encodedRecords, flags, tableVersion, b)
	c.recordCount++
	l.nextRecordNumber++
	l.bufferedBytes += len(c.encodedRecords) - before
}

// nextUnsentRecords returns the next unsent records, at most one chunk. The caller passes them to
// markSent.
func (l *sendLane) nextUnsentRecords() []byte {
	for l.unsentChunkIndex < len(l.chunks) && l.unsentOffset == len(l.chunks[l.unsentChunkIndex].encodedRecords) {
		if l.unsentChunkIndex == len(l.chunks)-1 {
			return nil
		}
		l.unsentChunkIndex++
		l.unsentOffset = 0
	}

	if l.unsentChunkIndex >= len(l.chunks) {
		return nil
	}
	return l.chunks[l.unsentChunkIndex].encodedRecords[l.unsentOffset:]
}

func (l *sendLane) markSent(seg []byte) {
	c := l.chunks[l.unsentChunkIndex]
	l.unsentOffset = len(c.encodedRecords)
	l.firstUnsentRecord = c.endRecordNumber()
	l.inflightBytes += len(seg)
}

// releaseAcked releases the records with numbers below n. The caller must either have checked that
// all of them were sent, or call rewindToUnacked next.
func (l *sendLane) releaseAcked(p *chunkPool, n uint64) {
	if n <= l.firstUnackedRecord {
		return
	}

	l.firstUnackedRecord = n
	for l.headChunkIndex < len(l.chunks) && l.chunks[l.headChunkIndex].endRecordNumber() <= n {
		c := l.chunks[l.headChunkIndex]
		l.bufferedBytes -= len(c.encodedRecords)
		l.inflightBytes -= len(c.encodedRecords) - l.ackedHeadChunkBytes
		l.ackedHeadChunkBytes = 0
		if s := &c.splitEvent; s.endRecord != 0 {
			l.releasedEvent = splitEvent{append(l.releasedEvent.head[:0], s.head...), s.endRecord}
		}

		p.put(c)
		l.chunks[l.headChunkIndex] = nil
		l.headChunkIndex++
		if l.unsentChunkIndex < l.headChunkIndex {
			l.unsentChunkIndex = l.headChunkIndex
			l.unsentOffset = 0
		}
	}

	if l.firstUnackedRecord == l.firstUnsentRecord && l.headChunkIndex < len(l.chunks) &&
		l.unsentChunkIndex == l.headChunkIndex {
		l.inflightBytes = 0
		l.ackedHeadChunkBytes = l.unsentOffset
	}

	l.compactChunks()
}

// acknowledge calls ack with a number from the peer. It returns false if the peer cannot have
// received that much.
func (l *sendLane) acknowledge(p *chunkPool, n uint64) bool {
	if n > max(l.firstUnsentRecord, l.firstUnsentAtReattach) {
		return false
	}

	l.releaseAcked(p, n)
	if n > l.firstUnsentRecord {
		l.rewindToUnacked()
	}
	return true
}

// compactChunks reuses the slots of released chunks, so that l.chunks does not grow forever. It
// moves the remaining chunks to the front only when half of the slots are free, so that an
// acknowledgement takes constant time on average.
func (l *sendLane) compactChunks() {
	if l.headChunkIndex == len(l.chunks) {
		l.chunks = l.chunks[:0]
		l.headChunkIndex = 0
		l.unsentChunkIndex = 0
		l.unsentOffset = 0
		l.inflightBytes = 0
		l.ackedHeadChunkBytes = 0
		return
	}
	if l.headChunkIndex < 16 || l.headChunkIndex < len(l.chunks)/2 {
		return
	}

	n := copy(l.chunks, l.chunks[l.headChunkIndex:])
	clear(l.chunks[n:])
	l.chunks = l.chunks[:n]
	l.unsentChunkIndex -= l.headChunkIndex
	l.headChunkIndex = 0
}

// rewindToUnacked makes the lane resend from the first unacknowledged record.
func (l *sendLane) rewindToUnacked() {
	l.firstUnsentRecord = l.firstUnackedRecord
	l.unsentChunkIndex = l.headChunkIndex
	l.unsentOffset = 0
	l.inflightBytes = 0

	if l.headChunkIndex < len(l.chunks) {
		c := l.chunks[l.headChunkIndex]
		for n := c.firstRecordNumber; n < l.firstUnackedRecord; n++ {
			_, _, _, size, ok := readRecord(c.encodedRecords[l.unsentOffset:])
			if !ok {
				panic("link: malformed record in the send window")
			}
			l.unsentOffset += size
		}
	}
	l.ackedHeadChunkBytes = l.unsentOffset
}

// dropUnacked discards all unacknowledged records and returns the number of lost frames. The
// sequence numbers continue.
func (l *sendLane) dropUnacked(p *chunkPool) (lost uint64) {
	pending := l.countUnackedFrames()
	l.lostFrames.add(&pending)

	for _, c := range l.chunks[l.headChunkIndex:] {
		p.put(c)
	}
	clear(l.chunks)

	l.chunks = l.chunks[:0]
	l.headChunkIndex = 0
	l.unsentChunkIndex = 0
	l.unsentOffset = 0
	l.bufferedBytes = 0
	l.inflightBytes = 0
	l.ackedHeadChunkBytes = 0
	l.firstUnackedRecord = l.nextRecordNumber
	l.firstUnsentRecord = l.nextRecordNumber
	return pending.totalWithoutVoided()
}

// voidCalls turns the unacknowledged calls into no-ops with the same sequence numbers, and returns
// their count. written is true if a part of such a call has already been written to a connection.
func (l *sendLane) voidCalls() (n uint64, written bool) {
	l.forEachUnackedRecord(func(c *chunk, off int, number uint64) {
		if f := c.encodedRecords[off]; f&flagCall != 0 && f&flagVoidedCall == 0 {
			c.encodedRecords[off] |= flagVoidedCall
			written = written || number < max(l.firstUnsentRecord, l.firstUnsentAtReattach)
			if f&flagEndOfFrame != 0 {
				n++
			}
		}
	})
	return n, written
}

// countUnackedFrames counts the frames whose last record is unacknowledged.
func (l *sendLane) countUnackedFrames() (n frameCounts) {
	l.forEachUnackedRecord(func(c *chunk, off int, _ uint64) {
		if f := c.encodedRecords[off]; f&flagEndOfFrame != 0 {
			n[lossKindOf(f)]++
		}
	})
	return n
}

// forEachUnackedRecord visits the records that are not acknowledged, in order.
func (l *sendLane) forEachUnackedRecord(f func(c *chunk, off int, number uint64)) {
	for _, c := range l.chunks[l.headChunkIndex:] {
		off := 0
		for n := c.firstRecordNumber; n < c.endRecordNumber(); n++ {
			_, _, _, size, ok := readRecord(c.encodedRecords[off:])
			if !ok {
				panic("link: malformed record in the send window")
			}
			if n >= l.firstUnackedRecord {
				f(c, off, n)
			}
			off += size
		}
	}
}
