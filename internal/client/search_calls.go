package client

import (
	"context"
	"errors"
	"time"

	"kleeblatt/internal/wamp"
)

// A call for which a node in a minority has no callee has not run. During the first round of a
// search, the client holds it and retries it after that round. A program that has just joined such a
// node therefore sees no error.

// maxHeldCalls is the number of held calls above which further ones fail.
const maxHeldCalls = 1 << 14

// isCutOffError reports whether a node in a minority has found no callee.
func isCutOffError(err error) bool {
	e, isError := errors.AsType[*Error](err)
	return isError && e.URI == wamp.ErrNoSuchProcedure && e.Cause == wamp.CauseCutOff
}

// mayRerouteCalls reports whether a call that is sent now may have to continue in another session.
func (s *session) mayRerouteCalls() bool {
	return s.minority.mayHoldCalls.Load() || len(s.client.formerSessions()) > 0
}

// onNoticeOverdue is called with the first response of a session. A notice would have preceded it.
func (s *session) onNoticeOverdue() {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.minority.mayHoldCalls.Store(s.minority.holdsCalls)
}

// hold keeps a call that has failed with err for retryHeldCalls, and reports whether it has.
func (f *fallbackCall) hold(err error) bool {
	c := f.client
	c.mu.Lock()
	defer c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()

	state := &f.session.minority
	if !state.holdsCalls || f.isCanceled || len(state.heldCalls) == maxHeldCalls {
		return false
	}

	state.heldCalls = append(state.heldCalls, f)
	f.heldErr = err
	if timeout := millisToDuration(f.message.Options.Timeout); timeout > 0 {
		f.heldTimer = time.AfterFunc(f.startedAt+timeout-c.now(), func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.failIfHeld(unsentCallError(wamp.ErrTimeout, "timed out"))
		})
	}
	return true
}

func unsentCallError(uri, cause string) error {
	text := "the call " + cause + " while the client was leaving a node that is cut off; it has not run"
	return &Error{Type: wamp.Call, URI: uri, Payload: Args(text)}
}

// release ends the hold, and returns the error that has caused it, or nil if the call is not held.
// The caller holds f.mu.
func (f *fallbackCall) release() error {
	if f.heldTimer != nil {
		f.heldTimer.Stop()
	}

	err := f.heldErr
	f.heldErr = nil
	return err
}

// failIfHeld ends a held call. The caller holds f.mu.
func (f *fallbackCall) failIfHeld(err error) {
	if f.release() != nil {
		go f.onResponse(nil, err)
	}
}

// retryHeldCalls sends the calls that s holds in the session next, in their order. The caller holds
// client.mu.
func (s *session) retryHeldCalls(next *session) {
	c := s.client
	calls := s.minority.heldCalls
	s.minority.heldCalls = nil
	s.minority.holdsCalls = false
	s.minority.mayHoldCalls.Store(false)

	var route []*session
	if next.userEpoch == s.userEpoch && !c.isFinishing() {
		route = append([]*session{next}, c.formerSessions()...)
	}

	for _, f := range calls {
		f.mu.Lock()
		if err := f.release(); err != nil {
			f.session = next
			f.untried = route
			if !f.tryNextSession() {
				go f.onResponse(nil, err)
			}
		}
		f.mu.Unlock()
	}
}

// handOverCalls retries the held calls of a former session in next, and then lets newer calls pass.
func (s *session) handOverCalls(next *session) {
	c := s.client
	defer close(next.heldCallsSent)

	s.awaitPingRoundTrip(formerResponseTimeout) // the errors of further calls may be on their way
	c.awaitEarlierPublications(c.ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	s.retryHeldCalls(next)
}

func (s *session) followsHeldCalls() bool {
	return s.heldCallsSent != nil && !isClosed(s.heldCallsSent)
}

// awaitHeldCalls keeps a new call from overtaking those that the previous session holds.
func (s *session) awaitHeldCalls(ctx context.Context) error {
	if !s.followsHeldCalls() {
		return nil
	}

	stuck := s.client.backlog.beginResponseWait()
	defer s.client.backlog.endResponseWait()

	select {
	case <-s.heldCallsSent:
		return nil
	case <-s.endedSignal:
		return ErrNotSent
	case <-stuck:
		return ErrHandlerStuck
	case <-ctx.Done():
		return withdrawnIfEnded(ctx, context.Cause(ctx))
	}
}

// AwaitSearch reports whether an attempt has failed with err during the first round of a search. If
// so, it waits for the end of that round or of ctx, and the caller should try again.
func (c Connection) AwaitSearch(ctx context.Context, err error) bool {
	if !isCutOffError(err) {
		return false
	}

	s := c.session
	s.client.mu.Lock()
	mayRetry := s.minority.holdsCalls || s.isFormer.Load()
	s.client.mu.Unlock()

	if mayRetry {
		s.awaitFirstRound(ctx)
	}
	return mayRetry
}
