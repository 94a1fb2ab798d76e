package transport

import (
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/gobwas/ws"
)

const (
	// readBufferBytes is the loop's one read buffer: a turn's read of one socket behind a kept partial frame.
	readBufferBytes = 256 << 10
	// leftoverCopyMax is the largest partial frame that is copied in front of the next read; a larger one is
	// read on in place.
	leftoverCopyMax = 64 << 10
	// messagesPerClock is how many messages are delivered between two looks at the clock (50 ns each).
	messagesPerClock = 16
	// eventsPerClock is the same for ready sockets.
	eventsPerClock = 16
	// yieldEvery is how long a busy loop keeps its processor before it lets other goroutines run. At
	// GOMAXPROCS=1 they would otherwise wait for the scheduler's own 10 ms.
	yieldEvery = int64(time.Millisecond)
)

// epoch is the zero of Nanotime.
var epoch = time.Now().Add(-time.Nanosecond)

// Nanotime returns the monotonic time that all loops use, in nanoseconds. It is never 0.
func Nanotime() int64 { return int64(time.Since(epoch)) }

// timing records how the loop has shared its time. A pass handles the sockets that one poll has reported, and can take many
// iterations.
type timing struct {
	passBegan int64
	passTook  int64 // the latest one, as of the end of the previous iteration
	yielded   int64 // the last runtime.Gosched
}

// loop is one worker's event loop. Its goroutine owns all fields, except for mail, published, done and those that
// are atomic.
type loop struct {
	arena arena // first, because a zero offset saves an instruction per delivered message

	h        Handler
	optional optionalHandlers
	server   *Server
	index    int
	limits   *Limits
	log      *slog.Logger

	poll    poller
	table   connTable
	clients map[uint32]speaker // the clients behind trusted proxies, by slot
	wheel   wheel

	// Scheduling.
	now      int64 // the time of this iteration
	turnEnds int64 // when this iteration stops reading
	nextTurn int64 // the deadline that Handler.Turn returned, or 0
	acceptAt int64 // when to resume accepting after running out of file descriptors, or 0
	again    bool  // run the next iteration without waiting
	drowsy   bool  // the last wait was longer than lingerTime
	stopping bool
	stopped  bool
	timing   timing

	// Input.
	rbuf     []byte
	buffers  buffers
	deferred []uint32      // connections with messages left over from an earlier iteration
	input    sharedCounter // the sum of conn.kept, published to Server.input
	upgrader ws.Upgrader
	upgrade  upgrade // scratch space of upgrader

	// Output.
	tls     tlsBuffers
	spare   backlogPool
	readers readers
	outMax  int // larger outboxes take the slow path; see setOutMax

	compression compression

	notes  []note // notifications queued for the handler
	noting bool   // deliver is running

	counters, counted counters
	published         published
	busy              atomic.Int64 // nanoseconds spent in iterations
	conns             atomic.Int32 // connections assigned to this loop, read by the acceptor

	mail mailbox
	done chan struct{}
}

// optionalHandlers are the optional interfaces that the loop's Handler implements, or nil.
type optionalHandlers struct {
	owners    Owners
	inflation Inflation
}

func newLoop(s *Server, index int) *loop {
	l := &loop{
		server: s, index: index, limits: &s.cfg.Limits, log: s.cfg.Log,
		now:    Nanotime(),
		arena:  arena{buf: make([]byte, arenaStart, arenaBytesMin), ranges: make([]arenaRange, 1, 64)},
		outMax: s.cfg.Limits.OutboxBytesMax / 2,
		done:   make(chan struct{}),
	}
	l.wheel.tick = tickOf(l.now)
	l.initUpgrader()
	return l
}

// run is the loop's goroutine.
func (l *loop) run() {
	defer close(l.done)
	defer l.poll.close()
	l.rbuf = make([]byte, readBufferBytes)
	l.timing.passBegan = Nanotime()
	for !l.stopped {
		l.wait()
		l.turn()
		end := Nanotime()
		l.busy.Add(end - l.now)
		l.timing.passTook = end - l.timing.passBegan
		if !l.poll.pending() {
			l.timing.passBegan = end
		}
	}
	l.mail.close()
	l.readMail() // what came last is closed or answered
	l.share()
}

// wait returns when there is something to do.
func (l *loop) wait() {
	if l.poll.pending() {
		return
	}
	if l.again || l.mail.notified.Load() || len(l.deferred) > 0 || len(l.arena.dirty) > 0 || len(l.notes) > 0 {
		l.poll.poll()
		if l.now-l.timing.yielded > yieldEvery {
			l.timing.yielded = l.now
			runtime.Gosched()
		}
		return
	}
	timeout := int64(-1)
	if next := l.nextTime(); next != 0 {
		if timeout = next - l.now; timeout <= 0 {
			l.poll.poll()
			return
		}
	}
	// Runnable goroutines go first, because a wait either keeps the processor, or gives it away only when the
	// scheduler notices.
	l.timing.yielded = l.now
	runtime.Gosched()
	l.mail.sleeping.Store(true)
	if !l.mail.notified.Load() && l.linger(timeout) == 0 && !l.mail.notified.Load() {
		from := Nanotime()
		l.poll.block(l.now, timeout)
		l.timing.passBegan = Nanotime()
		l.drowsy = l.timing.passBegan-from > lingerTime
	}
	l.mail.sleeping.Store(false)
}

// lingerTime is the longest time for which a loop that has run dry keeps its processor while it waits. Any
// other wait parks the loop's goroutine, and the scheduler looks for other work before it waits itself.
// Between nodes that talk to each other, and with callers that wait for answers, most waits are shorter than
// this, so the loop saves that. The price: another goroutine of the process may wait so long for its turn.
const lingerTime = 500 * int64(time.Microsecond)

// linger waits a moment for events without giving the processor away. It does not do so if the next input
// most likely comes from goroutines, which need the processor, or if the last wait was long, because then
// this one will probably be long, too.
func (l *loop) linger(timeout int64) int {
	if l.table.streams > 0 || l.drowsy {
		return 0
	}
	return l.poll.linger(l.now, timeout)
}

// nextTime is when the loop has to run even if nothing happens, 0 is never.
func (l *loop) nextTime() int64 {
	next := l.wheel.nextExpiry(l.now)
	for _, at := range [...]int64{l.nextTurn, l.acceptAt, l.readers.pollAt} {
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

func (l *loop) turn() {
	l.now = Nanotime()
	l.turnEnds = l.now + int64(l.limits.TurnTime)
	if l.mail.notified.Load() && l.mail.notified.Swap(false) {
		l.readMail()
		if l.mail.woken.Swap(false) {
			l.h.Woken()
		}
		l.deliver()
	}
	if l.acceptAt != 0 && l.now >= l.acceptAt {
		l.acceptAgain()
	}
	l.resumeDeferred()
	l.readEvents()
	l.expire(l.now)
	if l.readers.pollAt != 0 && l.now >= l.readers.pollAt {
		l.pollReaders()
	}
	l.deliver()
	l.nextTurn, l.again = l.h.Turn(l.now)
	l.flush()
	if len(l.notes) > 0 { // what the handler is told after its turn may make it want another
		l.deliver()
		l.again = true
	}
	l.share()
	l.published.publish(&l.counters, &l.counted)
	if l.stopping && l.table.live == 0 && len(l.notes) == 0 {
		l.stopped = true
	}
}

// readEvents handles the ready sockets until the turn's time is over; the rest waits for the next turn, in
// order.
func (l *loop) readEvents() {
	for n := 1; ; n++ {
		e, ok := l.poll.next()
		if !ok {
			return
		}
		l.event(e)
		l.deliver()
		if n%eventsPerClock == 0 && Nanotime() > l.turnEnds {
			return
		}
	}
}

// spent reports, after each message, whether the turn's time is over.
func (l *loop) spent() bool {
	l.counters.messagesIn++
	return l.counters.messagesIn%messagesPerClock == 0 && Nanotime() > l.turnEnds
}

// noteKind is something that the handler has to be told when it is not being called.
type noteKind uint8

const (
	noteOpened noteKind = iota + 1
	noteClosed
	noteDialFailed
	noteHalfFull
	noteDrained
	noteDraining
	noteNearlyFull
	noteSending
	noteUnproven
	noteGorged
	noteRelease // the slot can be freed
)

type note struct {
	kind noteKind
	id   ConnID
	tag  uint64
	err  error
}

// deliver tells the handler what has been noted. It is called between two steps of the loop only.
func (l *loop) deliver() {
	if len(l.notes) == 0 || l.noting {
		return
	}
	l.noting = true
	for i := 0; i < len(l.notes); i++ {
		n := l.notes[i]
		switch n.kind {
		case noteOpened:
			if c := l.table.find(n.id); c != nil && c.state == stateDialing {
				l.open(c, Link, 0, &Info{Tag: n.tag})
			}
		case noteClosed:
			l.h.Closed(n.id, n.err)
		case noteDialFailed:
			l.h.DialFailed(n.tag, n.err)
		case noteHalfFull:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, HalfFull)
			}
		case noteDrained:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, Drained)
			}
		case noteDraining:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, Draining)
			}
		case noteNearlyFull:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, NearlyFull)
			}
		case noteUnproven:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, Unproven)
			}
		case noteSending:
			if c := l.table.opened(n.id); c != nil {
				l.h.Pressure(n.id, Sending)
			}
		case noteGorged:
			l.tellGorged(n.id)
		case noteRelease:
			if c := l.table.find(n.id); c != nil && c.state == stateDead {
				l.release(c)
			}
		}
	}
	clear(l.notes)
	l.notes = l.notes[:0]
	l.noting = false
}

// Backlog implements Backlogged.
func (l *loop) Backlog() int64 { return l.timing.passTook }

// Now implements Loop.
func (l *loop) Now() int64 { return l.now }
