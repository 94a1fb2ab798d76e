package client

import (
	"context"
	"iter"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/client/stream"
	"kleeblatt/internal/wamp"
)

// Errors that end the reading of a [Run]. The handler may have run. Test for them with [errors.Is].
var (
	// ErrRunLost means that the callee has forgotten the run, or that another user opened it.
	ErrRunLost error = &Error{URI: wamp.ErrRunLost}
	// ErrRunUnreachable means that the callee has been absent for 30 s. The handle may work later.
	ErrRunUnreachable error = &Error{URI: wamp.ErrRunUnreachable}
	// ErrEvicted means that the reader is more than [ResumableOptions.Buffer] behind the fastest
	// reader.
	ErrEvicted error = &Error{URI: wamp.ErrEvicted}
)

// ResumableOptions makes a procedure resumable, so that callers can use [Client.Stream]. The zero
// value selects the defaults.
//
// The handler sends items with [Invocation.Progress], which blocks while the readers are behind.
// Its context survives reconnects, and ends when the run is canceled or forgotten.
type ResumableOptions struct {
	// Buffer is the encoded size of the items, in bytes, by which the handler may be ahead of the
	// fastest reader. The callee keeps as much again for slower readers. A larger item fails the
	// run. The default is 1 MiB.
	Buffer int
	// KeepFor is how long a run may go without a reader before the callee aborts and forgets it.
	// The default is 5 min, and the minimum 100 s.
	KeepFor time.Duration
	// PerCaller limits the unfinished runs and ordinary calls of one authid. The default is 64.
	PerCaller int
	// ShareHandles lets every user who has a run's handle read and cancel it. By default, only the
	// authenticated user who opened it can.
	ShareHandles bool
}

// StreamOptions configures [Client.Stream]. A nil pointer selects the defaults.
type StreamOptions struct {
	// Key is the routing key, as in [CallOptions].
	Key string
	// Custom holds x_ options, which the callee receives in [Invocation.Custom].
	Custom *Custom
}

// AttachOptions configures [Client.Attach]. A nil pointer selects the defaults.
type AttachOptions struct {
	// From is the number of the first item to read. Items are numbered from 0.
	From uint64
}

// Run reads one execution of a resumable procedure, across reconnects and node failures. Read it to
// its end, or call [Run.Close], because the callee keeps a run for as long as it has a reader.
type Run struct{ reader *stream.Reader }

// Stream calls a resumable procedure, and returns when a callee has accepted the call. The handler
// starts at most once, and never if Stream fails. See [Args] for how args are encoded.
//
// The Run reads until ctx is done. The handler starts and continues even then: only [Run.Cancel]
// stops it.
func (c *Client) Stream(ctx context.Context, procedure string, o *StreamOptions, args ...any) (*Run, error) {
	if o == nil {
		o = &StreamOptions{}
	}
	v := argsFor(c.engine.Serializer(), args...)
	if v.err != nil {
		return nil, v.err
	}
	reader, err := c.streams.Open(ctx, procedure, v.payload,
		engine.CallOptions{RoutingKey: o.Key, Custom: o.Custom.toEngineOptions()})
	if err != nil {
		return nil, toPublicError(err)
	}
	return &Run{reader}, nil
}

// Attach reads the run with the given [Run.Handle], until ctx is done. It does not wait for the
// callee, so errors such as [ErrRunLost] come from [Run.Items] or [Run.Result].
func (c *Client) Attach(ctx context.Context, handle string, o *AttachOptions) (*Run, error) {
	if o == nil {
		o = &AttachOptions{}
	}
	h, err := stream.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	return &Run{c.streams.Attach(ctx, h, o.From)}, nil
}

// Handle returns the text with which another client or process can attach to the run. Treat it as
// a secret.
func (r *Run) Handle() string { return r.reader.Handle().String() }

// Items yields the remaining items, once each and in order. If the handler or the reading fails,
// the error comes last. Leaving the loop early closes r.
func (r *Run) Items() iter.Seq2[Values, error] {
	return func(yield func(Values, error) bool) {
		defer r.Close()
		for {
			p, done, err := r.reader.Next()
			if err != nil {
				yield(Values{}, toPublicError(err))
			}
			if done || !yield(Values{payload: p}, nil) {
				return
			}
		}
	}
}

// Result waits for the end of the run, and returns the handler's result or error. It discards the
// items that have not been read.
func (r *Run) Result() (Values, error) {
	for {
		if p, done, err := r.reader.Next(); done {
			return Values{payload: p}, toPublicError(err)
		}
	}
}

// Position returns the number of the next item. Pass it as [AttachOptions.From] to continue there.
func (r *Run) Position() uint64 { return r.reader.Position() }

// Cancel cancels the handler's context, and returns when the callee has confirmed that. Unless the
// run has ended before, its readers get the items so far and then wamp.error.canceled. Cancel also
// works after Close.
func (r *Run) Cancel(ctx context.Context) error { return toPublicError(r.reader.Cancel(ctx)) }

// Close stops reading, after which Items and Result fail with [context.Canceled] unless the run has
// been read to its end. It does not stop the handler.
func (r *Run) Close() { r.reader.Close() }
