package sidecar

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file has the program's side as a caller. The program's goroutine forwards requests in order,
// and can wait for long. The event loop therefore records each CALL and CANCEL on its arrival, and
// a timer ends the call.

const (
	// minWaitForNode is how long a call may wait to be sent before its timeout or a CANCEL ends it.
	// Without a fault, the node thus gets both messages, as over a direct connection.
	minWaitForNode = 100 * time.Millisecond
	// overdueMargin is how long the sidecar leaves it to the node to end a call that was sent.
	overdueMargin = 500 * time.Millisecond
	// callRecordBytes is about the memory of a call and its timer.
	callRecordBytes = 384
)

type callState uint8

const (
	callQueued  callState = iota // the CALL is in the program's input
	callSending                  // the program's goroutine is in Relay.Call
	callSent
	callEnded // the final response has been queued
)

// call is a CALL of the program.
type call struct {
	request     uint64
	arrivedAt   time.Time
	timeout     time.Duration // 0 if there is none
	isDuplicate bool          // an earlier call with this request id had not ended
	token       *string       // the argument of kleeblatt.session.renew, or nil

	// callTable.mu guards the following fields.
	state       callState
	stopSending context.CancelFunc
	relayed     client.RelayedCall // set when Relay.Call has returned
	isAbandoned bool               // a progressive result has failed the call, so its callee must be interrupted

	timer        *time.Timer // nil unless the call has a timeout or is canceled
	isCanceled   bool
	awaitsCallee bool   // it is canceled with the mode kill
	isOverdue    bool   // overdueMargin has begun
	readerWaits  uint64 // RelayedCall.ReaderWaits at that time
}

// callTable holds the calls of a program from their arrival to their final response.
type callTable struct {
	mu             sync.Mutex // the client may hold its own locks while this one is locked
	byRequest      map[uint64]*call
	unprocessed    []*call // one for each CALL in the program's input, in order
	hasProgramLeft bool
}

// onArrival runs on the event loop for each valid message. It returns the memory that it has taken.
func (p *program) onArrival(m *codec.Message) (bytes int) {
	switch m.Type {
	case wamp.Call:
		p.recordCall(m)
		return callRecordBytes
	case wamp.Cancel:
		p.recordCancel(m)
	case wamp.Goodbye, wamp.Abort:
		p.onDeparture()
	}
	return 0
}

func (p *program) recordCall(m *codec.Message) {
	c := &call{
		request:   m.Request,
		arrivedAt: time.Now(),
		timeout:   time.Duration(min(m.Options.Timeout, math.MaxUint32)) * time.Millisecond,
	}
	if wamp.UnsafeString(m.URI) == wamp.ProcedureRenew {
		c.token = p.login.offerToken(m)
	}

	t := &p.calls
	t.mu.Lock()
	defer t.mu.Unlock()

	t.unprocessed = append(t.unprocessed, c)
	if t.byRequest[c.request] != nil {
		c.isDuplicate = true
		return
	}

	t.byRequest[c.request] = c
	if c.timeout > 0 {
		p.setCallTimer(c, max(c.timeout, minWaitForNode))
	}
}

func (p *program) recordCancel(m *codec.Message) {
	mode, isValid := cancelModeOf(m)

	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()
	c := p.calls.byRequest[m.Request]
	if c == nil || c.isCanceled || !isValid {
		return
	}

	c.isCanceled = true
	c.awaitsCallee = mode == wamp.CancelKill
	p.setCallTimer(c, minWaitForNode-time.Since(c.arrivedAt))
}

func cancelModeOf(m *codec.Message) (mode wamp.CancelMode, isValid bool) {
	if m.Options.Has&codec.OptMode == 0 {
		return wamp.CancelKillNoWait, true
	}
	return wamp.ParseCancelMode(m.Options.Mode)
}

// setCallTimer schedules expireCall. p.calls.mu is held.
func (p *program) setCallTimer(c *call, delay time.Duration) {
	if c.timer == nil {
		c.timer = time.AfterFunc(delay, func() { p.expireCall(c) })
	} else {
		c.timer.Reset(delay)
	}
}

// expireCall ends a call after its timeout or its CANCEL.
func (p *program) expireCall(c *call) {
	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()

	switch {
	case c.state == callEnded || (c.state == callSent && c.awaitsCallee):
		return
	case !p.isWelcomed.Load(): // the error must follow WELCOME
	case c.state != callSent:
		p.withdrawCall(c)
	case !c.isOverdue || c.readerWaits != c.relayed.ReaderWaits():
		// The node's response may be on its way, or behind messages that the program has yet to read.
		c.isOverdue = true
		c.readerWaits = c.relayed.ReaderWaits()
	default:
		p.calls.end(c)
		p.relay.Abandon(c.relayed, !c.isCanceled)
		p.queueResponse(p.errorResponse(wamp.Call, c.request, c.expiryError("the call may have run")))
	}

	if c.state != callEnded {
		c.timer.Reset(overdueMargin)
	}
}

// withdrawCall ends a call unless it has been sent. p.calls.mu is held.
func (p *program) withdrawCall(c *call) {
	switch c.state {
	case callQueued:
		p.calls.end(c)
		p.queue(p.errorResponse(wamp.Call, c.request, c.expiryError(notSentText)))
	case callSending:
		c.stopSending()
	}
}

const notSentText = "the sidecar could not pass the call to a node, so it has not run"

// expiryError returns the error of a call that the sidecar ends. callTable.mu is held.
func (c *call) expiryError(outcome string) error {
	if !c.isCanceled && c.timeout > 0 && time.Since(c.arrivedAt) >= c.timeout {
		return refusal(wamp.ErrTimeout, fmt.Sprintf("timed out after %d ms; %s", c.timeout.Milliseconds(), outcome))
	}
	return refusal(wamp.ErrCanceled, "canceled by the caller; "+outcome)
}

// end forgets a call, and reports whether it was still open. t.mu is held.
func (t *callTable) end(c *call) bool {
	if c.state == callEnded {
		return false
	}

	c.state = callEnded
	delete(t.byRequest, c.request)
	if c.timer != nil {
		c.timer.Stop()
	}
	return true
}

// endAll stops the timers of a program that has ended.
func (t *callTable) endAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.byRequest {
		t.end(c)
	}
}

// onDeparture records that the program's session is over. A node would still run its last calls, so
// the sidecar forwards them as long as it needs no new session for that.
func (p *program) onDeparture() {
	p.calls.mu.Lock()
	p.calls.hasProgramLeft = true
	p.calls.mu.Unlock()

	if p.isWelcomed.Load() && p.relay.SessionID() == 0 {
		p.withdrawOrphanedCalls()
	}
}

// withdrawOrphanedCalls ends the unsent calls if the program has left.
func (p *program) withdrawOrphanedCalls() {
	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()
	if !p.calls.hasProgramLeft {
		return
	}

	for _, c := range p.calls.byRequest {
		p.withdrawCall(c)
	}
}

// takeNext returns the record of the CALL that the program's goroutine has just parsed.
func (t *callTable) takeNext() *call {
	t.mu.Lock()
	defer t.mu.Unlock()

	c := t.unprocessed[0]
	t.unprocessed[0] = nil
	t.unprocessed = t.unprocessed[1:]
	return c
}

// beginSending reports whether the call is still to be sent.
func (t *callTable) beginSending(c *call, stop context.CancelFunc) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.state != callQueued {
		return false
	}

	c.state = callSending
	c.stopSending = stop
	return true
}

// call forwards a CALL, unless it has ended meanwhile.
func (p *program) call(c *call, m *codec.Message) {
	if p.hasEnded.Load() || !p.beginRequest() {
		return
	}

	ctx, stop := context.WithCancel(p.relay.Context())
	defer stop()
	if !p.calls.beginSending(c, stop) {
		<-p.outstanding
		return
	}

	relayed, err := p.sendCall(ctx, c, m)

	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()
	switch {
	case err == nil:
		c.relayed = relayed
		if c.state == callSending { // otherwise a response has ended it already
			c.state = callSent
		} else if c.isAbandoned {
			p.relay.Abandon(relayed, false)
		}
		return
	case ctx.Err() != nil && p.relay.Context().Err() == nil:
		err = c.expiryError(notSentText)
	}

	p.calls.end(c)
	p.queueFailure(wamp.Call, c.request, err)
}

func (p *program) sendCall(ctx context.Context, c *call, m *codec.Message) (client.RelayedCall, error) {
	if wamp.UnsafeString(m.URI) == wamp.ProcedureResume {
		return client.RelayedCall{},
			refusal(wamp.ErrFeatureNotSupported, "the sidecar resumes the session's subscriptions itself")
	}

	p.translateMetaArguments(ctx, m)
	return p.relay.Call(ctx, m, func(response *codec.Message, err error) { p.onCallResponse(c, response, err) })
}

// onCallResponse passes on a RESULT or ERROR, or the error of a call that gets neither.
func (p *program) onCallResponse(c *call, response *codec.Message, err error) {
	var encoded []byte
	if response != nil {
		encoded, err = p.encodeCallResponse(c, response)
		if c.token != nil {
			p.login.settleToken(c.token, response.Type == wamp.Result)
		}
	}
	isProgressive := response != nil && response.Options.Progress

	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()
	switch {
	case c.state == callEnded:
	case isProgressive && err == nil:
		if c.timeout > 0 && !c.isCanceled { // each result restarts the timeout, as at a node
			c.isOverdue = false
			c.timer.Reset(c.timeout)
		}
		p.queue(encoded)
	case isProgressive:
		p.calls.end(c)
		c.isAbandoned = true
		p.relay.Abandon(c.relayed, false)
		p.queueFailure(wamp.Call, c.request, err)
	case err != nil:
		p.calls.end(c)
		p.queueFailure(wamp.Call, c.request, err)
	default:
		p.calls.end(c)
		p.queueResponse(encoded)
	}
}

// encodeCallResponse returns a response with the program's request id. As at a node, a RESULT that
// is too large for the program fails the call, and an ERROR loses its payload.
func (p *program) encodeCallResponse(c *call, response *codec.Message) ([]byte, error) {
	renumbered := *response
	renumbered.Request = c.request
	encoded := p.encode(&renumbered)

	switch limit := p.conn.maxMessageBytes; {
	case len(encoded) <= limit:
		return encoded, nil
	case response.Type == wamp.Error:
		return codec.AppendError(nil, p.serializer, wamp.Call, c.request, response.URI, codec.Payload{}), nil
	default:
		return nil, refusal(wamp.ErrPayloadSizeExceeded,
			fmt.Sprintf("the result exceeds this client's maximum message size of %d bytes", limit))
	}
}

func (p *program) cancelCall(m *codec.Message) {
	if _, isValid := cancelModeOf(m); !isValid {
		if p.beginRequest() {
			p.queueFailure(wamp.Cancel, m.Request,
				refusal(wamp.ErrInvalidArgument, "options.mode must be skip, kill or killnowait"))
		}
		return
	}

	var relayed client.RelayedCall
	p.calls.mu.Lock()
	if c := p.calls.byRequest[m.Request]; c != nil {
		relayed = c.relayed
	}
	p.calls.mu.Unlock()

	p.relay.Cancel(relayed, m)
}
