package worker

import (
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Payload passthru mode (advanced/payload_passthru_mode.md): the payload is one binary value that its sender
// has encoded or encrypted, and ppt_ options tell the receiver how. The router looks at nothing of it but
// whether ppt_scheme says something.

const notPassthru = "ppt_scheme requires the feature payload_passthru_mode; announce it in HELLO"

// withoutPassthru is what the router announces in a realm without this mode. No client can have agreed on it
// there, so its use is a violation (PPT-03).
func withoutPassthru(features []string) []string {
	return slices.DeleteFunc(slices.Clone(features), func(f string) bool { return f == "payload_passthru_mode" })
}

// passesThrough says whether a message is in payload passthru mode (PPT-01).
func passesThrough(o *codec.Options) bool {
	return o.Has&codec.OptPPTScheme != 0 && len(o.PPTScheme) > 0
}

// takesAsItIs says that the frame and its receiver have MessagePack, and that no options pass through.
func (r *receiver) takesAsItIs(f *wire.Frame) bool {
	return r.serializer == wamp.MsgPack && f.Serializer == wamp.MsgPack && f.Pass.N == 0
}

// refuseYield ends a call whose result does not go to its caller: both are told (PPT-05, A-32), the caller
// why, where that names a value.
func (w *Worker) refuseYield(v *dealer.Invocation, slot uint32, request uint64, uri, text string) {
	from := v.Origin
	w.callee.Close(v)
	w.fail(slot, wamp.Yield, request, uri, text)
	if uri != wamp.ErrInvalidArgument {
		text = ""
	}
	w.answerText(&from, slot, uri, text)
}
