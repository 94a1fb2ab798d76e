package sidecar

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const (
	// maxInputBytes is the size of a program's unprocessed messages at which the loop stops
	// reading.
	maxInputBytes = 4 << 20
	// maxOutputBytes is the size of the messages for the loop at which their sender waits.
	maxOutputBytes = 64 << 10
	// outboxBytes limits the output that the loop holds for a socket.
	outboxBytes = 256 << 10
	// closeTimeout is how long a program has to read its last message, and to close its connection.
	closeTimeout = 2 * time.Second
	// budgetPollInterval is how often the loop checks whether the budget lets it read again.
	budgetPollInterval = 10 * time.Millisecond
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

// observer learns of a connection's input on the event loop, ahead of the program's goroutine. Its
// methods must not block.
type observer interface {
	onArrival(m *codec.Message) (bytes int)
	onDeparture()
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
	// inputShare counts the program's messages, and its publications until they are acknowledged.
	// outputShare counts the messages for the program until the outbox has them.
	inputShare, outputShare *share

	mu          sync.Mutex
	outputTaken sync.Cond
	input       messages
	inputBytes  int // the memory of input, and of the observer's records for it
	takenBytes  int // the same for the input that was taken last
	isPaused    bool
	output      messages
	isClosing   bool // no further output is accepted
	// awaitsClose is set if the last output ends the session, so that the program closes first.
	awaitsClose    bool
	hasLastMessage bool // the output ends with the reason, so the close frame needs none
	closeReason    string
	isScheduled    bool // the connection is in loopHandler.scheduled

	// Only the loop uses the following fields.
	observer       observer
	hasSentMessage bool
	batch          messages // the output that the loop has taken last
	unsent         messages // the end of batch that the outbox has not accepted yet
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
	c.inputShare.Add(-c.takenBytes)
	c.takenBytes = c.inputBytes
	c.inputBytes = 0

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
		c.addOutput(message)
		c.schedule()
	}
}

// addOutput appends a message to the output. c.mu is held.
func (c *connection) addOutput(message []byte) {
	before := len(c.output)
	c.output = c.output.add(message)
	c.outputShare.Add(len(c.output) - before)
}

// close closes the connection after the queued output and the message last. If that is nil, a
// WebSocket's close frame gets the reason. If the connection is closing already, close only stops
// waiting for the program.
func (c *connection) close(last []byte, reason string) { c.beginClosing(last, reason, false) }

// part is like close, but lets the program close first after it has read GOODBYE.
func (c *connection) part(goodbye []byte, reason string) { c.beginClosing(goodbye, reason, true) }

func (c *connection) beginClosing(last []byte, reason string, awaitsClose bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.awaitsClose = awaitsClose && !c.isClosing
	if !c.isClosing {
		c.isClosing = true
		c.closeReason = reason
		c.hasLastMessage = last != nil && len(last) <= c.maxMessageBytes
		if c.hasLastMessage {
			c.addOutput(last)
		}
	}

	c.outputTaken.Broadcast()
	c.schedule()
}

// releaseShares takes the connection out of the budget.
func (c *connection) releaseShares() {
	c.inputShare.close()
	c.outputShare.close()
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
