package sidecar

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

const (
	// maxInputBytes is the size of a program's unprocessed messages at which the loop stops
	// reading.
	maxInputBytes = 4 << 20
	// maxOutputBytes is the size of the messages for the loop at which their sender waits.
	maxOutputBytes = 256 << 10
	// outboxBytes limits the output that the loop holds for a socket.
	outboxBytes = 1 << 20
	// closeTimeout is how long a program has to read its last message, and to close its connection.
	closeTimeout = 2 * time.Second
)

// messages is a sequence of messages, each preceded by its length.
type messages []byte

func (m messages) add(message []byte) messages {
	return append(binary.BigEndian.AppendUint32(m, uint32(len(message))), message...)
}

func (m messages) cut() (first []byte, rest messages) {
	end := 4 + binary.BigEndian.Uint32(m)
	return m[4:end:end], m[end:]
}

// emptied returns m without messages. It gives up the memory of a burst.
func (m messages) emptied() messages {
	if cap(m) > 2*maxOutputBytes {
		return nil
	}
	return m[:0]
}

// connection passes messages between the event loop and the goroutines of one program.
type connection struct {
	handler         *loopHandler
	id              transport.ConnID
	serializer      wamp.Serializer
	maxMessageBytes int           // the size of the largest message that the program accepts
	inputReady      chan struct{} // signaled when input has arrived
	closed          chan struct{} // closed after the last input
	hasStalled      atomic.Bool   // the loop has closed the connection because the program does not read

	mu          sync.Mutex
	outputTaken sync.Cond
	input       messages
	isPaused    bool
	output      messages
	isClosing   bool // no further output is accepted
	// awaitsClose is set if the last output ends the session, so that the program closes first.
	awaitsClose bool
	closeReason string
	isScheduled bool // the connection is in loopHandler.scheduled

	// Only the loop uses the following fields.
	batch  messages // the output that the loop has taken last
	unsent messages // the end of batch that the outbox has not accepted yet
	// isParting is set once the time has begun within which the program must close.
	isParting bool
}

// takeInput returns the unprocessed messages, which may be none. spare is an earlier result, whose
// memory it reuses.
func (c *connection) takeInput(spare messages) messages {
	c.mu.Lock()
	defer c.mu.Unlock()

	input := c.input
	c.input = spare.emptied()
	if c.isPaused {
		c.schedule()
	}
	return input
}

// awaitInput is like takeInput, but waits for a message. It returns none if the connection has
// closed or timeout, which may be nil, has fired.
func (c *connection) awaitInput(spare messages, timeout <-chan time.Time) messages {
	for {
		spare = c.takeInput(spare)
		if len(spare) > 0 {
			return spare
		}

		select {
		case <-c.inputReady:
		case <-c.closed:
			return c.takeInput(spare)
		case <-timeout:
			return nil
		}
	}
}

// send queues a message, and waits first while the output is full. It drops the message if the
// connection is closing.
func (c *connection) send(message []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.output) >= maxOutputBytes && !c.isClosing {
		c.outputTaken.Wait()
	}
	if !c.isClosing {
		c.output = c.output.add(message)
		c.schedule()
	}
}

// close closes the connection after the queued output and the message last, which may be nil. A
// WebSocket's close frame gets the reason. If the connection is closing already, close only stops
// waiting for the program.
func (c *connection) close(last []byte, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isClosing {
		c.awaitsClose = false
	} else {
		c.isClosing = true
		c.closeReason = reason
		c.awaitsClose = last != nil
		if last != nil && len(last) <= c.maxMessageBytes {
			c.output = c.output.add(last)
		}
	}

	c.outputTaken.Broadcast()
	c.schedule()
}

// schedule makes the loop serve the connection. c.mu is held.
func (c *connection) schedule() {
	if c.isScheduled {
		return
	}
	c.isScheduled = true

	h := c.handler
	h.mu.Lock()
	h.scheduled = append(h.scheduled, c)
	h.mu.Unlock()
	h.loop.Wake()
}

// loopHandler implements transport.Handler.
type loopHandler struct {
	loop         transport.Loop
	stallTimeout time.Duration
	onOpened     func(*connection)

	connections map[transport.ConnID]*connection
	received    []*connection // the connections that have received their first unprocessed input in this iteration
	// stallDeadlines has, for each connection with a full outbox, the time by which it must read.
	stallDeadlines map[*connection]int64
	spare          []*connection

	mu        sync.Mutex // it is locked after connection.mu
	scheduled []*connection
}

func newLoopHandler(l transport.Loop, stallTimeout time.Duration, onOpened func(*connection)) *loopHandler {
	return &loopHandler{
		loop:           l,
		stallTimeout:   stallTimeout,
		onOpened:       onOpened,
		connections:    map[transport.ConnID]*connection{},
		stallDeadlines: map[*connection]int64{},
	}
}

func (h *loopHandler) Opened(id transport.ConnID, info *transport.Info) {
	c := &connection{
		handler:         h,
		id:              id,
		serializer:      info.Serializer,
		maxMessageBytes: info.MaxMessage,
		inputReady:      make(chan struct{}, 1),
		closed:          make(chan struct{}),
	}
	c.outputTaken.L = &c.mu

	h.connections[id] = c
	h.onOpened(c)
}

func (h *loopHandler) Received(id transport.ConnID, message []byte) {
	c := h.connections[id]
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.input) == 0 {
		h.received = append(h.received, c)
	}
	c.input = c.input.add(message)

	if len(c.input) >= maxInputBytes {
		c.isPaused = true
		h.loop.Pause(id)
	}
}

func (h *loopHandler) Closed(id transport.ConnID, _ error) {
	c := h.connections[id]
	delete(h.connections, id)
	delete(h.stallDeadlines, c)

	c.mu.Lock()
	c.isClosing = true
	c.output = nil
	c.outputTaken.Broadcast()
	c.mu.Unlock()

	close(c.closed)
}

func (h *loopHandler) DialFailed(uint64, error) {}

func (h *loopHandler) Pressure(id transport.ConnID, level transport.Level) {
	c := h.connections[id]
	if _, isFull := h.stallDeadlines[c]; !isFull {
		return
	}

	switch level {
	case transport.Draining:
		h.stallDeadlines[c] = h.loop.Now() + int64(h.stallTimeout)
	case transport.Drained:
		delete(h.stallDeadlines, c)
		h.serve(c)
	}
}

func (h *loopHandler) Woken() {
	h.mu.Lock()
	scheduled := h.scheduled
	h.scheduled = h.spare
	h.mu.Unlock()

	for _, c := range scheduled {
		c.mu.Lock()
		c.isScheduled = false
		c.mu.Unlock()

		if h.connections[c.id] == c {
			h.serve(c)
		}
	}

	clear(scheduled)
	h.spare = scheduled[:0]
}

// serve resumes the connection's input if there is room, passes its output on, and closes it if
// that was requested.
func (h *loopHandler) serve(c *connection) {
	_, isFull := h.stallDeadlines[c]
	isFull = isFull || !h.sendBatch(c)

	c.mu.Lock()
	if c.isPaused && len(c.input) < maxInputBytes {
		c.isPaused = false
		h.loop.Resume(c.id)
	}
	if isFull {
		c.mu.Unlock()
		return
	}

	c.batch, c.output = c.output, c.batch.emptied()
	c.outputTaken.Broadcast()
	isClosing, awaitsClose, reason := c.isClosing, c.awaitsClose, c.closeReason
	c.mu.Unlock()

	c.unsent = c.batch
	switch {
	case !h.sendBatch(c) || !isClosing:
	case !awaitsClose:
		h.loop.Refuse(c.id, closeTimeout, nil, reason)
	case !c.isParting:
		c.isParting = true
		h.loop.Part(c.id, closeTimeout)
	}
}

// sendBatch moves c.unsent to the outbox, and returns false if that becomes full.
func (h *loopHandler) sendBatch(c *connection) bool {
	for len(c.unsent) > 0 {
		message, rest := c.unsent.cut()
		if !h.loop.Send(c.id, message, false) {
			h.stallDeadlines[c] = h.loop.Now() + int64(h.stallTimeout)
			return false
		}
		c.unsent = rest
	}

	c.unsent = nil
	return true
}

// EndIteration wakes each program once for all input of the iteration, and disconnects the stalled
// ones.
func (h *loopHandler) EndIteration(now int64) (next int64, again bool) {
	for _, c := range h.received {
		select {
		case c.inputReady <- struct{}{}:
		default:
		}
	}
	clear(h.received)
	h.received = h.received[:0]

	for c, deadline := range h.stallDeadlines {
		if deadline <= now {
			delete(h.stallDeadlines, c)
			c.hasStalled.Store(true)
			h.loop.Reset(c.id)
		} else if next == 0 || deadline < next {
			next = deadline
		}
	}
	return next, false
}
