package client

import (
	"errors"
	"fmt"
	"sync"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// requestChecker holds the scratch memory of validateRequest.
type requestChecker struct {
	parser  codec.Parser
	message codec.Message
	encoded []byte
}

var requestCheckers = sync.Pool{New: func() any { return new(requestChecker) }}

// validateRequest encodes a request and reads it with the router's own parser, because a router
// ends the session of a client that sends a malformed message. build may omit the payload, which
// NewPayload has checked.
func validateRequest(s wamp.Serializer, build requestBuilder) error {
	c := requestCheckers.Get().(*requestChecker)
	defer requestCheckers.Put(c)
	c.encoded = build(c.encoded[:0], 1)
	return InvalidRequest(c.parser.Parse(s, c.encoded, &c.message))
}

// isOrdinaryURI reports whether the parser is certain to accept a URI, so that a request without
// options needs no validation.
func isOrdinaryURI(uri string) bool {
	for _, b := range []byte(uri) {
		if b <= ' ' || b > '~' {
			return false
		}
	}
	return uri != "" && len(uri) <= wamp.MaxURIBytes
}

// invalidRequestError has the text of its cause, and also matches ErrInvalidRequest.
type invalidRequestError struct{ error }

func (e invalidRequestError) Unwrap() []error { return []error{e.error, ErrInvalidRequest} }

// InvalidRequest returns an error with the text of err that matches [ErrInvalidRequest], or nil if
// err is nil.
func InvalidRequest(err error) error {
	if err == nil || errors.Is(err, ErrInvalidRequest) {
		return err
	}
	return invalidRequestError{err}
}

// InvalidRequestf is like [InvalidRequest] for a formatted error.
func InvalidRequestf(format string, args ...any) error {
	return InvalidRequest(fmt.Errorf(format, args...))
}
