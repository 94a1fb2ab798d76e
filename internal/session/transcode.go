package session

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// TranscodingState converts payloads for receivers that use another serializer than the sender. It
// has one buffer per target serializer, so a result is valid until the next conversion to the same
// serializer.
type TranscodingState struct {
	Transcoder        codec.Transcoder
	payloadBuffers    [wamp.SerializerBound][]byte
	passthruBuffers   [wamp.SerializerBound][]byte // the transcoded passthru options, by target serializer
	events            [wamp.SerializerBound]TranscodedEvent
	cachedSerializers SerializerSet // the serializers to which the current publication has been transcoded
	needsReset        bool          // payloadBuffers or events were used since the last reset
	// inspectArenaThreshold is the arena size above which a step ends by calling postprocessOutput.
	// It is normally minAnnouncedMessageBytes. While payloads are being converted in the
	// background, or responses wait for near peers, it is -1, so that every step makes the call. A
	// single comparison per step thus detects both large messages and held output.
	inspectArenaThreshold int
	currentLargeEvent     largeEvent
	BackgroundResult      *TranscodedEvent // set while sendEvents sends the result of a Conversion
	HeldOutput            HeldOutput
}

// largeEvent is a publication whose payload is transcoded outside the event loop, with its
// Conversion for each target serializer.
type largeEvent struct {
	frame       *wire.Frame
	conversions [wamp.SerializerBound]*Conversion
}

// SerializerSet is a bit set of serializers.
type SerializerSet uint8

// TranscodedEvent is a publication's payload and passthru options in one serializer.
type TranscodedEvent struct {
	Payload         codec.Payload
	PassthruOptions codec.Passthrough
	Err             error // why the serializer cannot represent the payload or the options
}

// ClearEventCache discards the cached transcodings of the current publication. It must be called
// before TranscodingState.TranscodeEvent is used for another publication.
func (t *TranscodingState) ClearEventCache() { t.cachedSerializers = 0 }

// TranscodeEvent transcodes the current publication, at most once per serializer.
func (t *TranscodingState) TranscodeEvent(f *wire.Frame, to wamp.Serializer) *TranscodedEvent {
	x := &t.events[to]
	if t.cachedSerializers&(1<<to) == 0 {
		t.cachedSerializers |= 1 << to
		x.Payload, x.PassthruOptions, x.Err = t.TranscodeFrame(f, to, codec.LossUseNearest)
		t.needsReset = true
	}
	return x
}

// TranscodeFrame transcodes a frame's payload and passthru options. An opaque payload is always
// converted exactly, so that binary values stay binary.
func (t *TranscodingState) TranscodeFrame(
	f *wire.Frame,
	to wamp.Serializer,
	strictness codec.LossPolicy,
) (codec.Payload, codec.Passthrough, error) {
	if f.Pass.N > 0 && f.Serializer != to && f.Pass.Sealed(f.Serializer) {
		strictness = codec.LossForbidden
	}

	p, err := t.TranscodePayload(f.Serializer, to, f.Payload, strictness)
	if err != nil || f.Pass.N == 0 {
		return p, codec.Passthrough{}, err
	}

	pass, err := t.transcodePassthru(f.Serializer, to, f.Pass)
	return p, pass, err
}

func (t *TranscodingState) TranscodePayload(
	from, to wamp.Serializer,
	p codec.Payload,
	strictness codec.LossPolicy,
) (codec.Payload, error) {
	if from == to || p.N == 0 {
		return p, nil
	}
	b, err := t.Transcoder.Transcode(t.payloadBuffers[to][:0], from, to, p, strictness)
	if err != nil {
		return codec.Payload{}, err
	}

	t.payloadBuffers[to] = b
	t.needsReset = true
	return codec.Payload{N: p.N, Raw: b}, nil
}

func (t *TranscodingState) transcodePassthru(from, to wamp.Serializer, p codec.Passthrough) (codec.Passthrough, error) {
	if from == to || p.N == 0 {
		return p, nil
	}
	b, err := t.Transcoder.TranscodePassthrough(t.passthruBuffers[to][:0], from, to, p)
	if err != nil {
		return codec.Passthrough{}, err
	}
	t.passthruBuffers[to] = b
	return codec.Passthrough{N: p.N, Raw: b}, nil
}

// reset drops the references to the last step's input, and releases large buffers.
func (t *TranscodingState) reset() {
	t.needsReset = false
	clear(t.events[:])
	if t.currentLargeEvent.frame != nil {
		t.currentLargeEvent = largeEvent{}
	}
	for i := range t.payloadBuffers {
		if cap(t.payloadBuffers[i]) > MaxReusedArenaBytes {
			t.payloadBuffers[i] = nil
		}
	}
}
