package session

import (
	"slices"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// In payload passthru mode (advanced/payload_passthru_mode.md), the payload is one binary value
// that its sender has encoded or encrypted, and the ppt_ options describe that encoding to the
// receiver. The router only checks whether ppt_scheme is set.

const PassthruUnannouncedText = "ppt_scheme requires the feature payload_passthru_mode; announce it in HELLO"

// WithoutPassthru returns the features to announce in a realm that disables payload passthru mode.
// Using the mode there is a protocol violation, because it was not negotiated (PPT-03).
func WithoutPassthru(features []string) []string {
	return slices.DeleteFunc(slices.Clone(features), func(f string) bool { return f == "payload_passthru_mode" })
}

// UsesPassthru reports whether a message is in payload passthru mode (PPT-01).
func UsesPassthru(o *codec.Options) bool {
	return o.Has&codec.OptPPTScheme != 0 && len(o.PPTScheme) > 0
}

// AcceptsPlainMsgPack reports whether the payload of f can be sent to the receiver without
// conversion or extra details: the frame and the receiver both use MessagePack, and there are no
// passthru options.
func (r *Receiver) AcceptsPlainMsgPack(f *wire.Frame) bool {
	return r.Serializer == wamp.MsgPack && f.Serializer == wamp.MsgPack && f.Pass.N == 0
}
