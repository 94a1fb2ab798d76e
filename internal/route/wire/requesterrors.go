package wire

import "errors"

// These are the reasons why a request to a peer fails. None of them identifies the peer's release.
var (
	// ErrNotRouted and ErrTooManyRequests mean that the request was not sent.
	ErrNotRouted       = errors.New("it is unreachable")
	ErrTooManyRequests = errors.New("too many requests to it are in flight")

	// After ErrLinkLost and ErrRequestTimeout, the peer may have executed the request.
	ErrLinkLost       = errors.New("its link has failed")
	ErrRequestTimeout = errors.New("it has not responded in time")

	// ErrUnknownRequest means that the peer has no handler for the kind.
	ErrUnknownRequest = errors.New("it does not know the request")
	// ErrRequestRefused means that the peer's handler has failed.
	ErrRequestRefused = errors.New("it has refused the request")
	// ErrInvalidResponse is for callers that cannot decode a response.
	ErrInvalidResponse = errors.New("its response is invalid")
)

// UnknownRequestBody is the body of the failure with which a node responds to an unknown kind of
// request.
const UnknownRequestBody = "unknown kind"

// Err returns the failure that a response reports, or nil.
func (r *Request) Err() error {
	if !r.WasHandled && string(r.Body) == UnknownRequestBody {
		return ErrUnknownRequest
	}
	return HandlerError(r.WasHandled)
}

// HandlerError returns the error that the sender of a request gets when the handler responds with
// ok.
func HandlerError(ok bool) error {
	if ok {
		return nil
	}
	return ErrRequestRefused
}
