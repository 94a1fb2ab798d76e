package transport

import (
	"encoding/binary"

	"github.com/gobwas/ws"
)

// NearlyFull means that the outbox is above three quarters of its limit, and the remote end has
// read some data since HalfFull but not enough for Draining.
const NearlyFull Level = Draining + 1

// Sending means that the queued output is waiting for this node's writer goroutine or for the
// network, so the read speed of the remote end is still unknown.
const Sending Level = Gorged + 1

// writerAllowanceBytes is how much may be queued for a goroutine-served connection while its outbox
// still counts as empty. The writer goroutine is most likely just writing that data, so it does not
// show that the socket is full.
const writerAllowanceBytes = 128 << 10

// waitingOutboxDivisor is the outbox limit divided by the most output with which a connection waits
// in the flush queue. If more were written at once, the client would look slow although it has had
// no chance to read.
const waitingOutboxDivisor = 4

// Send implements Loop.
func (l *loop) Send(id ConnID, msg []byte, urgent bool) bool {
	c := l.connTable.findOpen(id)
	if c == nil {
		return false
	}

	// The fast path writes a WebSocket frame of less than 64 KiB that fits into the arena and the
	// outbox.
	const headerBytes = 4
	a := &l.arena
	start := len(a.buf)
	n := headerBytes + len(msg)
	if c.encoding > encBinary || len(msg) >= 1<<16 || len(msg) > c.maxSendBytes ||
		start+n > cap(a.buf) || start+n > a.earlyFlushAt || c.queuedBytes+n > l.maxFastPathBytes {
		return l.sendSlowPath(c, msg, urgent)
	}

	header := (*[headerBytes]byte)(a.buf[start : start+headerBytes : start+n])
	header[0] = 0x80 | byte(ws.OpBinary)
	if c.encoding == encText {
		header[0] = 0x80 | byte(ws.OpText)
	}
	if len(msg) < 126 {
		header[1] = byte(len(msg))
		n -= 2
	} else {
		header[1] = 126
		binary.BigEndian.PutUint16(header[2:], uint16(len(msg)))
	}

	end := start + n
	c.queuedBytes += n
	if c.lastRangeEndOffset != uint32(start) {
		a.pushRange(c, uint32(start), uint32(end))
	}
	c.lastRangeEndOffset = uint32(end)
	a.flushQueue.expedite(c)

	a.buf = a.buf[:end]
	copy(a.buf[end-len(msg):], msg)
	return true
}

// sendSlowPath is Send for any encoding, size and state of the outbox.
func (l *loop) sendSlowPath(c *conn, msg []byte, urgent bool) bool {
	l.flushIfArenaFull(len(msg))

	n := encodedLen(c.encoding, len(msg))
	if c.queuedBytes+n > l.maxFastPathBytes || len(msg) > c.maxSendBytes {
		if c.maxSendBytes == compressingSentinel {
			l.arena.flushQueue.expedite(c)
			return l.sendCompressing(c, msg, urgent)
		}
		if !l.admitMessage(c, n, len(msg), urgent) {
			return false
		}
	}

	start := uint32(len(l.arena.buf))
	l.arena.buf = appendFrame(l.arena.buf, c.encoding, msg)
	l.arena.pushExpedited(c, start)
	return true
}

// Fanout implements Loop.
func (l *loop) Fanout(cs []ConnID, msg []byte) {
	l.flushIfArenaFull(len(msg))
	if l.arena.flushQueue.isBehind {
		l.countFanout(len(cs), len(msg))
	}

	const slots = 8 // a power of two, so that the index needs no bounds check
	const _ = uint(slots - encodingCount)
	var copies [slots]struct{ start, end uint32 }

	for i, id := range cs {
		c := l.connTable.findOpen(id)
		if c == nil {
			continue
		}

		r := &copies[c.encoding%slots]
		if r.end == 0 {
			r.start = uint32(len(l.arena.buf))
			l.arena.buf = appendFrame(l.arena.buf, c.encoding, msg)
			r.end = uint32(len(l.arena.buf))
		}

		n := int(r.end - r.start)
		if c.queuedBytes+n > l.maxFastPathBytes || len(msg) > c.maxSendBytes {
			if c.maxSendBytes == compressingSentinel {
				// Limit the capacity, because keeping cap(cs) in this loop would cost an
				// instruction per connection.
				l.fanoutCompressing(cs[i:len(cs):len(cs)], msg)
				return
			}
			if !l.admitMessage(c, n, len(msg), false) {
				continue
			}
		}
		l.arena.push(c, r.start, r.end)
	}
}

func (l *loop) outboxLimit(c *conn) int {
	if c.framing == Link {
		return l.limits.LinkOutboxBytesMax
	}
	return l.limits.OutboxBytesMax
}

// admitMessage reports whether to queue a message that has failed the quick size check in Send or
// Fanout. n is the message's size with framing, and size is its size without. An outbox that is at
// most a quarter full accepts one message of any size. A message of more than half the limit raises
// the limit by its own size, because the client has had no time to read it. A client that is still
// reading gets twice the limit; see doubleOutboxLimit.
//
//go:noinline
func (l *loop) admitMessage(c *conn, n, size int, urgent bool) bool {
	if size > c.maxSendBytes {
		l.counters.tooLargeCount++
		return false
	}
	return l.outboxAccepts(c, n, urgent)
}

// outboxAccepts reports whether the outbox of c can take n more bytes. If not, it reports Full to
// the handler.
func (l *loop) outboxAccepts(c *conn, n int, urgent bool) bool {
	bound := l.outboxLimit(c)
	if c.queuedBytes > bound/waitingOutboxDivisor {
		l.arena.flushQueue.expedite(c)
	}

	if l.isOutboxEmpty(c) || (n > bound/2 && c.queuedBytes <= bound/4) {
		if n > bound/2 {
			c.extraOutboxBytes = uint32(n)
		}
		return true
	}

	bound += int(c.extraOutboxBytes)
	if c.keepsPace() {
		// What the publishers have sent before their pause can exceed half of an outbox, and
		// arrives before the client can show progress.
		bound = max(bound, 2*l.outboxLimit(c))
	}
	if urgent {
		bound += bound / 4
	}

	if !c.hasFlag(flagHasBacklog) {
		if c.queuedBytes+n <= bound {
			return true
		}
		// Flush first, because data that the socket accepts no longer counts against the outbox
		// limit.
		l.flushConn(c)
		if c.state != stateOpen {
			return false
		}
	}

	if l.isOutboxEmpty(c) {
		return true
	}
	if c.queuedBytes+n <= bound || l.admitSecondHugeMessage(c, n) {
		if urgent || !l.isOverOutboxShare(c) {
			return true
		}
		l.server.outboxRefusedMessages.Add(1)
	}

	l.counters.droppedCount++
	if !c.hasFlag(flagHalfFull) { // mark the outbox as half full, so that Drained is reported later
		l.becomeHalfFull(c)
	}
	l.handler.Pressure(c.id(), Full)
	return false
}

// admitSecondHugeMessage reports whether to accept a second message of more than half the outbox
// limit while the first is still queued, and raises the limit if so. It accepts the message only if
// the client is reading. Backpressure cannot prevent the second message, because a sender is paused
// only after it has sent to a half-full outbox.
func (l *loop) admitSecondHugeMessage(c *conn, n int) bool {
	bound := l.outboxLimit(c)
	isSecondHugeMessage := n > bound/2 && c.queuedBytes <= int(c.extraOutboxBytes)+bound/4
	if !isSecondHugeMessage || !c.hasFlag(flagHalfFull) || c.framing == Link {
		return false
	}

	m := &c.outputBacklog.readMeter
	if m.secondHugeMessageAdmitted ||
		(!l.reportSendingInSlowStart(c, l.measureReadProgress(c)) && m.countsAsReadingUntil <= l.now) {
		return false
	}

	m.secondHugeMessageAdmitted = true
	c.extraOutboxBytes += uint32(n)
	return true
}

// isOutboxEmpty reports whether the outbox of c is empty. If goroutines serve c, up to
// writerAllowanceBytes count as empty.
func (l *loop) isOutboxEmpty(c *conn) bool {
	return c.queuedBytes == 0 || (c.fd < 0 && c.queuedBytes <= writerAllowanceBytes)
}

// Queued implements Loop.
func (l *loop) Queued(id ConnID) int {
	if c := l.connTable.find(id); c != nil {
		return c.queuedBytes
	}
	return 0
}

// flushConn writes the output that c has queued in the arena. Output that the socket does not
// accept now is copied to the connection's backlog, conn.outputBacklog.
func (l *loop) flushConn(c *conn) {
	if c.state == stateFree || c.state == stateDead {
		return
	}

	if c.firstRangeIndex != 0 {
		l.arena.ranges[c.lastRangeIndex].endOffset = c.lastRangeEndOffset
		if c.framing == WebSocketBatched && !c.hasFlag(flagUnbatched) {
			l.arena.frameBatches(c)
		}

		head := c.firstRangeIndex
		c.lastFlushTick = uint16(l.timerWheel.lastExpiredTick)
		c.firstRangeIndex = 0
		c.lastRangeIndex = 0
		c.lastRangeEndOffset = 0

		if s := c.tlsAdapter(); s != nil {
			l.writeRangesTLS(c, s, head)
		} else if c.hasFlag(flagHasBacklog) {
			l.appendRangesToBacklog(c, head, 0)
		} else if c.fd < 0 {
			l.writeRangesToStream(c, head)
		} else {
			l.writeRanges(c, head)
		}
	}

	if c.fd < 0 {
		l.passBacklogToWriter(c)
	}
	if c.state == stateClosing && c.queuedBytes == 0 {
		l.shutdownWrite(c)
	}
}

// writeRanges writes the list of arena ranges that starts at index head to the socket, and adds the
// unwritten rest to the backlog.
func (l *loop) writeRanges(c *conn, head uint32) {
	for head != 0 {
		first := head
		var total, n int
		var err error
		if r := l.arena.ranges[head]; r.nextIndex == 0 {
			head = 0
			total = int(r.endOffset - r.start)
			if c.hasFlag(flagEOF) && c.state == stateClosing {
				n, err = writeLastFD(int(c.fd), l.arena.buf[r.start:r.endOffset])
			} else {
				n, err = writeFD(int(c.fd), l.arena.buf[r.start:r.endOffset])
			}
		} else {
			head, total = l.arena.fillIovecs(head)
			n, err = writevFD(int(c.fd), l.arena.iovecs)
		}

		l.counters.writeCount++
		if err != nil && !l.postponesWriteError(c) {
			l.closeNow(c, err)
			return
		}

		c.accountSentBytes(n)
		l.counters.bytesOut += uint64(n)
		if n < total {
			l.appendRangesToBacklog(c, first, n)
			return
		}
	}
}

// onBacklogGrown charges the growth of c's backlog (its unsent output) to the node's outbox budget,
// and queues backpressure notifications. It may close c if the budget is exceeded.
func (l *loop) onBacklogGrown(c *conn) {
	b := l.backlogOf(c)
	l.chargeBacklog(c)
	l.enforceOutboxBudget(c)
	l.updateFastPathLimit()
	if c.state == stateDead {
		return
	}

	if c.fd >= 0 {
		c.flags |= flagHasBacklog
		l.updatePolledEvents(c)
		if c.state == stateDead {
			return
		}
	}

	l.measurePace(c, 0)
	if !c.hasFlag(flagHalfFull) && (c.queuedBytes > l.outboxLimit(c)/2 || l.shouldReportHalfFullEarly(c)) {
		l.becomeHalfFull(c)
		l.reportPressure(c, HalfFull)
		l.reportSendingInSlowStart(c, l.measureReadProgress(c))
	}

	if c.hasFlag(flagNearlyFull) || c.framing == Link {
		return
	}

	readsTooLittle := c.readProgressBytes > 0 && b.readMeter.countsAsReadingUntil <= l.now
	if readsTooLittle && c.queuedBytes > l.outboxLimit(c)/4*3 {
		c.flags |= flagNearlyFull
		l.reportPressure(c, NearlyFull)
	}
}

// onWritable is called when the socket of c can accept output again.
func (l *loop) onWritable(c *conn) {
	if b := c.outputBacklog; b != nil {
		s := c.tlsAdapter()
		if s != nil {
			l.writeBacklogTLS(c, s)
		} else {
			l.writeBacklog(c)
		}
		if c.state == stateDead || len(b.unwrittenSegments()) > 0 || (s != nil && s.unsentCiphertext != nil) {
			return
		}
		l.dropBacklog(c)
	}

	c.flags &^= flagHasBacklog
	l.updatePolledEvents(c)
	if c.state == stateClosing && c.queuedBytes == 0 {
		l.shutdownWrite(c)
	}
}

// writeBacklog writes as much of the backlog as the socket accepts.
func (l *loop) writeBacklog(c *conn) {
	pending := c.outputBacklog.unwrittenSegments()
	l.arena.iovecs = l.arena.iovecs[:0]
	for _, s := range pending[:min(len(pending), maxIovecs)] {
		l.arena.iovecs = append(l.arena.iovecs, iovecOf(s.bytes()))
	}

	n, err := writevFD(int(c.fd), l.arena.iovecs)
	clear(l.arena.iovecs)
	l.counters.writeCount++
	if err != nil {
		l.closeNow(c, err)
		return
	}

	l.advanceBacklog(c.outputBacklog, n)
	l.onBacklogWritten(c, n)
}

// onBacklogWritten accounts for n bytes of the backlog that the socket has accepted.
func (l *loop) onBacklogWritten(c *conn, n int) {
	c.accountSentBytes(n)
	c.lastWriteTick = tickOf(l.now)
	l.counters.bytesOut += uint64(n)
	l.chargeBacklog(c)

	m := &c.outputBacklog.readMeter
	m.socketAcceptedBytes += int64(n)
	l.measurePace(c, n)

	if c.extraOutboxBytes != 0 && c.queuedBytes <= l.outboxLimit(c)/4 {
		c.extraOutboxBytes = 0
		m.secondHugeMessageAdmitted = false
	}

	if !c.hasFlag(flagHalfFull) {
		return
	}
	if c.queuedBytes <= m.drainedThresholdBytes {
		l.becomeDrained(c)
		return
	}

	if s := c.stream(); s != nil && !s.socketWasFull {
		l.reportPressure(c, Sending)
	}

	position, _ := l.sentBacklogBytes(c)
	l.recordReadProgress(c, position)
}

func (l *loop) becomeDrained(c *conn) {
	c.flags &^= flagHalfFull | flagNearlyFull
	c.readProgressBytes = 0
	l.halfFullConns.remove(c)
	l.reportPressure(c, Drained)
}

// syncBudgets adds the change in this loop's buffered input to the node's total. It also updates
// the limits that depend on the node's memory usage.
func (l *loop) syncBudgets() {
	l.publishInputBytes()
	l.updateReadLimit()
	l.updateFastPathLimit()
}
