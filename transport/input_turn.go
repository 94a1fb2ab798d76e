package transport

// Workload is an optional interface of a [Handler] that helps an overloaded loop to share its time
// among the clients. Its methods must not call the Loop.
type Workload interface {
	// HasBacklog reports whether so many accepted messages are waiting on any loop that heavy
	// clients should be read slowly.
	HasBacklog() bool
	// AwaitedResponses returns the number of responses that the handler expects from this loop's
	// clients. A client is not charged for the messages that lower it, because other clients are
	// waiting for them.
	AwaitedResponses() int
}

// Charger is implemented by a [Loop] that shares its time among the clients.
type Charger interface {
	// ChargeDeferred charges the client whose message is being handled for work that will run
	// later, or on another loop or node. It must be called from Handler.Received. unfinished
	// returns the time of all such work that is still waiting. The loop may call it at any time,
	// and reads heavy clients slowly while it exceeds 0.4 Limits.IterationTime.
	ChargeDeferred(nanos int64, unfinished func() int64)
}

// basicWorkload stands in for a handler that does not implement Workload.
type basicWorkload struct{}

func (basicWorkload) HasBacklog() bool      { return false }
func (basicWorkload) AwaitedResponses() int { return 0 }

func workloadOf(h Handler) Workload {
	if w, ok := h.(Workload); ok {
		return w
	}
	return basicWorkload{}
}

// clientTurn measures one read from a client, or one delivery of its buffered input.
type clientTurn struct {
	conn          *conn // nil between turns
	maxNanos      int64
	maxReadBytes  int
	deferredNanos int64
	backlog       func() int64 // set if the turn has deferred work of which too much is unfinished

	// the state at the beginning of the turn
	startedAt        int64
	messagesIn       uint64
	awaitedResponses int
}

// ChargeDeferred implements Charger.
func (l *loop) ChargeDeferred(nanos int64, unfinished func() int64) {
	f := &l.fair
	f.turn.deferredNanos += nanos
	l.iterationDeadline -= nanos + f.batchingNanos
	f.batchingNanos = 0

	if unfinished() > f.times.deferringPass {
		f.turn.backlog = unfinished
		f.backloggedAt = l.now
		f.noteOverload(l.now)
	} else if l.iterationDeadline < l.now {
		f.noteOverload(l.now)
	}

	if f.isActive {
		l.nextClockCheck = 0
	}
}

// runTurn delivers the buffered input of c or else reads from it once, and reports whether c
// probably has more input. It limits the charge so that c then waits for about maxWait at most,
// because the thread may have been preempted.
func (l *loop) runTurn(c *conn, maxNanos int64, readBytes int, maxWait int64) (hasMore bool) {
	f := &l.fair
	id := c.id()
	bytesIn := l.counters.bytesIn

	f.turn = clientTurn{
		conn:             c,
		maxNanos:         maxNanos,
		maxReadBytes:     min(readBytes, l.maxClientReadBytes),
		startedAt:        Nanotime(),
		messagesIn:       l.counters.messagesIn,
		awaitedResponses: l.optionalHandlers.workload.AwaitedResponses(),
	}
	l.nextClockCheck = l.counters.messagesIn + 2 // most turns have one message, which needs no check

	if c.hasFlag(flagInputDeferred) {
		hasMore = c.fd >= 0 && c.hasFlag(flagReadDisarmed) // the socket had input when it left the poller
		l.deliverDeferredInput(c)
	} else if c.fd >= 0 {
		l.onReadable(c)
	}
	if c.hasFlag(flagInputDeferred) && len(c.pendingInput) == 0 { // the time ran out with the last message
		l.deliverDeferredInput(c)
	}

	f.turn.conn = nil
	if l.connTable.findOpen(id) == nil {
		return false
	}

	hasMore = hasMore || c.hasFlag(flagInputDeferred) || l.counters.bytesIn-bytesIn >= uint64(f.turn.maxReadBytes)
	nanos := l.turnCharge(Nanotime())
	if !hasMore && f.turn.deferredNanos == 0 {
		nanos -= f.times.freeRead
	} else if hasMore && f.isCrowded() && f.queue.usedBy(c) < f.times.credit/2 {
		// A crowd would otherwise take many seconds to fall behind the light clients.
		nanos = max(nanos, min(4*nanos, f.times.shortTurn))
	}

	nanos = min(nanos, max(maxWait/int64(f.queue.len()+1), maxNanos))
	f.queue.charge(c, nanos)
	f.earnRebate(c, l.now, nanos)
	return hasMore
}

// turnCharge returns the time that the current turn has used for anything but awaited responses.
func (l *loop) turnCharge(now int64) int64 {
	t := &l.fair.turn
	nanos := now - t.startedAt + t.deferredNanos
	if t.awaitedResponses == 0 {
		return nanos
	}

	messages := int64(l.counters.messagesIn - t.messagesIn)
	responses := min(int64(t.awaitedResponses-l.optionalHandlers.workload.AwaitedResponses()), messages)
	if responses > 0 {
		nanos -= responses * min(nanos/messages, l.fair.times.shortTurn)
	}
	return nanos
}

// endTurnIfLate stops the delivery of the current turn's messages if its time or that of the
// iteration is used up.
func (l *loop) endTurnIfLate(now int64) {
	t := &l.fair.turn
	nanos := now - t.startedAt + t.deferredNanos
	if nanos > l.fair.times.slowMessage*int64(l.counters.messagesIn-t.messagesIn) {
		l.nextClockCheck = 0
	}

	if (now > l.iterationDeadline || (nanos > t.maxNanos && l.turnCharge(now) > t.maxNanos)) && t.conn.acceptsInput() {
		t.conn.flags |= flagInputDeferred
	}
}
