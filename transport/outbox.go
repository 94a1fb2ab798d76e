package transport

// NearlyFull means that the outbox is above three quarters of its limit, and the remote end has
// read some data since HalfFull but not enough for Draining.
const NearlyFull Level = Draining + 1

// Sending means that the backlog is waiting for this node's writer goroutine or for the network, so
// the speed of the remote end is still unknown.
const Sending Level = Gorged + 1

// Unproven means that the backlog is too young to tell whether the client is stuck: a program that reads
// slowly reopens its TCP window only in large steps. It is reported only with Config.ReportsUnproven.
const Unproven Level = Sending + 1

// inHandBytes may be queued for a goroutine connection and its outbox still counts as empty: they are most
// likely what its writer has in hand, which does not mean that the socket is full.
const inHandBytes = 128 << 10

// Send implements Loop.
func (l *loop) Send(id ConnID, msg []byte, urgent bool) bool {
	c := l.table.opened(id)
	if c == nil {
		return false
	}
	l.makeRoom(len(msg))
	n := encodedLen(c.enc, len(msg))
	if c.queued+n > l.outMax || len(msg) > c.peerMax {
		if c.peerMax == viaCompression {
			return l.sendCompressing(c, msg, urgent)
		}
		if !l.admit(c, n, len(msg), urgent) {
			return false
		}
	}
	start := uint32(len(l.arena.buf))
	l.arena.buf = appendFrame(l.arena.buf, c.enc, msg)
	l.arena.push(c, start, uint32(len(l.arena.buf)))
	return true
}

// Fanout implements Loop.
func (l *loop) Fanout(cs []ConnID, msg []byte) {
	l.makeRoom(len(msg))
	const slots = 8 // a power of two, so that the index needs no bounds check
	const _ = uint(slots - encodings)
	var copies [slots]struct{ start, end uint32 }
	for i, id := range cs {
		c := l.table.opened(id)
		if c == nil {
			continue
		}
		r := &copies[c.enc%slots]
		if r.end == 0 {
			r.start = uint32(len(l.arena.buf))
			l.arena.buf = appendFrame(l.arena.buf, c.enc, msg)
			r.end = uint32(len(l.arena.buf))
		}
		n := int(r.end - r.start)
		if c.queued+n > l.outMax || len(msg) > c.peerMax {
			if c.peerMax == viaCompression {
				l.fanoutCompressing(cs[i:len(cs):len(cs)], msg) // keeping cap(cs) costs an instruction per connection
				return
			}
			if !l.admit(c, n, len(msg), false) {
				continue
			}
		}
		l.arena.push(c, r.start, r.end)
	}
}

// makeRoom flushes early when the arena has become large.
func (l *loop) makeRoom(n int) {
	if len(l.arena.buf) > arenaStart && len(l.arena.buf)+n > arenaBytesFlush {
		l.flush()
	}
}

func (l *loop) boundOf(c *conn) int {
	if c.framing == Link {
		return l.limits.LinkOutboxBytesMax
	}
	return l.limits.OutboxBytesMax
}

// admit judges a message that is not obviously within bounds. An outbox that is a quarter full or less takes
// any one message. A huge message, of more than half of the bound, does not count against the messages behind
// it, because the client has had no time to read it. A client that reads of its backlog has twice the bound
// until that has drained, see doubleBound.
//
//go:noinline
func (l *loop) admit(c *conn, n, size int, urgent bool) bool {
	if size > c.peerMax {
		l.counters.tooLarge++
		return false
	}
	return l.accepts(c, n, urgent)
}

// accepts is the part of admit that concerns the outbox.
func (l *loop) accepts(c *conn, n int, urgent bool) bool {
	bound := l.boundOf(c)
	if l.empty(c) || n > bound/2 && c.queued <= bound/4 {
		if n > bound/2 {
			c.huge = uint32(n)
		}
		return true
	}
	bound += int(c.huge)
	if urgent {
		bound += bound / 4
	}
	if !c.has(flagUnsent) {
		if c.queued+n <= bound {
			return true
		}
		// The socket was not asked yet: what it takes now does not count.
		l.flushConn(c)
		if c.state != stateOpen {
			return false
		}
	}
	if l.empty(c) {
		return true
	}
	if c.queued+n <= bound || l.takesSecondHuge(c, n) {
		if urgent || !l.shutOut(c) {
			return true
		}
		l.server.outboxRefused.Add(1)
	}
	l.counters.dropped++
	if !c.has(flagHalf) { // so that Drained follows
		l.becomeHalfFull(c)
	}
	l.h.Pressure(c.id(), Full)
	return false
}

// takesSecondHuge raises the limit for a huge message behind another one, if the client reads. The sender could not avoid it,
// because it is paused only when it sends to an outbox that is already half full.
func (l *loop) takesSecondHuge(c *conn, n int) bool {
	bound := l.boundOf(c)
	if n <= bound/2 || c.queued > int(c.huge)+bound/4 || !c.has(flagHalf) || c.framing == Link {
		return false
	}
	m := &c.out.meter
	if m.secondHuge || !l.warmingUp(c, l.measure(c)) && m.creditTo <= l.now {
		return false
	}
	m.secondHuge = true
	c.huge += uint32(n)
	return true
}

// empty reports whether the outbox takes any one message. What a writer goroutine holds does not count: it
// says nothing about the socket.
func (l *loop) empty(c *conn) bool {
	return c.queued == 0 || c.fd < 0 && c.queued <= inHandBytes
}

// Queued implements Loop.
func (l *loop) Queued(id ConnID) int {
	if c := l.table.find(id); c != nil {
		return c.queued
	}
	return 0
}

// flush writes what this turn has queued: one system call per connection, then the arena is empty.
func (l *loop) flush() {
	for i := 0; i < len(l.arena.dirty); i++ {
		c := l.table.at(l.arena.dirty[i])
		if c.has(flagDirty) {
			c.flags &^= flagDirty
			l.flushConn(c)
		}
	}
	l.arena.reset()
	if cap(l.tls.out)+cap(l.tls.plain) > 2*arenaBytesKeep {
		l.tls.out, l.tls.plain = nil, nil
	}
}

// flushConn writes the ranges of c, or appends them to what the socket has not taken yet.
func (l *loop) flushConn(c *conn) {
	if c.state == stateFree || c.state == stateDead {
		return
	}
	if c.head != 0 {
		l.arena.ranges[c.tail].end = c.tailEnd
		if c.framing == WebSocketBatched && !c.has(flagPlain) {
			l.headBatch(c)
		}
		head := c.head
		c.head, c.tail, c.tailEnd = 0, 0, 0
		if s := c.seam(); s != nil {
			l.seal(c, s, head)
		} else if c.has(flagUnsent) || c.fd < 0 {
			l.keepUnsent(c, head, 0)
		} else {
			l.writeRanges(c, head)
		}
	}
	if c.fd < 0 {
		l.handOver(c)
	}
	if c.state == stateClosing && c.queued == 0 {
		l.drainedClose(c)
	}
}

// headBatch puts one WebSocket header in front of all messages that c sends in this turn.
func (l *loop) headBatch(c *conn) {
	n := 0
	for at := c.head; at != 0; at = l.arena.ranges[at].next {
		n += int(l.arena.ranges[at].end - l.arena.ranges[at].start)
	}
	start := len(l.arena.buf)
	l.arena.buf = appendHeader(l.arena.buf, c.opcode, n)
	l.arena.ranges = append(l.arena.ranges, arenaRange{start: uint32(start), end: uint32(len(l.arena.buf)), next: c.head})
	c.head = uint32(len(l.arena.ranges) - 1)
	c.queued += len(l.arena.buf) - start
}

// endBatch closes the batch that c sends in this turn: what follows, to its end, is no part of one. It is not
// written yet: what the other end is told of its end must not overtake what Turn hands over.
func (l *loop) endBatch(c *conn) {
	if c.head != 0 && !c.has(flagPlain) {
		l.arena.ranges[c.tail].end = c.tailEnd
		l.headBatch(c)
	}
	c.flags |= flagPlain
}

// writeRanges hands the ranges from head on to the kernel.
func (l *loop) writeRanges(c *conn, head uint32) {
	for head != 0 {
		first := head
		var total, n int
		var err error
		if r := l.arena.ranges[head]; r.next == 0 {
			head, total = 0, int(r.end-r.start)
			n, err = writeFD(int(c.fd), l.arena.buf[r.start:r.end])
		} else {
			head, total = l.arena.gather(head)
			n, err = writevFD(int(c.fd), l.arena.iovs)
		}
		l.counters.writes++
		if err != nil {
			l.finish(c, err)
			return
		}
		c.left(n)
		l.counters.bytesOut += uint64(n)
		if n < total {
			l.keepUnsent(c, first, n)
			return
		}
	}
}

// keptUnsent accounts for a backlog that has grown. It closes c if that exceeds the node's budget and c has to pay.
func (l *loop) keptUnsent(c *conn) {
	b := l.backlogOf(c)
	l.settle(c)
	l.relieveOutbox(c)
	l.setOutMax()
	if c.state == stateDead {
		return
	}
	if c.fd >= 0 {
		c.flags |= flagUnsent
		l.interest(c)
		if c.state == stateDead {
			return
		}
	}
	if !c.has(flagHalf) && (c.queued > l.boundOf(c)/2 || l.pacedEarly(c)) {
		l.becomeHalfFull(c)
		l.notes = append(l.notes, note{kind: noteHalfFull, id: c.id()})
		l.warmingUp(c, l.measure(c))
		l.unproven(c)
	}
	if !c.has(flagNearly) && c.progress > 0 && c.queued > l.boundOf(c)/4*3 && b.meter.creditTo <= l.now && c.framing != Link {
		c.flags |= flagNearly
		l.notes = append(l.notes, note{kind: noteNearlyFull, id: c.id()})
	}
}

// writable is called when the kernel accepts bytes of c again.
func (l *loop) writable(c *conn) {
	if b := c.out; b != nil {
		s := c.seam()
		if s != nil {
			l.writableSealed(c, s)
		} else {
			l.writeBacklog(c)
		}
		if c.state == stateDead || len(b.pending()) > 0 || s != nil && s.rest != nil {
			return
		}
		l.dropBacklog(c)
	}
	c.flags &^= flagUnsent
	l.interest(c)
	if c.state == stateClosing && c.queued == 0 {
		l.drainedClose(c)
	}
}

// writeBacklog offers the backlog to the kernel.
func (l *loop) writeBacklog(c *conn) {
	pending := c.out.pending()
	l.arena.iovs = l.arena.iovs[:0]
	for _, s := range pending[:min(len(pending), iovecsMax)] {
		l.arena.iovs = append(l.arena.iovs, iovecOf(s.bytes()))
	}
	n, err := writevFD(int(c.fd), l.arena.iovs)
	clear(l.arena.iovs)
	l.counters.writes++
	if err != nil {
		l.finish(c, err)
		return
	}
	l.advance(c.out, n)
	l.wrote(c, n)
}

// wrote accounts for n bytes of the backlog that the socket has accepted.
func (l *loop) wrote(c *conn, n int) {
	c.left(n)
	c.moved = tickOf(l.now)
	l.counters.bytesOut += uint64(n)
	l.settle(c)
	m := &c.out.meter
	m.accepted += int64(n)
	if c.huge != 0 && c.queued <= l.boundOf(c)/4 {
		c.huge = 0
		m.secondHuge = false
	}
	if !c.has(flagHalf) {
		return
	}
	if c.queued <= m.drainedAt {
		l.becomeDrained(c)
		return
	}
	if s := c.stream(); s != nil && !s.full {
		l.notes = append(l.notes, note{kind: noteSending, id: c.id()})
	}
	position, _ := l.readPosition(c)
	l.progressTo(c, position)
}

func (l *loop) becomeDrained(c *conn) {
	c.flags &^= flagHalf | flagNearly
	c.progress = 0
	l.readers.remove(c)
	l.notes = append(l.notes, note{kind: noteDrained, id: c.id()})
}

// share exchanges the state of the node's budgets with the other loops.
func (l *loop) share() {
	l.shareInput()
	l.setOutMax()
}
