package transport

import "math"

// A loop normally reads its ready sockets in the poller's order. When thousands of publishers send more than it can
// handle, one pass over them takes seconds, and every other client waits for that pass too. Once input accumulates,
// the loop therefore works in rounds. A client is read as soon as it is ready, until it has published in the current round.
// Its further input stays in the kernel, and the client waits in the publisher queue, oldest first. The poller then
// reports only clients that publish rarely or never.
//
// The queue also controls admission. While the node has a backlog of events that it has already accepted, the queue gets
// only a small share of the loop's time. Otherwise the local publishers would keep the mailboxes full, and the links
// from other nodes would never make progress.

const (
	// inputLagTurns is the multiple of Limits.TurnTime for which a loop may be behind with its input before it starts the
	// publisher queue. That is 100 ms by default.
	inputLagTurns = 20
	// backloggedMessagesPerRead is the average number of messages per read from which the queue starts. With fewer, input
	// does not accumulate, and the queue would only delay the clients that happen to publish twice.
	backloggedMessagesPerRead = 3
	// firstReadBytes is the size of the read that shows whether a client publishes. It is small, because the other clients
	// wait until each publisher has had it.
	firstReadBytes = 512
	// Each waiting publisher may read an equal share of publisherRoundBytes in its turn, and at least minReadBytes.
	publisherRoundBytes = 8 << 20
	// During a backlog, the queue rests for backlogRestFactor iterations after each one that serves it, and for that
	// multiple of the time that it has taken. It never stops entirely, because other nodes may cause the backlog.
	backlogRestFactor = 7
	// backlogRecheckNanos is how soon a resting queue checks whether the backlog has ended.
	backlogRecheckNanos = 1e6
)

// Admission is an optional interface of a [Handler] that lets an overloaded loop serve other clients ahead of its
// publishers. Its methods must not call the Loop.
type Admission interface {
	// Publications returns the number of publications that the handler has received from this loop's clients.
	Publications() uint64
	// HasBacklog reports whether so much accepted work is waiting on any loop that publishers should be read slowly.
	HasBacklog() bool
}

// publisherQueue holds the publishers that wait for their turn to be read.
type publisherQueue struct {
	isActive   bool
	caughtUpAt int64 // the last iteration that was not behind with its input

	conns []ConnID // conns[next:] are waiting, oldest first; each has isInPublisherQueue set
	next  int

	round          uint32 // the number of the current round; never 0 while the queue is active
	roundEnd       int    // the length of conns when the round began
	roundStartedAt int64

	restUntil      int64 // while there is a backlog, the queue is not served before this time
	restIterations int   // nor before this many more iterations
	isResting      bool  // the last iteration has skipped the queue
	linksAreBehind bool  // this iteration has left input on a link
}

func (q *publisherQueue) waitingCount() int { return len(q.conns) - q.next }

// isReady reports whether the next iteration should start without waiting.
func (q *publisherQueue) isReady() bool { return q.waitingCount() > 0 && !q.isResting }

// recheckAt returns when a resting queue needs another iteration, or 0.
func (q *publisherQueue) recheckAt(now int64) int64 {
	if q.isResting {
		return now + backlogRecheckNanos
	}
	return 0
}

// readLimit returns the most that the next read may take from a client while the queue is active.
func (q *publisherQueue) readLimit(c *conn) int {
	switch {
	case c.publishedInRound != 0:
		return max(publisherRoundBytes/(q.waitingCount()+1), minReadBytes)
	case !c.hadFirstRead && c.state == stateOpen:
		return firstReadBytes
	}
	return math.MaxInt
}

func (l *loop) inputLagLimit() int64 { return inputLagTurns * int64(l.limits.TurnTime) }

// isInputBehind reports whether the iteration has left ready sockets unread, or the buffered input of many connections.
func (l *loop) isInputBehind() bool {
	return l.poller.isSaturated() || len(l.deferredSlots) > eventsPerClockCheck
}

// schedulePublishers starts, serves or stops the publisher queue. It is called after the iteration has read the
// given number of messages from the given number of ready sockets.
func (l *loop) schedulePublishers(messages uint64, sockets int) {
	q := &l.publishers
	isBehind := l.isInputBehind()
	if !isBehind {
		q.caughtUpAt = l.now
	}
	switch {
	case q.isActive:
		l.readWaitingPublishers()
		if q.next >= q.roundEnd && (!isBehind || q.roundEnd > 0) {
			l.endPublisherRound()
		}
	case isBehind && l.now-max(q.caughtUpAt, l.timing.lastWokeAt) > l.inputLagLimit() && l.optionalHandlers.admission != nil &&
		messages >= backloggedMessagesPerRead*uint64(max(sockets, eventsPerClockCheck)):
		q.isActive = true
		q.beginRound(l.now)
	}
}

func (q *publisherQueue) beginRound(now int64) {
	q.conns, q.next = q.conns[:copy(q.conns, q.conns[q.next:])], 0
	q.round, q.roundEnd, q.roundStartedAt = max(q.round+1, 1), len(q.conns), now
}

// endPublisherRound begins the next round, or stops the queue if the loop keeps up without it.
func (l *loop) endPublisherRound() {
	q := &l.publishers
	isShort := l.now-q.roundStartedAt < l.inputLagLimit()/2 && q.waitingCount() <= q.roundEnd
	if q.caughtUpAt < q.roundStartedAt || q.waitingCount() > 0 && !isShort {
		q.beginRound(l.now)
		return
	}
	for q.waitingCount() > 0 {
		if c := l.nextWaitingPublisher(); c != nil {
			l.releasePublisher(c)
		}
	}
	*q = publisherQueue{caughtUpAt: l.now, round: q.round, conns: q.conns[:0]}
}

// readOrQueue handles a readable socket while the publisher queue is active.
func (l *loop) readOrQueue(c *conn) {
	switch {
	case c.state != stateOpen || c.framing == Link || !c.acceptsInput():
		l.onReadable(c)
	case c.publishedInRound == l.publishers.round || c.isInPublisherQueue:
		l.queuePublisher(c)
	default:
		l.readAndMarkPublisher(c)
	}
}

// resumeOrQueue handles deferred input while the publisher queue is active. Publishers that have been paused together
// are also resumed together, so they return through the queue.
func (l *loop) resumeOrQueue(c *conn) {
	switch {
	case !c.hasFlag(flagInputDeferred):
	case c.state != stateOpen || c.framing == Link || c.fd < 0:
		l.resumeInput(c)
	case c.publishedInRound != 0 || c.isInPublisherQueue:
		l.queuePublisher(c)
	default:
		l.readAndMarkPublisher(c)
	}
}

func (l *loop) queuePublisher(c *conn) {
	if !c.isInPublisherQueue {
		c.isInPublisherQueue = true
		l.publishers.conns = append(l.publishers.conns, c.id())
	}
	c.flags |= flagReadDisarmed
	l.updatePolledEvents(c)
}

// readAndMarkPublisher delivers the deferred input of c or else reads from it once, and records whether c has
// published. It reports whether c is a publisher that probably has more input.
func (l *loop) readAndMarkPublisher(c *conn) (hasMore bool) {
	handler := l.optionalHandlers.admission
	publications, messagesIn, bytesIn, limit := handler.Publications(), l.counters.messagesIn, l.counters.bytesIn, l.readLimit(c)
	if c.hasFlag(flagInputDeferred) {
		l.resumeInput(c)
	} else {
		l.onReadable(c)
	}
	c.hadFirstRead = true
	switch {
	case handler.Publications() != publications:
		c.publishedInRound = l.publishers.round
	case l.counters.messagesIn != messagesIn:
		c.publishedInRound = 0
	}
	return c.publishedInRound != 0 && l.counters.bytesIn-bytesIn == uint64(limit)
}

// readWaitingPublishers gives the waiting publishers their turns for one Limits.TurnTime, unless the queue has to rest.
func (l *loop) readWaitingPublishers() {
	q := &l.publishers
	q.isResting = false
	if q.waitingCount() == 0 {
		return
	}
	start := Nanotime()
	if (start < q.restUntil || q.restIterations > 0) && (q.linksAreBehind || l.optionalHandlers.admission.HasBacklog()) {
		q.isResting, q.restIterations = true, max(q.restIterations-1, 0)
		return
	}
	now := start
	l.iterationDeadline = start + int64(l.limits.TurnTime)
	for end := len(q.conns); q.next < end && now <= l.iterationDeadline; now = Nanotime() {
		c := l.nextWaitingPublisher()
		if c == nil {
			continue
		}
		if l.mayRead(c) && l.readAndMarkPublisher(c) && l.mayRead(c) {
			l.queuePublisher(c) // saves the system calls that would add it to the poller and remove it again
		} else {
			l.releasePublisher(c)
		}
		l.deliverNotifications()
	}
	q.restUntil, q.restIterations = now+backlogRestFactor*(now-start), backlogRestFactor
}

func (l *loop) mayRead(c *conn) bool { return l.isReading(c) && !c.hasFlag(flagPaused) }

// nextWaitingPublisher removes the oldest entry of the queue and returns its connection, or nil if that has closed.
func (l *loop) nextWaitingPublisher() *conn {
	q := &l.publishers
	c := l.connTable.findOpen(q.conns[q.next])
	q.next++
	if c != nil {
		c.isInPublisherQueue = false
	}
	return c
}

// releasePublisher returns c to the poller and, if it has deferred input, to deferredSlots. A paused connection returns to the
// poller in Resume.
func (l *loop) releasePublisher(c *conn) {
	if c.hasFlag(flagInputDeferred) {
		l.deferredSlots = append(l.deferredSlots, c.slot) // a second entry is harmless
	}
	if c.state == stateOpen && !c.hasFlag(flagPaused) {
		c.flags &^= flagReadDisarmed
		l.updatePolledEvents(c)
	}
}
