package sidecar

import (
	"sync"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// loopHandler implements transport.Handler.
type loopHandler struct {
	loop         transport.Loop
	stallTimeout time.Duration
	budget       *budget
	onOpened     func(*connection) observer

	parser codec.Parser
	parsed codec.Message

	connections map[transport.ConnID]*connection
	received    []*connection // the connections that have received their first unprocessed input in this iteration
	// stallDeadlines has, for each connection with a full outbox, the time by which it must read.
	stallDeadlines map[*connection]int64
	spare          []*connection
	// budgetPollAt is when to check the connections that the budget has paused; 0 if there is none.
	budgetPollAt int64

	mu        sync.Mutex // it is locked after connection.mu
	scheduled []*connection
}

func newLoopHandler(
	l transport.Loop,
	stallTimeout time.Duration,
	b *budget,
	onOpened func(*connection) observer,
) *loopHandler {
	return &loopHandler{
		loop:           l,
		stallTimeout:   stallTimeout,
		budget:         b,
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
		inputShare:      h.budget.newShare(),
		outputShare:     h.budget.newShare(),
	}
	c.outputTaken.L = &c.mu

	h.connections[id] = c
	c.observer = h.onOpened(c)
}

func (h *loopHandler) Received(id transport.ConnID, message []byte) {
	c := h.connections[id]
	if !c.hasSentMessage { // a program may send requests without waiting for WELCOME
		c.hasSentMessage = true
		h.loop.SetLimit(id, transport.DefaultMessageBytesMax)
	}

	// The program's goroutine parses the message again, and reports the errors.
	bytes := len(message)
	if h.parser.Parse(c.serializer, message, &h.parsed) == nil {
		bytes += c.observer.onArrival(&h.parsed)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.input) == 0 {
		h.received = append(h.received, c)
	}
	c.input = c.input.add(message)
	c.inputBytes += bytes
	c.inputShare.Add(bytes)

	if h.mustPause(c) {
		c.isPaused = true
		h.loop.Pause(id)
	}
}

// mustPause reports whether the loop must not read from c. If the budget is the reason, it
// schedules the next check. c.mu is held.
func (h *loopHandler) mustPause(c *connection) bool {
	if c.inputBytes >= maxInputBytes {
		return true
	}
	if !c.inputShare.IsExceeded() {
		return false
	}

	// A program with a full outbox may be blocked in a write, and the acknowledgements that would
	// shrink its share are behind the events that it has yet to read.
	if _, isFull := h.stallDeadlines[c]; isFull && !h.budget.isOverdrawn() {
		return false
	}

	h.budgetPollAt = machine.EarlierDeadline(h.budgetPollAt, h.loop.Now()+int64(budgetPollInterval))
	return true
}

// resumeIfPossible reads from a paused connection again. c.mu is held.
func (h *loopHandler) resumeIfPossible(c *connection) {
	if c.isPaused && !h.mustPause(c) {
		c.isPaused = false
		h.loop.Resume(c.id)
	}
}

func (h *loopHandler) Closed(id transport.ConnID, _ error) {
	c := h.connections[id]
	delete(h.connections, id)
	delete(h.stallDeadlines, c)

	c.mu.Lock()
	c.isClosing = true
	c.outputShare.Add(-len(c.output) - len(c.unsent))
	c.output = nil
	c.outputTaken.Broadcast()
	c.mu.Unlock()

	c.observer.onDeparture()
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
	h.resumeIfPossible(c)
	if isFull {
		c.mu.Unlock()
		return
	}

	c.batch, c.output = c.output, c.batch.emptied()
	c.outputTaken.Broadcast()
	isClosing, awaitsClose, hasLastMessage, reason := c.isClosing, c.awaitsClose, c.hasLastMessage, c.closeReason
	c.mu.Unlock()

	c.unsent = c.batch
	switch {
	case !h.sendBatch(c) || !isClosing:
	case !awaitsClose && hasLastMessage:
		h.loop.Close(c.id, closeTimeout)
	case !awaitsClose:
		h.loop.Refuse(c.id, closeTimeout, nil, reason)
	case !c.isParting:
		c.isParting = true
		h.loop.Part(c.id, closeTimeout)
	}
}

// sendBatch moves c.unsent to the outbox, and returns false if that becomes full.
func (h *loopHandler) sendBatch(c *connection) bool {
	before := len(c.unsent)
	defer func() { c.outputShare.Add(len(c.unsent) - before) }()

	for len(c.unsent) > 0 {
		message, rest := c.unsent.cut()
		if !h.loop.Send(c.id, message, false) {
			h.stallDeadlines[c] = h.loop.Now() + int64(h.stallTimeout)
			return false
		}
		c.unsent = rest
	}

	c.unsent = nil
	c.batch = c.batch.emptied()
	return true
}

// EndIteration wakes each program once for all input of the iteration, polls the budget, and
// disconnects the stalled programs.
func (h *loopHandler) EndIteration(now int64) (next int64, again bool) {
	for _, c := range h.received {
		select {
		case c.inputReady <- struct{}{}:
		default:
		}
	}
	clear(h.received)
	h.received = h.received[:0]

	if h.budgetPollAt != 0 && h.budgetPollAt <= now {
		h.budgetPollAt = 0
		for _, c := range h.connections {
			c.mu.Lock()
			h.resumeIfPossible(c)
			c.mu.Unlock()
		}
	}

	next = h.budgetPollAt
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
