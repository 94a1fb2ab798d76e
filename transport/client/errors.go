package client

import (
	"errors"
	"strings"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Errors returned by the client. Test for them with [errors.Is].
var (
	// ErrClosed means that the client has been closed, or that its embedded node has stopped.
	ErrClosed = engine.ErrClosed
	// ErrLost means that the connection was lost before the response arrived. The request may have
	// taken effect.
	ErrLost = engine.ErrLost
	// ErrMayHaveRun means that the connection was lost during a call, so the procedure may have
	// run. It is the form of ErrLost for calls. With CallOptions.Idempotent the client retries the
	// call instead. Any request also fails with it if a handler is stuck: see "Limits" in the
	// package documentation.
	ErrMayHaveRun = engine.ErrMayHaveRun
	// ErrNotSent can accompany the error of a context that has ended while a call or publication
	// waited for a connection or for the node to read. The request then has no effect. After a
	// context's error without ErrNotSent, the message may have been sent, or may still be.
	ErrNotSent = engine.ErrWithdrawn
	// ErrTooLarge means that the message exceeds the node's size limit, so the request had no
	// effect.
	ErrTooLarge = engine.ErrTooLarge
	// ErrRevoked means that the node has revoked a subscription or registration.
	ErrRevoked = engine.ErrRevoked
	// ErrSignedOut means that the user's login has ended, so the client has stopped permanently. A
	// [Token] function can stop the client by returning this error, or one that wraps it. The
	// client also stops with this error when the node refuses the token in a [Ticket] as revoked.
	ErrSignedOut = engine.ErrSignedOut
	// ErrUserChanged means that the client has reconnected as another user, so a request from
	// before was not sent or retried. If it had been sent to the previous node, it may have taken
	// effect. See [UserChanged].
	ErrUserChanged = engine.ErrUserChanged
	// ErrInvalidRequest means that a request was not sent, because an argument or option is invalid
	// or cannot be encoded.
	ErrInvalidRequest = engine.ErrInvalidRequest
	// ErrQueueFull means that 16 MiB of publications are unacknowledged. The publication was not
	// sent.
	ErrQueueFull = engine.ErrQueueFull
)

// Error is a WAMP error: the response of a node or a callee to a failed request, or a node's reason
// for rejecting a session. Use [errors.As] to inspect it, or [errors.Is] to compare its URI:
//
//	errors.Is(err, &client.Error{URI: "wamp.error.no_such_procedure"})
//
// A [Handler] returns an Error to send a specific URI to the caller.
type Error struct {
	URI string
	Values
}

// NewError returns an error for a [Handler] to send to its caller. The first argument should be a
// human-readable message.
func NewError(uri string, args ...any) *Error { return &Error{uri, Args(args...)} }

// Error returns the URI, followed by the first argument if that is a string.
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

// wrappedError has the text of an error from internal/client, and also unwraps to the WAMP error
// that caused it.
type wrappedError struct {
	error
	response *Error
}

func (e wrappedError) Unwrap() []error { return []error{e.error, e.response} }

// toPublicError converts the errors that internal/client returns for ERROR and ABORT messages to
// [*Error].
func toPublicError(err error) error {
	if err == nil { // the targets of errors.As would be allocated
		return nil
	}
	var e *engine.Error
	var a *engine.AbortError
	switch {
	case errors.As(err, &e):
		return wrapError(err, e, &Error{e.URI, Values{payload: e.Payload}})
	case errors.As(err, &a):
		return wrapError(err, a, &Error{a.Reason, Args(a.Message)})
	}
	return err
}

func wrapError(err, cause error, response *Error) error {
	response.receivedIn = response
	if err == cause {
		return response
	}
	return wrappedError{err, response}
}

// errHidden replaces a panic or an error whose text is not for the caller.
var errHidden = errors.New("the procedure failed; the callee's log has the cause")

// isMeantForCaller reports whether a handler's error is sent even without Options.ShowErrors.
func isMeantForCaller(err error) bool {
	e, isError := errors.AsType[*Error](err)
	if !isError || e.err != nil {
		return false
	}
	if e.receivedIn != e {
		return true
	}

	// The caller would take an error of the router, such as not_authorized, for that of its own
	// call.
	hasReservedURI := strings.HasPrefix(e.URI, "wamp.") || strings.HasPrefix(e.URI, "kleeblatt.")
	return err == error(e) && !hasReservedURI
}

// toEngineError converts a handler's error to the form that internal/client sends to the caller. It
// calls the error's methods here, where a panic in them is recovered.
func toEngineError(err error) error {
	var e *Error
	if !errors.As(err, &e) {
		return errors.New(err.Error())
	}
	if e.err != nil {
		return e.err
	}
	return &engine.Error{Type: wamp.Invocation, URI: e.URI, Payload: e.payload}
}
