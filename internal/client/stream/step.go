package stream

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Caller opens and reads the runs of one client.
type Caller struct {
	client      *client.Client
	readerCount atomic.Int64 // the number of Readers that share client.MaxWindowBytes
}

// NewCaller returns the Caller of c. A client needs only one.
func NewCaller(c *client.Client) *Caller { return &Caller{client: c} }

// Open opens a run of procedure, and starts to read it. The Reader stops when ctx ends, but the
// handler starts even then.
func (c *Caller) Open(ctx context.Context, procedure string, p client.Payload, o client.CallOptions) (*Reader, error) {
	if err := c.client.CheckCanWait(ctx); err != nil {
		return nil, err
	}

	epoch := c.client.UserEpoch()
	open, err := c.prepareOpen(procedure, p, o)
	if err != nil {
		return nil, err
	}
	result, err := c.callWithRetries(ctx, epoch, runRequest{opensRun: true, prepareCall: open})
	if err != nil {
		return nil, err
	}
	h := Handle{procedure: procedure}
	if list, _ := result.PassedOptions.Get(wamp.OptionRun).([]any); len(list) == 2 {
		h.calleeID, _ = list[0].(string)
		h.runID, _ = list[1].(string)
	}
	if !h.isValid() {
		return nil, newError(wamp.ErrFeatureNotSupported,
			"the callee of %s is not resumable, and has handled the request as an ordinary call", procedure)
	}
	r := c.newReader(ctx, epoch, h, 0, true)
	<-r.firstReadQueued // so that the handler also starts if the application closes the client at once
	return r, nil
}

// Attach starts to read an existing run at the item with the number from. The Reader stops when ctx
// ends.
func (c *Caller) Attach(ctx context.Context, h Handle, from uint64) *Reader {
	return c.newReader(ctx, c.client.UserEpoch(), h, from, false)
}

// prepareOpen encodes an open in both its forms, because the choice depends on the session.
func (c *Caller) prepareOpen(
	procedure string,
	p client.Payload,
	o client.CallOptions,
) (func(client.Connection) *client.PreparedCall, error) {
	if _, isSet := o.Custom[wamp.OptionRun]; isSet {
		return nil, client.InvalidRequestf("custom option %s: the client sets it itself", wamp.OptionRun)
	}
	p, err := p.Transcode(c.client.Serializer())
	if err != nil {
		return nil, err
	}
	custom := map[string]any{}
	maps.Copy(custom, o.Custom)
	o.Custom = custom
	calls := map[string]*client.PreparedCall{}
	for _, form := range []string{openBound, openUnbound} {
		custom[wamp.OptionRun] = form
		calls[form], err = c.client.PrepareCall(procedure, p, &o)
		if err != nil {
			return nil, err
		}
	}
	return func(conn client.Connection) *client.PreparedCall {
		if conn.IsAnonymous() { // the next session has another authid
			return calls[openUnbound]
		}
		return calls[openBound]
	}, nil
}

// preparePrivateCall encodes a call of the private procedure of a run. readMode is "" unless the
// call is a read.
func (c *Caller) preparePrivateCall(h Handle, readMode string, args ...any) *client.PreparedCall {
	return c.client.PrepareRunCall(privateProcedure(h.procedure, h.calleeID), readMode,
		encodeArgs(c.client.Serializer(), args...))
}

// runRequest is an open, a read or a cancel.
type runRequest struct {
	opensRun bool
	// set for a read if the callee has responded to an earlier one
	wasGranted bool
	// set for a cancel, which must not wait for the reads that it ends
	skipsTurn   bool
	prepareCall func(client.Connection) *client.PreparedCall // returns the call for the next attempt
	onItem      func(client.Payload) time.Duration           // set for a read
	// set for a read; called when an attempt has its place among the session's messages
	onQueued func()
	// hasReceivedItem is set for a read. It reports whether the step has received an item, so that
	// a failure starts a new step.
	hasReceivedItem func() bool
}

// errInterrupted ends a read that has received items before a transient failure.
var errInterrupted = errors.New("the read was interrupted")

// callWithRetries attempts a step until it succeeds or fails for good.
func (c *Caller) callWithRetries(ctx context.Context, epoch client.UserEpoch, s runRequest) (client.Result, error) {
	timers := c.client.Timers()
	timeout := timers.StepTimeout
	var waited time.Duration // the connected time that counts towards Timers.GiveUpAfter
	for failures := 0; ; failures++ {
		conn, err := c.awaitTurn(ctx, epoch, s)
		if err != nil {
			return client.Result{}, err
		}
		began := time.Now()
		result, err := conn.AttemptCall(ctx, s.prepareCall(conn), timeout, s.onItem, s.onQueued)
		if !s.skipsTurn {
			conn.EndTurn()
		}
		if s.opensRun && conn.AwaitSearch(ctx, err) {
			failures-- // the callee is elsewhere, and not lost
			continue
		}
		isAbsent := client.HasURI(err, wamp.ErrNoSuchProcedure)
		isUndecided := client.IsAuthorizerException(err) && s.wasGranted
		switch {
		case err == nil || ctx.Err() != nil:
			return result, err
		// The first attempt of an open fails like any call. After a failure, the callee may be
		// reconnecting.
		case !isTransient(err) && !isAbsent && !isUndecided, isAbsent && s.opensRun && failures == 0:
			return result, err
		case s.hasReceivedItem != nil && s.hasReceivedItem():
			return result, errInterrupted
		case err == error(client.ErrStalled):
			timeout *= 2
		}
		if waited < timers.GiveUpAfter || (!isAbsent && !s.opensRun) {
			c.awaitBackoff(ctx, conn, failures)
		}
		if isAbsent || s.opensRun {
			waited += time.Since(began)
		}
		switch {
		case waited < timers.GiveUpAfter || errors.Is(err, client.ErrLost):
		case s.opensRun:
			return result, err
		case isAbsent:
			return result,
				newError(wamp.ErrRunUnreachable, "the callee of the run has been absent for %v", timers.GiveUpAfter)
		}
	}
}

// awaitTurn returns the connection for the next attempt. It has taken a turn, unless the step needs
// none.
func (c *Caller) awaitTurn(ctx context.Context, epoch client.UserEpoch, s runRequest) (client.Connection, error) {
	for ctx.Err() == nil {
		conn, err := c.client.AwaitConnection(ctx, epoch)
		if err == nil {
			err = conn.CheckResumableCalls()
		}
		if err == nil && !s.skipsTurn {
			err = conn.TakeTurn(ctx)
		}
		if err != client.ErrNotSent {
			return conn, err
		}
	}
	return client.Connection{}, context.Cause(ctx)
}

// awaitBackoff waits before the next attempt. It returns early if the connection is lost, because
// reconnects have their own backoff.
func (c *Caller) awaitBackoff(ctx context.Context, conn client.Connection, failures int) {
	timer := time.NewTimer(c.client.Backoff(failures))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-conn.Lost():
	case <-ctx.Done():
	}
}

// isTransient reports whether a step that has failed with err is repeated.
func isTransient(err error) bool {
	switch client.URIOf(err) {
	case wamp.ErrTimeout, wamp.ErrCanceled, wamp.ErrUnavailable, wamp.ErrNoAvailableCallee, wamp.ErrNetworkFailure,
		wamp.ErrAuthorizationFailed:
		return true
	}
	// The stuck handler may be the one that waits for this step.
	return errors.Is(err, client.ErrLost) && err != client.ErrHandlerStuck
}
