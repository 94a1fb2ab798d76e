package worker

import (
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// In payload passthru mode (advanced/payload_passthru_mode.md), the payload is one binary value
// that its sender has encoded or encrypted, and the ppt_ options describe that encoding to the
// receiver. The router only checks whether ppt_scheme is set.

const passthruUnannouncedText = "ppt_scheme requires the feature payload_passthru_mode; announce it in HELLO"

// withoutPassthru returns the features to announce in a realm that disables payload passthru mode.
// Using the mode there is a protocol violation, because it was not negotiated (PPT-03).
func withoutPassthru(features []string) []string {
	return slices.DeleteFunc(slices.Clone(features), func(f string) bool { return f == "payload_passthru_mode" })
}

// usesPassthru reports whether a message is in payload passthru mode (PPT-01).
func usesPassthru(o *codec.Options) bool {
	return o.Has&codec.OptPPTScheme != 0 && len(o.PPTScheme) > 0
}

// acceptsPlainMsgPack reports whether the payload of f can be sent to the receiver without
// conversion or extra details: the frame and the receiver both use MessagePack, and there are no
// passthru options.
func (r *receiver) acceptsPlainMsgPack(f *wire.Frame) bool {
	return r.serializer == wamp.MsgPack && f.Serializer == wamp.MsgPack && f.Pass.N == 0
}

// refuseYield ends a call whose result cannot be passed to its caller, and sends an ERROR to both
// sides (PPT-05, A-32). The callee always gets the given text. The caller gets it only for
// wamp.error.invalid_argument, and the default text otherwise.
func (w *Worker) refuseYield(v *dealer.Invocation, slot uint32, m *codec.Message, uri, text string) {
	w.failRequest(slot, wamp.Yield, m.Request, uri, text)
	if uri != wamp.ErrInvalidArgument {
		text = ""
	}

	// After a progressive result, the handler is still running and must keep its place.
	if m.Options.Progress && v.RespondsLate {
		w.abortInvocation(v, uri, text)
		return
	}

	from := v.Origin
	w.openInvocations.Close(v)
	w.sendCallerErrorText(&from, slot, uri, text)
}
