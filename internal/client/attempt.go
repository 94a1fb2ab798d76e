package client

import (
	"context"
	"sync/atomic"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file is the caller's interface for the packages stream and outbox, which retry calls by
// rules of their own.

// ErrStalled reports that an attempt got neither a response nor a progressive result within its
// timeout.
var ErrStalled = &Error{Type: wamp.Call, URI: wamp.ErrTimeout, Payload: Args("the callee did not respond in time")}

// Connection is one session of a client.
type Connection struct{ session *session }

// AwaitConnection returns the current session, or waits for the next one. It fails with
// [ErrUserChanged] if the user has changed since epoch.
func (c *Client) AwaitConnection(ctx context.Context, epoch UserEpoch) (Connection, error) {
	s, err := c.awaitSessionInEpoch(ctx, epoch)
	return Connection{s}, err
}

// AuthID returns the session's authid.
func (c Connection) AuthID() string { return c.session.user.authID }

// IsAnonymous reports whether the session has joined without authentication.
func (c Connection) IsAnonymous() bool { return c.session.user.isAnonymous }

// Lost returns a channel that is closed when the session has ended.
func (c Connection) Lost() <-chan struct{} { return c.session.endedSignal }

// CheckResumableCalls returns wamp.error.feature_not_supported unless the session's router supports
// resumable calls.
func (c Connection) CheckResumableCalls() error { return c.session.checkResumableCalls() }

func (s *session) checkResumableCalls() error {
	if s.routerSupportsResumableCalls {
		return nil
	}
	return &Error{
		URI:     wamp.ErrFeatureNotSupported,
		Payload: Args(s.url + " does not support resumable calls; use a kleeblatt node"),
	}
}

// AttemptCall sends a call once and waits for its end. It cancels the call when ctx ends, and with
// [ErrStalled] when the callee sends nothing for timeout (see stallDetector). If the session ends,
// the error matches [ErrLost].
//
// onProgress, which may be nil, receives the progressive results on the session's reader goroutine,
// also after a cancellation. It must not block or retain its argument. It returns how much longer
// than timeout the next one may take. onQueued, which may be nil, is called once the request has
// its place among the session's messages. It must not block.
func (c Connection) AttemptCall(
	ctx context.Context,
	call *PreparedCall,
	timeout time.Duration,
	onProgress func(Payload) time.Duration,
	onQueued func(),
) (Result, error) {
	s := c.session
	if err := s.awaitOwnProcedure(ctx, call.procedure); err != nil {
		return Result{}, err
	}

	outcome := make(chan callOutcome, 1)
	stall := &stallDetector{session: s, timeout: timeout}
	onResponse := func(m *codec.Message, err error) (final bool) {
		switch {
		case err != nil:
			outcome <- callOutcome{err: err}
		case !m.Options.Progress:
			outcome <- callOutcome{
				result: Result{
					Payload:       clonePayload(s.serializer, m.Payload),
					PassedOptions: clonePassthroughOptions(s.serializer, m.Pass),
				},
			}
		case onProgress != nil:
			stall.restart(onProgress(Payload{s.serializer, m.Payload}))
		}
		return err != nil || !m.Options.Progress
	}

	sent := sentCall{session: s}
	var err error
	var lost <-chan struct{} // the timeout needs the pings of s, also for a call in a former session
	if len(s.client.formerSessions()) > 0 {
		var r request
		r, sent.fallback = s.withFallback(call.procedure, request{onResponse, call.appendTo})
		sent.requestID, err = s.sendBulkRequest(ctx, r.onResponse, r.buildMessage, onQueued)
		lost = s.endedSignal
	} else {
		sent.requestID, err = s.sendBulkRequest(ctx, onResponse, call.appendTo, onQueued)
	}
	if err != nil {
		return Result{}, err
	}

	stall.pingStart = s.pingCounter()
	stuck := s.client.backlog.beginResponseWait()
	defer s.client.backlog.endResponseWait()
	timer := time.NewTimer(timeout / firstPingDivisor)
	defer timer.Stop()
	for nextPong := (<-chan struct{})(nil); err == nil; {
		select {
		case o := <-outcome:
			return o.result, o.err
		case <-ctx.Done():
			err = context.Cause(ctx)
			continue
		case <-stuck:
			err = ErrHandlerStuck
			continue
		case <-lost:
			err = ErrLost
			continue
		case <-timer.C:
		case <-nextPong:
		}
		nextPong, err = stall.check(timer)
	}

	if len(outcome) > 0 { // the response has preceded the pong
		o := <-outcome
		return o.result, o.err
	}
	sent.cancel(wamp.CancelKillNoWait, err == ErrStalled)
	return Result{}, err
}

// firstPingDivisor is the fraction of its timeout for which a call waits before it needs a ping.
// Most calls have ended by then.
const firstPingDivisor = 10

// stallDetector times a call out without counting the time that its messages spend on the line. The
// timeout starts when the router has responded to a ping that followed the call. When it expires,
// another ping waits for the messages that are arriving.
type stallDetector struct {
	session  *session
	timeout  time.Duration
	deadline atomic.Int64 // on the clock of Client.now; 0 until the call is known to have reached the router

	pingedDeadline int64  // the deadline for which pingStart was set
	pingStart      uint64 // the argument of session.requestPong
}

func (d *stallDetector) restart(extra time.Duration) {
	d.deadline.Store(int64(d.session.client.now() + d.timeout + extra))
}

// check returns ErrStalled, or else arranges for the next check: it returns a channel to wait for,
// or resets the timer.
func (d *stallDetector) check(timer *time.Timer) (<-chan struct{}, error) {
	deadline := d.deadline.Load()
	if remaining := time.Duration(deadline) - d.session.client.now(); remaining > 0 {
		timer.Reset(min(remaining, d.timeout))
		return nil, nil
	}

	if deadline != d.pingedDeadline {
		d.pingedDeadline = deadline
		d.pingStart = d.session.pingCounter()
	}
	if nextPong := d.session.requestPong(d.pingStart); nextPong != nil {
		return nextPong, nil
	}

	if deadline != 0 && deadline == d.deadline.Load() {
		return nil, ErrStalled
	}
	d.deadline.CompareAndSwap(0, int64(d.session.client.now()+d.timeout))
	return d.check(timer)
}

// BeginResponseWait records that a goroutine waits for the attempts of other goroutines, until it
// calls end. It may be a handler, so it must give up with [ErrHandlerStuck] when stuck is closed.
func (c *Client) BeginResponseWait() (stuck <-chan struct{}, end func()) {
	return c.backlog.beginResponseWait(), c.backlog.endResponseWait
}

// Backoff returns the pause before a request is retried, after the given number of earlier
// failures.
func (c *Client) Backoff(failures int) time.Duration { return c.backoff(failures, maxBackoff) }

// Realm returns the realm that the client joins.
func (c *Client) Realm() string { return c.cfg.Realm }

// Serializer returns the serializer of the client's messages.
func (c *Client) Serializer() wamp.Serializer { return c.cfg.Serializer }
