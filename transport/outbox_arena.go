package transport

import "unsafe"

const (
	arenaStartOffset  = 1        // the first offset that is used, because offset 0 means no range
	minArenaBytes     = 64 << 10 // the initial capacity
	arenaFlushBytes   = 2 << 20  // flush early after this much new output, to stay within the CPU cache
	maxIdleArenaBytes = 4 << 20  // a larger buffer, grown for one huge message, is freed after the flush
	arenaRangeBytes   = int(unsafe.Sizeof(arenaRange{}))
)

// arena holds the output that the loop has not written yet, which is normally that of one
// iteration. Each connection has a linked list of ranges in it, so a fan-out shares one copy of a
// message. Every connection with ranges is in flushQueue.
type arena struct {
	buf          []byte
	ranges       []arenaRange // the entries of all connections' lists; index 0 is unused and means none
	flushQueue   flushQueue
	earlyFlushAt int     // the length of buf at which the loop flushes before the iteration ends
	iovecs       []iovec // scratch space for writev
	// the copies of buf that backlogs share, by offset/maxBacklogBlockBytes; nil where there is
	// none
	blocks []*backlogBlock
}

// arenaRange is a part of the arena that a connection has yet to write. The end of a connection's
// last range is in conn.lastRangeEndOffset, so that a fan-out can extend it without touching the
// ranges.
type arenaRange struct {
	start, endOffset uint32
	nextIndex        uint32 // the index of the next range, or 0 at the end of the list
	isFramed         bool   // on a batched WebSocket: the range is a control frame or a heartbeat, not messages
}

// push queues buf[start:end] for c.
func (a *arena) push(c *conn, start, end uint32) {
	c.queuedBytes += int(end - start)
	if c.lastRangeEndOffset == start {
		c.lastRangeEndOffset = end
		return
	}
	a.pushRange(c, start, end)
}

func (a *arena) pushRange(c *conn, start, end uint32) {
	at := uint32(len(a.ranges))
	a.ranges = append(a.ranges, arenaRange{start: start})
	if c.firstRangeIndex == 0 {
		c.firstRangeIndex = at
	} else {
		t := &a.ranges[c.lastRangeIndex]
		t.endOffset = c.lastRangeEndOffset
		t.nextIndex = at
	}

	c.lastRangeIndex = at
	c.lastRangeEndOffset = end
	a.flushQueue.add(c)
}

// pushExpedited queues buf[start:] for c, and makes the next flush write it.
func (a *arena) pushExpedited(c *conn, start uint32) {
	a.push(c, start, uint32(len(a.buf)))
	a.flushQueue.expedite(c)
}

func (a *arena) memoryBytes() int { return len(a.buf) + len(a.ranges)*arenaRangeBytes }

// fillIovecs fills iovs from the list that starts at head. It returns the first range that did not
// fit, and the number of bytes in iovs.
func (a *arena) fillIovecs(head uint32) (uint32, int) {
	a.iovecs = a.iovecs[:0]
	total := 0
	for head != 0 && len(a.iovecs) < maxIovecs {
		r := a.ranges[head]
		a.iovecs = append(a.iovecs, iovecOf(a.buf[r.start:r.endOffset]))
		total += int(r.endOffset - r.start)
		head = r.nextIndex
	}
	return head, total
}

// dropFinishedRound removes what the arena held when the flush queue's round began, and moves the
// rest to the front. All connections of that round must have been flushed.
func (a *arena) dropFinishedRound(conns *connTable) {
	q := &a.flushQueue
	byteShift := uint32(q.round.bufBytes - arenaStartOffset)
	rangeShift := uint32(q.round.rangeCount - 1)

	a.buf = append(a.buf[:arenaStartOffset], a.buf[q.round.bufBytes:]...)
	a.ranges = append(a.ranges[:1], a.ranges[q.round.rangeCount:]...)
	a.blocks = a.blocks[:0]

	q.slots = append(q.slots[:0], q.slots[q.next:]...)
	q.next = 0

	for i := 1; i < len(a.ranges); i++ {
		r := &a.ranges[i]
		r.start -= byteShift
		r.endOffset -= byteShift
		if r.nextIndex != 0 {
			r.nextIndex -= rangeShift
		}
	}

	for _, slot := range q.slots {
		if c := conns.connAt(slot); c.firstRangeIndex != 0 {
			c.firstRangeIndex -= rangeShift
			c.lastRangeIndex -= rangeShift
			c.lastRangeEndOffset -= byteShift
		}
	}
}

// reset empties the arena after all connections have been flushed.
func (a *arena) reset() {
	a.flushQueue.slots = a.flushQueue.slots[:0]
	a.flushQueue.next = 0
	a.ranges = a.ranges[:1]
	a.blocks = a.blocks[:0]

	if cap(a.buf) > maxIdleArenaBytes {
		a.buf = make([]byte, arenaStartOffset, minArenaBytes)
	}
	if cap(a.ranges) > maxIdleArenaBytes/arenaRangeBytes {
		a.ranges = make([]arenaRange, 1, 64)
	}

	a.buf = a.buf[:arenaStartOffset]
	a.earlyFlushAt = arenaFlushBytes
}
