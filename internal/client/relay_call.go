package client

import (
	"context"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// RelayedCall is a call that a Relay has forwarded.
type RelayedCall struct{ sent sentCall }

// Call forwards a CALL, after waiting for a session and until the earlier publications have been
// sent. If ctx ends first, the call is not sent. It is never repeated. Unless Call fails,
// onResponse gets each RESULT and ERROR, or nil and an error if there is none. It must neither
// block nor retain the message.
func (r *Relay) Call(
	ctx context.Context,
	m *codec.Message,
	onResponse func(*codec.Message, error),
) (RelayedCall, error) {
	c := r.client
	call := request{
		onResponse: func(response *codec.Message, err error) (final bool) {
			final = err != nil || !response.Options.Progress
			onResponse(response, err)
			return final
		},
		buildMessage: func(dst []byte, request uint64) []byte {
			renumbered := *m
			renumbered.Request = request
			return codec.AppendMessage(dst, c.cfg.Serializer, &renumbered)
		},
	}

	for {
		s, err := r.awaitSessionForCall(ctx, wamp.UnsafeString(m.URI))
		if err == nil {
			err = ctx.Err()
		}

		sent := sentCall{session: s}
		if err == nil {
			var attempt request
			attempt, sent.fallback = s.withFallback(wamp.UnsafeString(m.URI), call)
			sent.requestID, err = r.sendCall(ctx, s, m, attempt)
		}
		if err != ErrNotSent { // otherwise the session has just ended, so use the next one
			return RelayedCall{sent}, err
		}
	}
}

func (r *Relay) awaitSessionForCall(ctx context.Context, procedure string) (*session, error) {
	c := r.client
	s := c.currentSession()
	mayWait := s == nil || c.publications.latestUnawaited.Load() != nil || s.restoreState.hasLost(procedure) ||
		s.followsHeldCalls()
	if !mayWait {
		return s, nil
	}

	r.Flush()
	if err := c.awaitEarlierPublications(ctx); err != nil {
		return nil, err
	}
	s, err := c.awaitSession(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.awaitHeldCalls(ctx); err != nil {
		return nil, err
	}
	return s, s.awaitOwnProcedure(ctx, procedure)
}

// hasLost reports whether a call of the procedure can have to wait in awaitOwnProcedure. p may be
// nil.
func (p *restoreProgress) hasLost(procedure string) bool {
	return p != nil && p.lostProcedures.BestMatch(wamp.UnsafeBytes(procedure)) != nil
}

func (r *Relay) sendCall(
	ctx context.Context,
	s *session,
	m *codec.Message,
	call request,
) (requestID uint64, err error) {
	if procedure := wamp.UnsafeString(m.URI); procedure == addTestamentProcedure ||
		procedure == flushTestamentsProcedure {
		r.Flush()
		payload := clonePayload(s.serializer, m.Payload).Payload
		return s.sendTestamentRequest(ctx, string(m.URI), payload, call)
	}

	if string(m.URI) == wamp.ProcedureRetainedClear {
		call.onResponse = r.client.trackClear(m.Payload, call.onResponse)
	}

	if err := r.lockWriter(ctx, s); err != nil {
		return 0, err
	}
	defer r.unlockWriter(s)
	return s.addRequest(call.onResponse, call.buildMessage)
}

// Cancel forwards the CANCEL of a call.
func (r *Relay) Cancel(call RelayedCall, m *codec.Message) {
	if latest := call.sent.stopFallback(); latest.requestID != 0 {
		r.forward(latest.session, latest.requestID, m)
	}
}

// Abandon cancels a call whose responses the program no longer gets. Any goroutine may call it, and
// it does not block.
func (r *Relay) Abandon(call RelayedCall, hasTimedOut bool) {
	go call.sent.cancel(wamp.CancelKillNoWait, hasTimedOut)
}

// ReaderWaits returns a number that grows while the call's session is not read, because the program
// is slow.
func (c RelayedCall) ReaderWaits() uint64 { return c.sent.session.readerPause.waitCount.Load() }
