package session

import (
	"cmp"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// DefaultError is the text of an error for which there are no specific details.
type DefaultError struct {
	Text    string
	Payload codec.Payload // the error's arguments in a frame, in MessagePack
}

// DefaultErrors maps error URIs to their default texts. None of them reveals other sessions, or the
// rules that apply to others.
var DefaultErrors = newDefaultErrors(map[string]string{
	wamp.ErrInvalidURI:             "the URI is invalid or reserved for the router",
	wamp.ErrNoSuchProcedure:        "the procedure is not registered; check its name and that its callee is connected",
	wamp.ErrProcedureAlreadyExists: "already registered by another session",
	wamp.ErrNoSuchRegistration:     "no such registration",
	wamp.ErrNoSuchSession:          "no such session",
	wamp.ErrNoSuchSubscription:     "no such subscription",
	wamp.ErrInvalidArgument:        "the callee's serializer cannot represent one of the values",
	wamp.ErrCanceled:               "the callee left or lost its connection; the call may have run",
	wamp.ErrPayloadSizeExceeded:    "the message exceeds the receiver's size limit; send a smaller message",
	wamp.ErrNotAuthorized:          "this session's role is not authorized; add a rule to the role to allow it",
	wamp.ErrAuthorizationFailed:    "the authorizer did not respond; try again later",
	wamp.ErrTimeout:                "timed out waiting for a response",
	wamp.ErrUnavailable:            "the router is overloaded; try again later",
	wamp.ErrNoAvailableCallee:      "no callee is available; try again later",
	wamp.ErrNetworkFailure:         "a link between nodes was lost",
	wamp.ErrFeatureNotSupported:    "the callee has not announced a feature that the call's options require",
	wamp.ErrDiscloseMeDisallowed:   NoDisclosureText,
})

// errorTextsBetweenWorkers are the error texts that a callee's worker sends to the caller's worker.
// They are part of the protocol between nodes and must not be reworded: the caller's worker, which
// may run release 0.2, compares the bytes to distinguish the router's errors from the callee's own.
// The client then gets the text from DefaultErrors instead.
var errorTextsBetweenWorkers = map[string]string{
	wamp.ErrCanceled:            "the callee has left, or lost its connection; the call may have run",
	wamp.ErrPayloadSizeExceeded: "the message is longer than its receiver takes; send less at a time",
	wamp.ErrNoAvailableCallee:   "the callees are not available now; try again later",
	wamp.ErrFeatureNotSupported: "the callee has not announced the feature that the options ask for",
}

func newDefaultErrors(texts map[string]string) map[string]DefaultError {
	out := make(map[string]DefaultError, len(texts))
	for uri, text := range texts {
		_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{cmp.Or(errorTextsBetweenWorkers[uri], text)}, nil)
		out[uri] = DefaultError{text, p}
	}
	return out
}
