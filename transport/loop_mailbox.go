package transport

import (
	"sync"
	"sync/atomic"
	"time"
)

// commandKind is the type of a command that another goroutine sends to the loop.
type commandKind uint8

const (
	// serve the accepted socket in the fd or stream field, which the source field describes
	cmdAddConn  commandKind = iota + 1
	cmdListen               // start accepting from the port in the listener field
	cmdUnlisten             // stop accepting, and then close the command's channel
	// the stream's reader goroutine has read a chunk, or reached the end of the input
	cmdStreamRead
	cmdPipeReadable // the stream is a pipe, and has input or has ended
	// the stream's writer goroutine is blocked, because the socket is full
	cmdStreamSocketFull
	// the stream's writer goroutine has written the chunk in the buf field
	cmdStreamBufferWritten
	// the stream's writer goroutine has written all its chunks, or has failed with the err field
	cmdStreamWriteDone
	// a name lookup or a dial has finished; the addrs, stream or err field holds the result
	cmdDialResult
	// the stream's PROXY header has been read; source.from is the client, unless the err field is
	// set
	cmdProxyHeader
	cmdCheckBudgets // a memory budget is exceeded, and this loop owns the connection to close
	cmdAddMovedConn // serve the link connection in the fd field, which another loop has handed over
	cmdStop         // close all connections within the time in the linger field, and stop
)

type loopCommand struct {
	kind              commandKind
	fd                int
	stream            *stream
	tlsAdapter        *tlsAdapter
	linkTag           uint64
	source            connSource
	listener          *listener
	connID            ConnID
	streamData        []byte
	resolvedDialAddrs []string
	err               error
	lingerTime        time.Duration
	doneSignal        chan struct{}
}

// mailbox is the queue through which other goroutines reach a loop.
//
// No wakeup is lost, because the loop sets the sleeping flag before it checks the notified flag,
// and a sender sets the notified flag before it checks the sleeping flag.
type mailbox struct {
	mu            sync.Mutex // guards commands and isClosed
	commands      []loopCommand
	isClosed      bool
	spareCommands []loopCommand // the previous batch, emptied for reuse; owned by the loop

	loopIsSleeping atomic.Bool // the loop is in a blocking wait, or about to enter one
	wasNotified    atomic.Bool // there was a command or a Wake since the last iteration
	wakeRequested  atomic.Bool // there was a Wake since the last iteration

	budgetCheckQueued atomic.Bool // a cmdCheckBudgets is queued
}

// put appends m, and returns false if the mailbox is closed.
func (mb *mailbox) put(m loopCommand) bool {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	if !mb.isClosed {
		mb.commands = append(mb.commands, m)
	}
	return !mb.isClosed
}

// takeAll removes and returns all queued commands. The loop must store the returned slice in
// spareCommands before it calls take again.
func (mb *mailbox) takeAll() []loopCommand {
	mb.mu.Lock()
	items := mb.commands
	mb.commands = mb.spareCommands[:0]
	mb.mu.Unlock()
	return items
}

// close rejects further commands. Those that are already queued can still be taken.
func (mb *mailbox) close() {
	mb.mu.Lock()
	mb.isClosed = true
	mb.mu.Unlock()
}

// postCommand sends m to the loop, and returns false if the loop has stopped. It may be called from
// any goroutine.
func (l *loop) postCommand(m loopCommand) bool {
	if !l.inbox.put(m) {
		return false
	}
	l.requestIteration()
	return true
}

// handOverCommand is postCommand for a goroutine that usually blocks next, so that the loop can
// continue on that goroutine's thread.
func (l *loop) handOverCommand(m loopCommand) {
	if l.inbox.put(m) && l.inbox.notify() {
		l.poller.handOver()
	}
}

// requestIteration makes the loop run an iteration soon.
func (l *loop) requestIteration() {
	if l.inbox.notify() {
		l.poller.wake()
	}
}

// notify requests an iteration, and reports whether the caller must wake the loop.
func (mb *mailbox) notify() bool { return !mb.wasNotified.Swap(true) && mb.loopIsSleeping.Load() }

// Wake implements Loop.
func (l *loop) Wake() {
	if l.inbox.wakeRequested.Load() || l.inbox.wakeRequested.Swap(true) {
		return
	}
	l.requestIteration()
}

func (l *loop) runCommands() {
	items := l.inbox.takeAll()
	if len(items) > 0 {
		l.UpdateNow()
	}

	for i := range items {
		l.runCommand(&items[i])
		l.deliverNotifications()
	}

	clear(items)
	l.inbox.spareCommands = items[:0]
}

func (l *loop) runCommand(m *loopCommand) {
	switch m.kind {
	case cmdAddConn:
		l.addAcceptedConn(m.fd, m.stream, m.source)
	case cmdListen:
		l.listen(m.listener)
	case cmdUnlisten:
		l.stopAccepting()
		close(m.doneSignal)
	case cmdStreamRead:
		l.onStreamRead(m)
	case cmdPipeReadable:
		l.onPipeReadable(m)
	case cmdStreamSocketFull:
		l.onStreamSocketFull(m)
	case cmdStreamBufferWritten:
		l.onStreamBufferWritten(m)
	case cmdStreamWriteDone:
		l.onStreamWriteDone(m)
	case cmdDialResult:
		l.onDialResult(m)
	case cmdProxyHeader:
		l.onProxyHeader(m)
	case cmdCheckBudgets:
		l.inbox.budgetCheckQueued.Store(false)
		l.enforceInputBudget(nil)
		l.enforceOutboxBudget(nil)
	case cmdAddMovedConn:
		l.addMovedConn(m)
	case cmdStop:
		l.stop(m.lingerTime)
	}
}
