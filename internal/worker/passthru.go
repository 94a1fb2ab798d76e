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

// carryAll is the frame's payload and the options that pass through, in the serializer that they are to go
// to; they live until the next ones are carried there.
func (w *Worker) carryAll(f *wire.Frame, to wamp.Serializer) (codec.Payload, codec.Pass, error) {
	return w.carryWith(f, to, codec.Nearest)
}

// takesAsItIs says that the frame and its receiver have MessagePack, and that no options pass through.
func (r *receiver) takesAsItIs(f *wire.Frame) bool {
	return r.serializer == wamp.MsgPack && f.Serializer == wamp.MsgPack && f.Pass.N == 0
}

// carryWith is carryAll with that care. Of a payload that passes through unread nothing may become anything
// else: bytes stay bytes, whatever each serializer makes of them.
func (w *Worker) carryWith(f *wire.Frame, to wamp.Serializer, care codec.Care) (codec.Payload, codec.Pass, error) {
	if f.Pass.N > 0 && f.Serializer != to && f.Pass.Sealed(f.Serializer) {
		care = codec.Exact
	}
	p, err := w.carry(f.Serializer, to, f.Payload, care)
	if err != nil || f.Pass.N == 0 {
		return p, codec.Pass{}, err
	}
	pass, err := w.carryPass(f.Serializer, to, f.Pass)
	return p, pass, err
}

func (w *Worker) carryPass(from, to wamp.Serializer, p codec.Pass) (codec.Pass, error) {
	if from == to || p.N == 0 {
		return p, nil
	}
	b, err := w.transcoder.Pass(w.passed[to][:0], from, to, p)
	if err != nil {
		return codec.Pass{}, err
	}
	w.passed[to] = b
	return codec.Pass{N: p.N, Raw: b}, nil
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
