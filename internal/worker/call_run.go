package worker

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The clients keep all state of a resumable call. The router only treats its private procedure (see
// wamp.RunPrefix) as the public one wherever it authorizes, explains or counts a request. Routing
// and hooks use the URI as it was sent.

// maxInspectedRunErrorBytes is the largest payload of kleeblatt.error.run_failed that is decoded
// for traffic reports.
const maxInspectedRunErrorBytes = 64 << 10

// requestToAuthorize returns m, or a copy that names the public procedure if m is a CALL or
// REGISTER of a private one. The copy is valid until the next call.
func (s *scratchBuffers) requestToAuthorize(m *codec.Message) *codec.Message {
	public := wamp.PublicProcedure(wamp.UnsafeString(m.URI))
	if len(public) == len(m.URI) {
		return m
	}

	if s.authorizationRequest == nil {
		s.authorizationRequest = new(codec.Message)
	}
	*s.authorizationRequest = *m
	s.authorizationRequest.URI = wamp.UnsafeBytes(public)
	return s.authorizationRequest
}

// handlerErrorOf returns the URI and text of the handler's error, which a callee wraps in
// kleeblatt.error.run_failed as [COUNT, uri, args, kwargs]. ok is false if the ERROR f has another
// form.
func handlerErrorOf(f *wire.Frame) (uri, text string, ok bool) {
	if string(f.URI) != wamp.ErrRunFailed || len(f.Payload.Raw) > maxInspectedRunErrorBytes {
		return "", "", false
	}

	args, _ := codec.ReadPayload(f.Serializer, f.Payload)
	uri, ok = stringArgumentAt(args, 1)
	if !ok || !validURI(wamp.UnsafeBytes(uri), wamp.Exact, false) {
		return "", "", false
	}

	if len(args) > 2 {
		handlerArgs, _ := args[2].([]any)
		text, _ = stringArgumentAt(handlerArgs, 0)
	}
	return uri, text, true
}
