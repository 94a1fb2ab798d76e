package dealer

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The clients keep all state of a resumable call. The router only treats its private procedure (see
// wamp.RunPrefix) as the public one wherever it authorizes, explains or counts a request. Routing
// and hooks use the URI as it was sent.

// maxInspectedRunErrorBytes is the largest payload of kleeblatt.error.run_failed that is decoded
// for traffic reports.
const maxInspectedRunErrorBytes = 64 << 10

// handlerErrorOf returns the URI and text of the handler's error, which a callee wraps in
// kleeblatt.error.run_failed as [COUNT, uri, args, kwargs]. ok is false if the ERROR f has another
// form.
func handlerErrorOf(f *wire.Frame) (uri, text string, ok bool) {
	if string(f.URI) != wamp.ErrRunFailed || len(f.Payload.Raw) > maxInspectedRunErrorBytes {
		return "", "", false
	}

	args, _ := codec.ReadPayload(f.Serializer, f.Payload)
	uri, ok = session.StringArgumentAt(args, 1)
	if !ok || !session.ValidURI(wamp.UnsafeBytes(uri), wamp.Exact, false) {
		return "", "", false
	}

	if len(args) > 2 {
		handlerArgs, _ := args[2].([]any)
		text, _ = session.StringArgumentAt(handlerArgs, 0)
	}
	return uri, text, true
}

// requestToAuthorize returns m, or a copy that names the public procedure if m is a CALL or
// REGISTER of a private one. The copy is valid until the next call.
func (d *Dealer) requestToAuthorize(m *codec.Message) *codec.Message {
	public := wamp.PublicProcedure(wamp.UnsafeString(m.URI))
	if len(public) == len(m.URI) {
		return m
	}

	if d.authorizationRequest == nil {
		d.authorizationRequest = new(codec.Message)
	}
	*d.authorizationRequest = *m
	d.authorizationRequest.URI = wamp.UnsafeBytes(public)
	return d.authorizationRequest
}
