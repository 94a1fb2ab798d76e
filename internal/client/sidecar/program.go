package sidecar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxOutstandingRequests limits the requests whose final response has not been passed to the
// connection. It exceeds a node's limit of calls, so that a program can always respond to its own
// calls.
const maxOutstandingRequests = 1 << 15

// program is one connection and its session.
type program struct {
	sidecar    *Sidecar
	conn       *connection
	serializer wamp.Serializer
	login      loginState
	calls      callTable

	// The following fields are set during the login.
	relay     *client.Relay
	realm     string
	roles     wamp.Roles
	sessionID uint64 // the id in the program's WELCOME

	// Only the goroutine of run uses the following fields. During the login, it lends them to
	// loginState.getTicket.
	parser      codec.Parser
	batch       messages // the input that was taken last
	unprocessed messages // the end of batch
	violation   error    // the defect of the message that has ended the input, or nil

	// Only the client's dispatcher uses the following fields.
	encodedEvent []byte
	outageTimer  *time.Timer // nil while there is a session
	endTimer     *time.Timer // see endSoon
	// minoritySessions lists the sessions that the relay has left in a minority since it last lost a
	// connection.
	minoritySessions []uint64

	outstanding chan struct{} // a semaphore with one token for each outstanding request

	// lifecycleMu is held while a flag changes together with the message that announces the change.
	lifecycleMu sync.Mutex
	isWelcomed  atomic.Bool
	hasEnded    atomic.Bool

	takesGoodbyeAsFinal atomic.Bool
	lastDialErr         atomic.Pointer[error] // the latest failure of the current outage

	mu               sync.Mutex // the client may hold its own locks while this one is locked
	subscriptions    map[uint64]*subscription
	registrations    map[uint64]*registration
	invocations      map[uint64]*client.Invocation // by the request id that the program knows
	invocationIDs    map[*client.Invocation]uint64 // the inverse of invocations
	lastInvocationID uint64
}

func newProgram(s *Sidecar, c *connection) *program {
	p := &program{
		sidecar:       s,
		conn:          c,
		serializer:    c.serializer,
		outstanding:   make(chan struct{}, maxOutstandingRequests),
		subscriptions: map[uint64]*subscription{},
		registrations: map[uint64]*registration{},
		calls:         callTable{byRequest: map[uint64]*call{}},
		invocations:   map[uint64]*client.Invocation{},
		invocationIDs: map[*client.Invocation]uint64{},
	}
	p.login.program = p
	p.login.mayAsk = true
	return p
}

// run serves the program until its session has ended on both sides.
func (p *program) run() {
	defer context.AfterFunc(p.sidecar.closing, func() { p.end(endShutdown) })()
	defer p.conn.releaseShares()
	defer p.calls.endAll()

	if !p.logIn() {
		return
	}
	defer p.relay.Close()

	finished := make(chan struct{})
	defer close(finished)
	go p.superviseRelay(finished)

	saidGoodbye := p.forwardRequests()
	p.onDeparture()
	if p.conn.hasStalled.Load() {
		p.log(slog.LevelWarn, "disconnected a program that has stopped reading its messages")
	}

	lost := p.relay.AwaitPublications()
	if p.violation != nil {
		p.awaitQueuedOutput()
		p.end(violation(p.violation.Error()))
	}

	switch {
	case lost > 0:
		p.reportLoss(lost)
	case saidGoodbye:
		p.completeGoodbye()
	default:
		p.disconnect()
	}
}

// reportLoss ends a session whose relay has ended before its last publications were acknowledged.
func (p *program) reportLoss(count int) {
	p.log(slog.LevelError, "the last publications of a program may be lost", "count", count)
	if p.sidecar.closing.Err() != nil {
		p.sidecar.lostAtShutdown.Add(int64(count))
	}

	// A program that waits for the reply to its GOODBYE must not take this for a clean end.
	if cause := context.Cause(p.relay.Context()); cause != nil && cause != client.ErrClosed {
		p.end(endingOf(cause))
	}
	p.disconnect()
}

// superviseRelay ends the program's session with the relay, and limits how long the relay outlives
// the program's connection or the sidecar.
func (p *program) superviseRelay(finished <-chan struct{}) {
	ctx := p.relay.Context()
	closed, closing := p.conn.closed, p.sidecar.closing.Done()
	for {
		select {
		case <-finished:
			return
		case <-ctx.Done():
			if cause := context.Cause(ctx); cause != client.ErrClosed {
				p.end(endingOf(cause))
			}
			return
		case <-closed:
			closed = nil
			go p.stopRelayWhenIdle(p.sidecar.cfg.OutageTimeout)
		case <-closing:
			closing = nil
			go p.stopRelayWhenIdle(p.sidecar.cfg.ShutdownPatience)
		}
	}
}

// stopRelayWhenIdle stops the relay when no publication has been acknowledged for the given time.
func (p *program) stopRelayWhenIdle(patience time.Duration) {
	const checksPerPatience = 16
	ticker := time.NewTicker(patience / checksPerPatience)
	defer ticker.Stop()

	answered := p.relay.AnsweredPublications()
	for idleChecks := 0; idleChecks < checksPerPatience; {
		select {
		case <-ticker.C:
		case <-p.relay.Context().Done():
			return
		}

		idleChecks++
		if count := p.relay.AnsweredPublications(); count != answered {
			answered = count
			idleChecks = 0
		}
	}
	p.relay.Stop(client.ErrClosed)
}

// awaitQueuedOutput waits until the responses that are queued now have been passed to the
// connection.
func (p *program) awaitQueuedOutput() {
	delivered := make(chan struct{})
	p.relay.Queue(func() { close(delivered) }, 0)
	select {
	case <-delivered:
	case <-p.relay.Context().Done():
	}
}

// completeGoodbye leaves the cluster, and then responds to the program's GOODBYE.
func (p *program) completeGoodbye() {
	p.awaitQueuedOutput()

	// Close waits for the dispatcher, which blocks while the program does not read.
	goodbye := codec.AppendGoodbye(nil, p.serializer, wamp.CloseGoodbyeAndOut, "")
	context.AfterFunc(p.relay.Context(), func() { p.conn.part(goodbye, sessionEndedText) })
	p.relay.Close()
}

// nextMessage returns the next message, which is valid until the next call. It returns false after
// the last message, and when timeout fires.
func (p *program) nextMessage(timeout <-chan time.Time) (message []byte, ok bool) {
	if len(p.unprocessed) == 0 {
		if p.isWelcomed.Load() {
			p.relay.Flush()
		}
		p.batch = p.conn.awaitInput(p.batch, timeout)
		p.unprocessed = p.batch
	}
	if len(p.unprocessed) == 0 {
		return nil, false
	}

	message, p.unprocessed = p.unprocessed.cut()
	return message, true
}

// forwardRequests handles the messages of an established session, up to the first one that violates
// the protocol. It reports whether the program has ended the session with GOODBYE.
func (p *program) forwardRequests() (saidGoodbye bool) {
	var m codec.Message
	for p.violation == nil {
		message, ok := p.nextMessage(nil)
		if !ok {
			return false
		}

		switch err := p.parser.Parse(p.serializer, message, &m); {
		case err != nil:
			p.violation = p.refuseMalformed(&m, err)
		case m.Type == wamp.Goodbye:
			return !p.hasEnded.Load()
		case m.Type == wamp.Abort:
			return false
		default:
			p.violation = p.forward(&m)
		}
	}
	return false
}

// forward passes a message on, or returns how it violates the protocol.
func (p *program) forward(m *codec.Message) error {
	switch m.Type {
	case wamp.Publish:
		p.publish(m)
	case wamp.Subscribe, wamp.Unsubscribe, wamp.Register, wamp.Unregister:
		p.handleRequest(m)
	case wamp.Call:
		c := p.calls.takeNext()
		if c.isDuplicate {
			return errors.New("the request id is in use by a pending call")
		}
		p.call(c, m)
	case wamp.Cancel:
		p.cancelCall(m)
	case wamp.Yield, wamp.Error:
		if m.Type == wamp.Error && m.RequestType != wamp.Invocation {
			return errors.New("a client may send ERROR only for an INVOCATION")
		}
		if len(m.Options.PPTScheme) > 0 && !p.announcesPassthru() { // the node never sees a late response
			return errors.New("ppt_scheme requires the feature payload_passthru_mode; announce it in HELLO")
		}
		p.respond(m)
	default:
		return errors.New(m.Type.String() + " is not expected in an open session")
	}
	return nil
}

func (p *program) announcesPassthru() bool {
	r := &p.roles
	features := r.PublisherFeatures | r.SubscriberFeatures | r.CallerFeatures | r.CalleeFeatures
	return features&wamp.FeaturePayloadPassthru != 0
}

// refuseMalformed fails only the request or call of a message whose sole defect is a payload that
// cannot be forwarded, as a node does. It returns any other parse error.
func (p *program) refuseMalformed(m *codec.Message, parseErr error) error {
	if syntax, ok := errors.AsType[*codec.SyntaxError](parseErr); !ok || !syntax.Recoverable() || m.Request == 0 {
		return parseErr
	}

	switch m.Type {
	case wamp.Publish, wamp.Call, wamp.Subscribe, wamp.Register:
		if m.Type == wamp.Publish && !m.Options.Acknowledge {
			p.log(slog.LevelWarn, "a publication without acknowledge has failed", "error", parseErr)
		} else if p.beginRequest() {
			p.queueFailure(m.Type, m.Request, refusal(wamp.ErrInvalidArgument, parseErr.Error()))
		}
		return nil
	case wamp.Yield, wamp.Error:
		failure := codec.Message{Type: wamp.Error, RequestType: wamp.Invocation, Request: m.Request}
		failure.URI = []byte(wamp.ErrInvalidArgument)
		if m.Type == wamp.Error {
			failure.RequestType = m.RequestType
			failure.URI = m.URI
		}
		_, failure.Payload = codec.AppendPayload(nil, p.serializer, []any{parseErr.Error()}, nil)
		return p.forward(&failure)
	}
	return parseErr
}

// handleRequest forwards a request that always has a response.
func (p *program) handleRequest(m *codec.Message) {
	if p.hasEnded.Load() || !p.beginRequest() {
		return
	}

	var err error
	switch m.Type {
	case wamp.Subscribe:
		err = p.subscribe(m)
	case wamp.Unsubscribe:
		err = p.unsubscribe(m)
	case wamp.Register:
		err = p.register(m)
	case wamp.Unregister:
		err = p.unregister(m)
	}

	if err != nil {
		p.queueFailure(m.Type, m.Request, err)
	}
}

// beginRequest waits until another request may be outstanding. It returns false if the relay ends.
func (p *program) beginRequest() bool {
	select {
	case p.outstanding <- struct{}{}:
		return true
	default:
	}

	p.relay.Flush()
	select {
	case p.outstanding <- struct{}{}:
		return true
	case <-p.relay.Context().Done():
		return false
	}
}

// sendResponse sends the final response to a request. Only the dispatcher may call it.
func (p *program) sendResponse(message []byte) {
	p.send(message)
	<-p.outstanding
}

// send passes a message to the connection. After WELCOME, only the dispatcher may call it.
func (p *program) send(message []byte) {
	p.endIfTooLarge(message)
	p.conn.send(message)
}

// endIfTooLarge ends the session if the program cannot accept a message, because it must not miss an
// event unawares. The connection then drops the message.
func (p *program) endIfTooLarge(message []byte) {
	if len(message) > p.conn.maxMessageBytes {
		p.end(ending{
			reason: wamp.ErrPayloadSizeExceeded,
			text: fmt.Sprintf("a message has %d bytes, but the program accepts only %d",
				len(message), p.conn.maxMessageBytes),
		})
	}
}

// queueResponse is like sendResponse, for any goroutine. It does not block.
func (p *program) queueResponse(message []byte) {
	p.relay.Queue(func() { p.sendResponse(message) }, len(message))
}

// queue is like send, for any goroutine. It does not block.
func (p *program) queue(message []byte) {
	p.relay.Queue(func() { p.send(message) }, len(message))
}

// refusal returns an error that errorResponse passes on with this URI.
func refusal(uri, text string) error {
	return &client.Error{URI: uri, Payload: client.Args(text)}
}

// queueFailure queues the ERROR for a request that has failed. It does not block.
func (p *program) queueFailure(t wamp.MessageType, request uint64, err error) {
	// The client blames a request for the node's ABORT, which the program gets instead.
	if !client.HasURI(err, wamp.ErrProtocolViolation) {
		p.queueResponse(p.errorResponse(t, request, err))
	}
}

// errorResponse encodes the ERROR for a request that has failed. It omits a payload that is too
// large for the program.
func (p *program) errorResponse(t wamp.MessageType, request uint64, err error) []byte {
	refused, isRefused := errors.AsType[*client.Error](err)
	switch {
	case isRefused:
	case errors.Is(err, client.ErrInvalidRequest):
		refused = &client.Error{URI: wamp.ErrInvalidArgument, Payload: client.Args(err.Error())}
	default:
		text := "the request may have taken effect, but the sidecar has lost its node: " + err.Error()
		refused = &client.Error{URI: wamp.ErrCanceled, Payload: client.Args(text)}
	}

	payload, _ := refused.Payload.Transcode(p.serializer)
	message := codec.AppendError(nil, p.serializer, t, request, []byte(refused.URI), payload.Payload)
	if len(message) > p.conn.maxMessageBytes {
		return codec.AppendError(nil, p.serializer, t, request, []byte(refused.URI), codec.Payload{})
	}
	return message
}

// log writes a line about the program, unless there have been many of its kind.
func (p *program) log(level slog.Level, text string, attributes ...any) {
	s := p.sidecar
	if !s.logSampler.Allow(level, text, uint64(p.conn.id), "") {
		return
	}

	if p.isWelcomed.Load() {
		attributes = append([]any{"realm", p.realm, "session", p.sessionID}, attributes...)
	}
	s.cfg.Log.Log(context.Background(), level, text, attributes...)
}
