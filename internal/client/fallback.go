package client

import (
	"sync"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// sentCall identifies a call in flight, so that it can be canceled.
type sentCall struct {
	session   *session
	requestID uint64        // 0 if the call has succeeded without being sent; see sendTestamentRequest
	fallback  *fallbackCall // nil unless the call can continue in another session
}

// cancel sends CANCEL. The router counts a call that has timed out as failed.
func (c sentCall) cancel(mode wamp.CancelMode, hasTimedOut bool) error {
	c = c.stopFallback()
	if c.requestID == 0 {
		return nil
	}

	s := c.session
	return s.queueMessage(func(dst []byte) []byte {
		if hasTimedOut {
			return codec.AppendTimeoutCancel(dst, s.serializer, c.requestID, mode)
		}
		return codec.AppendCancel(dst, s.serializer, c.requestID, mode)
	})
}

// stopFallback keeps the call from continuing in a further session, and returns its latest attempt.
// The caller holds no lock.
func (c sentCall) stopFallback() sentCall {
	f := c.fallback
	if f == nil {
		return c
	}

	f.mu.Lock()
	f.untried = nil
	f.isCanceled = true
	if f.heldErr != nil {
		f.latest = &sentCall{session: f.session} // no node has the call
		f.failIfHeld(unsentCallError(wamp.ErrCanceled, "was canceled"))
	}
	latest := f.latest
	f.mu.Unlock()
	if latest == nil {
		return c
	}

	// A queued request gets its id when it is added to the writer.
	latest.session.lockWriterAndAddQueuedRequests()
	defer latest.session.writer.unlock(false)
	return *latest
}

// fallbackCall is a call that continues in the client's former sessions while it finds no callee,
// because the callee may be unable to leave its minority. It may also wait for the first round of a
// search (search_calls.go).
type fallbackCall struct {
	client     *Client
	message    codec.Message
	onResponse responseHandler
	startedAt  time.Duration

	mu         sync.Mutex // it is locked after Client.mu, and before session.mu
	session    *session   // the current session, when the call was sent or last retried
	untried    []*session // newest first
	latest     *sentCall  // the latest attempt, or nil for the first; its writer guards requestID
	isCanceled bool
	heldErr    error       // the error for which the call is held, or nil
	heldTimer  *time.Timer // enforces the timeout meanwhile
}

// withFallback returns the request with which s sends a call. If the call can continue in another
// session, the second result belongs into the sentCall.
func (s *session) withFallback(procedure string, call request) (request, *fallbackCall) {
	c := s.client
	formers := c.formerSessions()
	if len(formers) > 0 && (s.isFormer.Load() || s.userEpoch != formers[0].userEpoch) {
		formers = nil
	}
	mayBeHeld := s.minority.mayHoldCalls.Load()
	if len(formers) == 0 && !mayBeHeld {
		return call, nil
	}
	if wamp.IsReservedURI(wamp.UnsafeBytes(procedure)) && !wamp.IsPrivateProcedure(procedure) {
		return call, nil
	}

	// Parsing the message serves prepared and relayed calls alike.
	f := &fallbackCall{client: c, onResponse: call.onResponse, startedAt: c.now(), session: s, untried: formers}
	if new(codec.Parser).Parse(s.serializer, call.buildMessage(nil, 1), &f.message) != nil {
		return call, nil
	}

	if mayBeHeld {
		s.minority.hasCallsToHold.Store(true)
	}

	first := request{f.handleResponse, call.buildMessage}
	if len(formers) > 0 && s.routerSupportsRepeats { // other routers would pass the option on to the callee
		first.buildMessage = f.appendTo
	}
	return first, f
}

// appendTo encodes the CALL with wamp.OptionFallback, and with the remaining timeout.
func (f *fallbackCall) appendTo(dst []byte, request uint64) []byte {
	s := f.client.cfg.Serializer
	options := codec.Dict{{Key: wamp.OptionFallback, Value: true}}
	codec.EachDictEntry(s, f.message.Dict, func(key string, value []byte) {
		switch timeout := f.message.Options.Timeout; {
		case key == "timeout" && timeout > 0:
			elapsed := uint64((f.client.now() - f.startedAt).Milliseconds())
			options = append(options, codec.DictEntry{Key: key, Value: timeout - min(elapsed, timeout-1)})
		case key != wamp.OptionFallback:
			options = append(options, codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
		}
	})
	_, encoded := codec.AppendPayload(nil, s, []any{options}, nil)

	m := f.message
	m.Request = request
	m.Dict = codec.EncodedArguments(s, encoded)[0]
	return codec.AppendMessage(dst, s, &m)
}

func (f *fallbackCall) handleResponse(m *codec.Message, err error) (final bool) {
	f.mu.Lock()
	if !HasURI(err, wamp.ErrNoSuchProcedure) { // the call may have run
		f.untried = nil
	}
	continues := f.tryNextSession()
	f.mu.Unlock()

	return continues || (isCutOffError(err) && f.hold(err)) || f.onResponse(m, err)
}

// tryNextSession sends the call in the next session that is not retired, and reports whether there
// is one. The caller holds f.mu.
func (f *fallbackCall) tryNextSession() bool {
	for len(f.untried) > 0 {
		attempt := &sentCall{session: f.untried[0]}
		f.untried = f.untried[1:]

		build := func(dst []byte, request uint64) []byte {
			attempt.requestID = request
			return f.appendTo(dst, request)
		}
		if attempt.session.enqueueUnlessRetired(request{f.handleResponse, build}) {
			f.latest = attempt
			return true
		}
	}
	return false
}
