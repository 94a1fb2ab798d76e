package session

import (
	"slices"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Large payloads are converted outside the event loop. The worker routes such a message at once,
// like any other, but emits a placeholder instead of the encoded message. The placeholder and all
// later output for its receivers wait in HeldOutput until the conversion is complete. Other
// sessions are not delayed.

// Conversion converts one large payload to one serializer.
type Conversion struct {
	// These three fields never change, so the worker may read them during Run.
	Frame            *wire.Frame // a copy of the message, shared by all conversions of one publication
	targetSerializer wamp.Serializer
	lossPolicy       codec.LossPolicy

	result TranscodedEvent // the converted payload, which Run writes and the worker reads after InPayloadConverted

	isDone         bool
	hasNoReceivers bool // all receivers of the converted payload have left
}

// Conversion returns the payload conversion that the last FxConvertPayload requested. The executor
// calls Conversion.Run, and then passes InPayloadConverted to the worker. The worker requests no
// other conversion until then.
func (c *Core) Conversion() *Conversion { return c.Transcoding.HeldOutput.runningConversion }

// Run converts the payload. It may be called on any goroutine, while the worker handles other
// inputs.
func (c *Conversion) Run() { c.result = c.convert() }

func (c *Conversion) convert() (x TranscodedEvent) {
	var t TranscodingState
	t.payloadBuffers[c.targetSerializer] = make([]byte, 0, len(c.Frame.Payload.Raw))
	x.Payload, x.PassthruOptions, x.Err = t.TranscodeFrame(c.Frame, c.targetSerializer, c.lossPolicy)
	return x
}

// MessagePlaceholder represents a message whose payload is being converted.
type MessagePlaceholder struct {
	Conversion *Conversion
	// Send emits the message for the receivers that are still connected. If the message cannot be
	// sent, send may return a function that notifies other sessions of the failure. The worker
	// calls that function after it has released the held output.
	Send func(conns []Conn, x *TranscodedEvent) (notify func())
	// request identifies the call that a RESULT, ERROR or INVOCATION belongs to.
	request RequestKey
}

// RequestKey identifies a call or an invocation within the receiver's session.
type RequestKey struct {
	MessageType wamp.MessageType // wamp.Call or wamp.Invocation
	RequestID   uint64
}

// NeedsBackgroundConversion reports whether the payload of f has to be transcoded for a receiver,
// and is too large to do that on the event loop.
func (c *Core) NeedsBackgroundConversion(f *wire.Frame, to wamp.Serializer) bool {
	return len(f.Payload.Raw) > c.Limits.InlineConversionBytes && f.Serializer != to
}

// cloneFrame copies the fields of f that its receivers get.
func cloneFrame(f *wire.Frame) *wire.Frame {
	clone := &wire.Frame{
		Kind:       f.Kind,
		Flags:      f.Flags,
		ID:         f.ID,
		Timeout:    f.Timeout,
		From:       f.From,
		Serializer: f.Serializer,
		Pass:       codec.Passthrough{N: f.Pass.N, Raw: slices.Clone(f.Pass.Raw)},
		Payload:    codec.Payload{N: f.Payload.N, Raw: slices.Clone(f.Payload.Raw)},
	}

	// Frames are reused, so a field that this kind of frame does not use may point to recycled
	// memory, and must not be copied.
	if f.Kind != wire.Reply {
		clone.URI = slices.Clone(f.URI)
	}
	clone.From.AuthID = nil
	clone.From.AuthRole = nil
	if f.Kind != wire.Reply && f.Kind != wire.Error {
		clone.Realm = slices.Clone(f.Realm)
		clone.From.AuthID = slices.Clone(f.From.AuthID)
		clone.From.AuthRole = slices.Clone(f.From.AuthRole)
	}
	return clone
}

// ConversionOfEvent returns the background conversion of the current publication, which all
// subscribers with the same serializer share.
func (t *TranscodingState) ConversionOfEvent(f *wire.Frame, to wamp.Serializer) *Conversion {
	if t.cachedSerializers == 0 {
		t.currentLargeEvent = largeEvent{frame: cloneFrame(f)}
	}
	if t.cachedSerializers&(1<<to) == 0 {
		t.cachedSerializers = t.cachedSerializers | 1<<to
		t.needsReset = true
		t.currentLargeEvent.conversions[to] = t.HeldOutput.add(t.currentLargeEvent.frame, to,
			codec.LossUseNearest)
	}

	return t.currentLargeEvent.conversions[to]
}

// SendAfterConversion queues the background conversion of a RESULT, ERROR or INVOCATION, and emits
// a placeholder for the message. send is called with the converted payload.
func (c *Core) SendAfterConversion(
	slot uint32,
	f *wire.Frame,
	strictness codec.LossPolicy,
	r RequestKey,
	send func(f *wire.Frame, x *TranscodedEvent) (notify func()),
) {
	to := &c.Sessions.Receivers[slot]
	conversion := c.Transcoding.HeldOutput.add(cloneFrame(f), to.Serializer, strictness)
	c.EmitPlaceholder([]Conn{to.Conn},
		&MessagePlaceholder{Conversion: conversion, request: r, Send: func(_ []Conn, x *TranscodedEvent) func() {
			return send(conversion.Frame, x)
		}})
}
