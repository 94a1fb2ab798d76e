package transport

import "math"

// A write to a socket takes several microseconds, so a broadcast to 20,000 clients would block the
// loop for a fifth of a second. A flush therefore ends after a limited time, and the connections
// that it has not reached wait in the flush queue, oldest first. Their output stays in the arena,
// where they share it. Later events join that output, so the further a loop falls behind, the more
// events share one write.
//
// Only the output of Fanout and SendWithEvents waits. A connection with any other output is
// expedited: the next flush writes everything that it has queued, in order. That covers links,
// responses, invocations, pings and close frames.
//
// A round is one pass over the connections that were in the queue when it began. Afterwards no
// connection refers to the output from before that time, so the arena never holds more than the
// output of two rounds.

const (
	// A flush writes to at least minFlushConns connections, or at least minFlushBytes. That takes
	// about a millisecond.
	minFlushConns = 128
	minFlushBytes = 4 << 20
	// flushesPerClockCheck is how many connections are flushed between two checks of the flush's
	// limits.
	flushesPerClockCheck = 16

	// maxWaitingMemoryBytes limits the memory of a loop's arena beyond arenaFlushBytes. All loops
	// together may also use at most an eighth of Limits.NodeOutboxBytesMax. At the limit, a flush
	// writes to all connections.
	maxWaitingMemoryBytes = 64 << 20
)

// flushQueue holds the connections that have output in the arena.
type flushQueue struct {
	slots []uint32 // slots[next:] are waiting, oldest first; each has flagInFlushQueue and is listed once
	next  int
	// expeditedSlots are the connections that the next flush writes first. They keep their places
	// in slots.
	expeditedSlots []uint32

	isBehind     bool // the last flush has left connections waiting
	round        flushRound
	chargedBytes int64 // the memory of the arena that is charged to the outbox budget
}

// flushRound describes the current round. It is valid while flushQueue.isBehind is set.
type flushRound struct {
	// the lengths of flushQueue.slots, arena.buf and arena.ranges when the round began
	slotCount, bufBytes, rangeCount int

	fanoutBytes   int64 // the output that Fanout has queued during the round, counted once per receiver
	overloadLevel int   // see outbox_overload.go
}

// add appends c to the queue, unless it is already waiting.
func (q *flushQueue) add(c *conn) {
	if !c.hasFlag(flagInFlushQueue) {
		c.flags |= flagInFlushQueue
		q.slots = append(q.slots, c.slot)
	}
}

// expedite makes the next flush write the output of c, however many connections are waiting.
func (q *flushQueue) expedite(c *conn) {
	if !c.isExpedited {
		c.isExpedited = true
		q.expeditedSlots = append(q.expeditedSlots, c.slot)
	}
}

func (q *flushQueue) isEmpty() bool { return len(q.slots) == 0 && len(q.expeditedSlots) == 0 }

// SendWithEvents is like [Loop.Send], but a saturated loop may leave the message waiting, as it
// does with events. If the Loop is implemented outside this package, it calls Send.
func SendWithEvents(on Loop, id ConnID, msg []byte, urgent bool) bool {
	l, ok := on.(*loop)
	if !ok {
		return on.Send(id, msg, urgent)
	}

	c := l.connTable.findOpen(id)
	if c == nil {
		return false
	}

	wasExpedited := c.isExpedited
	queued := l.Send(id, msg, urgent)
	if !wasExpedited && c.state == stateOpen && c.queuedBytes <= l.outboxLimit(c)/waitingOutboxDivisor {
		c.isExpedited = false // the flush skips its entry in expeditedSlots
	}
	return queued
}

// flush writes the queued output, with one system call per connection, until its time is used up.
func (l *loop) flush() { l.flushAtLeast(minFlushConns, minFlushBytes) }

// flushAll writes the output of all connections and empties the arena.
func (l *loop) flushAll() { l.flushAtLeast(math.MaxInt, math.MaxUint64) }

// flushAtLeast writes to the expedited connections, and then to the waiting ones. It checks the
// time only after the given number of waiting connections or bytes.
func (l *loop) flushAtLeast(conns int, bytes uint64) {
	q := &l.arena.flushQueue
	for i := 0; i < len(q.expeditedSlots); i++ {
		if c := l.connTable.connAt(q.expeditedSlots[i]); c.isExpedited {
			c.isExpedited = false
			l.flushConn(c)
		}
	}
	q.expeditedSlots = q.expeditedSlots[:0]

	bytesBefore := l.counters.bytesOut
	deadline := int64(0)
	for n := 0; q.next < len(q.slots); {
		c := l.connTable.connAt(q.slots[q.next])
		q.next++
		c.flags &^= flagInFlushQueue
		if c.firstRangeIndex == 0 {
			continue
		}

		l.flushConn(c)
		n++
		if n%flushesPerClockCheck != 0 || (n < conns && l.counters.bytesOut-bytesBefore < bytes) ||
			q.next == len(q.slots) {
			continue
		}

		now := Nanotime()
		if deadline == 0 {
			deadline = l.flushDeadline(now)
		}
		if now >= deadline {
			l.leaveRestWaiting()
			return
		}
	}

	l.arena.reset()
	if q.isBehind {
		l.endRound()
		q.isBehind = false
		l.chargeArena(0)
	}

	if cap(l.tlsBuffers.outgoingCiphertext)+cap(l.tlsBuffers.plaintext) > 2*maxIdleArenaBytes {
		l.tlsBuffers.outgoingCiphertext = nil
		l.tlsBuffers.plaintext = nil
	}
}

// flushDeadline returns when a flush ends that has done its minimum at the time now. A flush gets
// about half as much time as the iteration's input, because reading more per write is what lets a
// saturated loop keep up. It gets more once the output is growing too fast.
func (l *loop) flushDeadline(now int64) int64 {
	const minimumFlushNanos = 1e6 // the approximate time that the flush has already taken
	inputNanos := min(now-l.now-minimumFlushNanos, 2*int64(l.limits.IterationTime))
	if l.arena.flushQueue.round.overloadLevel > 0 {
		return now + 2*inputNanos
	}
	return now + inputNanos/2
}

// leaveRestWaiting ends a flush that has not reached all connections.
func (l *loop) leaveRestWaiting() {
	a := &l.arena
	q := &l.arena.flushQueue
	if !q.isBehind || q.next >= q.round.slotCount {
		if q.isBehind {
			a.dropFinishedRound(&l.connTable)
			l.endRound()
		}
		q.isBehind = true
		q.round = flushRound{slotCount: len(q.slots), bufBytes: len(a.buf), rangeCount: len(a.ranges)}
	}

	if a.memoryBytes() > arenaFlushBytes+l.maxWaitingMemory() {
		l.flushAll()
		return
	}

	a.earlyFlushAt = len(a.buf) + arenaFlushBytes
	l.chargeArena(int64(max(a.memoryBytes()-arenaFlushBytes, 0)))
}

// endRound lifts the limit that the round has put on publishers.
func (l *loop) endRound() {
	r := &l.arena.flushQueue.round
	if r.overloadLevel > 0 {
		l.notifications = append(l.notifications, notification{kind: notifyOverload})
	}
	*r = flushRound{}
}

// maxWaitingMemory returns how many bytes the arena may hold beyond arenaFlushBytes.
func (l *loop) maxWaitingMemory() int {
	return int(min(l.limits.NodeOutboxBytesMax/8/int64(l.server.cfg.Loops), maxWaitingMemoryBytes))
}

// chargeArena sets how much of the outbox budget the arena uses. No realm or user is charged,
// because no client is at fault for output that the loop has not written.
func (l *loop) chargeArena(bytes int64) {
	q := &l.arena.flushQueue
	if delta := bytes - q.chargedBytes; delta != 0 {
		q.chargedBytes = bytes
		l.server.outboxLedger.totalBytes.Add(delta)
		l.server.unsentBytes.Add(delta)
	}
}

// flushIfArenaFull flushes early if n more bytes would add more than arenaFlushBytes to the arena
// since the last flush.
func (l *loop) flushIfArenaFull(n int) {
	if len(l.arena.buf)+n > l.arena.earlyFlushAt {
		l.flushEarly()
	}
}

// flushEarly is not inlined, so that flushIfArenaFull is.
//
//go:noinline
func (l *loop) flushEarly() {
	if len(l.arena.buf) > arenaStartOffset {
		l.flush()
	}
}
