package client

import (
	"errors"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Test for these with errors.Is.
var (
	// ErrClosed: the client was closed.
	ErrClosed = engine.ErrClosed
	// ErrLost: the connection was lost before the answer came. What was asked for may have happened.
	ErrLost = engine.ErrLost
	// ErrMayHaveRun is ErrLost of a call. With CallOptions.Idempotent the client repeats the call instead.
	ErrMayHaveRun = engine.ErrMayHaveRun
	// ErrTooLarge: the message is larger than the node takes, and was not sent.
	ErrTooLarge = engine.ErrTooLarge
	// ErrRevoked: the node has ended a subscription or registration.
	ErrRevoked = engine.ErrRevoked
	// ErrSignedOut: a [Token] function returns it, or an error that wraps it, to end the client for good.
	ErrSignedOut = engine.ErrSignedOut
	// ErrQueueFull: too many publications with PublishOptions.Once wait for their acknowledgement. This one was not sent.
	ErrQueueFull = engine.ErrQueueFull
)

// Error is what a node or a callee answers in place of a result, and why a node lets nobody in. errors.As finds it, and
// errors.Is compares the URI:
//
//	errors.Is(err, &client.Error{URI: "wamp.error.no_such_procedure"})
//
// A handler of calls returns an Error to answer with its URI.
type Error struct {
	URI string
	Values
}

// NewError makes an error for a caller. The first argument should be a text for people.
func NewError(uri string, args ...any) *Error { return &Error{uri, Args(args...)} }

// Error is the URI, and the first argument where it is text.
func (e *Error) Error() string {
	var text string
	if e.Decode(&text) == nil && text != "" {
		return e.URI + ": " + text
	}
	return e.URI
}

// Is reports whether target is an Error with the same URI.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.URI == e.URI
}

// refused is an error of the engine, in its words, together with the answer that it is about.
type refused struct {
	error
	answer *Error
}

func (r refused) Unwrap() []error { return []error{r.error, r.answer} }

// translate makes the answers of nodes and callees errors of this package.
func translate(err error) error {
	var e *engine.Error
	var a *engine.AbortError
	switch {
	case errors.As(err, &e):
		return wrapped(err, e, &Error{e.URI, Values{payload: e.Payload}})
	case errors.As(err, &a):
		return wrapped(err, a, &Error{a.Reason, Args(a.Message)})
	}
	return err
}

func wrapped(err, cause error, answer *Error) error {
	if err == cause {
		return answer
	}
	return refused{err, answer}
}

// engineError is err as the engine sends it to a caller.
func engineError(err error) error {
	var e *Error
	if !errors.As(err, &e) {
		return err
	}
	if e.err != nil {
		return e.err
	}
	return &engine.Error{Type: wamp.Invocation, URI: e.URI, Payload: e.payload}
}
