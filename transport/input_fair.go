package transport

// A loop normally reads its ready sockets in the poller's order, and does not measure them. While
// it is overloaded, it reads each client in a turn, and charges it for the time of that turn and
// for the work that the handler has deferred. A light client gets a short turn as soon as it is
// ready. Any other client waits in the fair queue, which serves those first that have used the
// least time. Their further input stays in the kernel.
//
// The queue also controls admission. While accepted work is waiting elsewhere, heavy clients get
// only a small share of the time. That keeps the mailboxes and links short, in which a light
// client's requests cannot overtake.

const (
	// crowdSize is the number of waiting clients above which the loop counts as saturated.
	crowdSize = 16
	// Each waiting client may read an equal share of queueReadBytes in its turn, and at least
	// minReadBytes.
	queueReadBytes = 8 << 20
	// During a backlog, the queue rests for backlogRestFactor times as long as it has just been
	// served. It never stops entirely, because other nodes or a slow link may cause the backlog.
	backlogRestFactor = 7
	// backlogRecheckNanos is how soon a resting queue checks whether the backlog has ended.
	backlogRecheckNanos = 1e6
)

// fairTimes are the parameters of the scheduler, in nanoseconds. The comments give them for the
// default Limits.IterationTime.
type fairTimes struct {
	pass          int64 // 5 ms: the queue's time in one iteration
	deferringPass int64 // 2 ms: the same once a request defers work, and the unfinished work that makes a backlog
	shortTurn     int64 // 200 µs: the turn of a light client, and the most that it may have used
	// 30 µs: the uncharged part of a turn that leaves no input or deferred work, which covers a
	// plain request
	freeRead    int64
	credit      int64 // 2 ms: how far a client that was idle is ahead of the heavy ones
	lightWait   int64 // 20 ms: about the longest wait that one turn can cause a light client
	heavyWait   int64 // 1 s: the same for other clients
	stopAfter   int64 // 100 ms: the time without overload after which the scheduler stops
	slowMessage int64 // 20 µs: the average message time above which the clock is read after each message
}

func newFairTimes(pass int64) fairTimes {
	return fairTimes{
		pass:          pass,
		deferringPass: pass * 2 / 5,
		shortTurn:     pass / 25,
		freeRead:      pass * 3 / 500,
		credit:        pass * 2 / 5,
		lightWait:     4 * pass,
		heavyWait:     200 * pass,
		stopAfter:     20 * pass,
		slowMessage:   pass / 250,
	}
}

// fairScheduler shares an overloaded loop's time among its clients.
type fairScheduler struct {
	isActive        bool
	overloadedAt    int64
	backloggedAt    int64 // when deferred work last found a backlog
	longIterationAt int64 // when the last iteration ended that exceeded Limits.IterationTime
	times           fairTimes
	queue           fairQueue
	turn            clientTurn
	requeued        []ConnID // the clients that return to the queue after the current pass
	// batchingNanos is the part of the current pass that only serves to batch writes. Deferred work
	// cancels it, because such requests gain little from it, and a light client's requests need
	// several iterations.
	batchingNanos int64
	rebateNanos   int64 // see input_rebate.go

	isResting        bool         // the last pass has stopped because of a backlog
	backlog          func() int64 // the unfinished work for which the queue rests; see Charger
	backlogRestUntil int64        // when that rest ends at the latest
	crowdRestUntil   int64        // the end of the rest for Workload.HasBacklog and for the links
	crowdRestPasses  int          // the iterations for which that rest lasts at least
	linksAreBehind   bool         // this iteration has left input on a link
}

func (f *fairScheduler) noteOverload(now int64) {
	if !f.isActive {
		f.isActive = true
		f.queue.forgiveAll()
	}
	f.overloadedAt = now
}

// noteLongIteration starts the scheduler at the second long iteration since the loop last slept. A
// single one may only mean that the thread was preempted.
func (l *loop) noteLongIteration(end int64) {
	f := &l.fair
	if f.longIterationAt > l.timing.lastWokeAt {
		f.noteOverload(end)
	}
	f.longIterationAt = end
}

func (f *fairScheduler) isCrowded() bool { return f.queue.len() > crowdSize }

// isReady reports whether the next iteration should start without waiting.
func (f *fairScheduler) isReady() bool { return f.queue.len() > 0 && !f.isResting }

// recheckAt returns when a resting queue needs another iteration, or 0.
func (f *fairScheduler) recheckAt(now int64) int64 {
	if f.isResting {
		return now + backlogRecheckNanos
	}
	return 0
}

// schedules reports whether c is read in turns.
func (f *fairScheduler) schedules(c *conn) bool {
	return f.isActive && c.state == stateOpen && c.framing != Link && !c.hasFlag(flagPaused|flagInputDropped)
}

// isInputBehind reports whether the iteration has left ready sockets unread, or the buffered input
// of many connections.
func (l *loop) isInputBehind() bool {
	return l.poller.isSaturated() || len(l.deferredSlots) > crowdSize
}

// readOrQueue handles a client that has input while the scheduler is active.
func (l *loop) readOrQueue(c *conn) {
	switch f := &l.fair; {
	case c.isInFairQueue: // leaving the poller only now saves two system calls if the wait is short
		c.flags |= flagReadDisarmed
		l.updatePolledEvents(c)
	case (f.queue.usedBy(c) > f.times.shortTurn && !f.spendRebate(c, l.now)) || l.runShortTurn(c):
		f.queue.push(c)
	}
}

// runShortTurn reads a client ahead of the queue, and reports whether it probably has more input.
func (l *loop) runShortTurn(c *conn) (hasMore bool) {
	readBytes := l.maxClientReadBytes
	if l.isInputBehind() { // the light clients wait until each heavy one has had this turn
		readBytes = minReadBytes
	}
	return l.runTurn(c, l.fair.times.shortTurn, readBytes, l.fair.times.lightWait)
}

// serveFairQueue gives the waiting clients at most one turn each, or stops the scheduler if the
// overload has ended.
func (l *loop) serveFairQueue() {
	f := &l.fair
	f.isResting = false

	if f.queue.len() == 0 {
		hasSlept := l.timing.lastWokeAt > f.overloadedAt
		f.isActive = (!hasSlept && l.now-f.overloadedAt < f.times.stopAfter) ||
			(f.backloggedAt != 0 && l.now-f.backloggedAt < f.times.stopAfter)
		return
	}

	start := Nanotime()
	isCrowdResting := l.mustCrowdRest(start)
	turnNanos := max(f.times.pass/int64(f.queue.len()), f.times.shortTurn)
	readBytes := max(queueReadBytes/f.queue.len(), minReadBytes)

	now := start
	deferredNanos := int64(0)
	l.iterationDeadline = start + f.times.pass
	f.batchingNanos = f.times.pass - f.times.deferringPass

	for f.queue.len() > 0 && now <= l.iterationDeadline {
		used := f.queue.leastUsed()
		if (isCrowdResting && used > f.times.shortTurn) || (used > f.times.credit/2 && f.awaitsBacklog(now)) {
			f.isResting = true
			break
		}

		c := l.connTable.findOpen(f.queue.pop(f.times.credit))
		if c == nil {
			continue
		}

		f.turn = clientTurn{}
		l.serveQueuedClient(c, turnNanos, readBytes)
		now = Nanotime()
		deferredNanos = deferredNanos + f.turn.deferredNanos

		if f.turn.backlog != nil && f.queue.usedBy(c) > f.times.credit/2 && !f.awaitsBacklog(now) {
			f.backlog = f.turn.backlog
			f.backlogRestUntil = now + backlogRestFactor*deferredNanos
		}

		l.deliverNotifications()
	}

	f.batchingNanos = 0
	if f.queue.len() > 0 || now > l.iterationDeadline {
		f.overloadedAt = now
	}

	f.isResting = f.isResting && len(f.requeued) == 0
	for _, id := range f.requeued {
		if c := l.connTable.findOpen(id); c != nil {
			f.queue.push(c)
		}
	}
	f.requeued = f.requeued[:0]

	f.queue.age(now - start + deferredNanos)
	if !isCrowdResting {
		f.crowdRestUntil = now + backlogRestFactor*(now-start)
		f.crowdRestPasses = backlogRestFactor
	}
}

func (f *fairScheduler) awaitsBacklog(now int64) bool {
	return now < f.backlogRestUntil && f.backlog() > f.times.deferringPass
}

// mustCrowdRest reports whether this iteration skips the heavy clients, because so many of them
// would keep the mailboxes full, and the links would make no progress.
func (l *loop) mustCrowdRest(now int64) bool {
	f := &l.fair
	f.crowdRestPasses--
	return f.isCrowded() && (now < f.crowdRestUntil || f.crowdRestPasses >= 0) &&
		(f.linksAreBehind || l.optionalHandlers.workload.HasBacklog())
}

// serveQueuedClient gives a turn to a client that has left the queue, and returns it to the poller
// if it has no more input.
func (l *loop) serveQueuedClient(c *conn, turnNanos int64, readBytes int) {
	f := &l.fair
	c.isInFairQueue = false
	if f.schedules(c) && l.runTurn(c, turnNanos, readBytes, f.times.heavyWait) {
		f.requeued = append(f.requeued, c.id())
		return
	}

	if c.hasFlag(flagInputDeferred) { // it was paused or closed while it waited
		l.deferredSlots = append(l.deferredSlots, c.slot)
	}
	l.rearmIfReading(c)
}
