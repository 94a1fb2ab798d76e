package worker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Each matching subscription needs an EVENT of its own, and the worker holds all EVENTs in memory
// until the step ends. One large publication to many patterns could therefore take any amount of
// memory. Once a step has encoded maxUnsharedEventBytes, each further EVENT consists only of its
// head, which is the part before the payload, and refers to one shared copy of the payload.
// Worker.Message joins the two.

const (
	maxUnsharedEventBytes = 2 * maxReusedArenaBytes
	// minSharedPayloadBytes is the size of the smallest payload that EVENTs share. Sharing a
	// smaller one would save little, because each EVENT still needs its own head.
	minSharedPayloadBytes = 1 << 10
	// extraEventHeadBytes is the extra space in front of a shared payload. The head of a later
	// EVENT can be longer than that of the first, because it may include the escaped topic.
	extraEventHeadBytes = 8 * wamp.MaxURIBytes
)

// sharedPayload is a payload in the arena that several EVENTs share. It is preceded by free space
// for an EVENT's head, and followed by the bytes that end the message.
type sharedPayload struct {
	buf               []byte
	reservedHeadBytes int // the bytes at the start of buf that are free for an EVENT's head

	// These fields identify the publication and the encoding of its payload, so that later EVENTs
	// can find and reuse this copy.
	realm                *route.Realm
	publicationID        uint64
	serializer           wamp.Serializer
	originalPayloadStart *byte
}

// lenWithoutHead returns the length of the EVENT from its payload to its end, or 0 if p is nil.
func (p *sharedPayload) lenWithoutHead() int {
	if p == nil {
		return 0
	}
	return len(p.buf) - p.reservedHeadBytes
}

// sharedPayloadOf returns the shared payload that an effect of this step refers to, or nil. The
// payload's bytes stay valid after the step: payloads are shared only once the arena exceeds
// maxReusedArenaBytes, and such an arena is never reused.
func (w *Worker) sharedPayloadOf(e *Effect) *sharedPayload {
	if e.Kind != FxFanout || e.Token == 0 {
		return nil
	}
	return w.fanout.sharedPayloads[e.Token-1]
}

// addSharedPayload stores p for this step, and returns the Effect.Token by which effects refer to
// it.
func (w *Worker) addSharedPayload(p *sharedPayload) uint64 {
	w.fanout.sharedPayloads = append(w.fanout.sharedPayloads, p)
	w.transcoding.needsReset = true
	return uint64(len(w.fanout.sharedPayloads))
}

// Message returns the message of an FxSend or FxFanout. It is valid until the next call of Message
// or Step.
func (w *Worker) Message(e *Effect) []byte {
	p := w.sharedPayloadOf(e)
	if p == nil {
		return e.Bytes
	}
	msg := p.buf[p.reservedHeadBytes-len(e.Bytes):]
	copy(msg, e.Bytes)
	return msg
}

// messageBytes returns the length of an effect's message.
func (w *Worker) messageBytes(e *Effect) int {
	return len(e.Bytes) + w.sharedPayloadOf(e).lenWithoutHead()
}

// sendSharedEvents sends an EVENT to the receivers in a like sendEvents, but refers to a shared
// copy of the payload p instead of copying it into the message.
func (w *Worker) sendSharedEvents(
	f *wire.Frame,
	realm *route.Realm,
	a *receiverGroup,
	p *codec.Payload,
	pass *codec.Passthrough,
) {
	w.setEventDetails(f, a.entry.ID, a.entry.Match)
	w.fanout.eventDetails.Passthrough = *pass

	at := len(w.arena)
	w.arena = codec.AppendEventHead(w.arena, a.serializer, a.entry.ID, f.ID, &w.fanout.eventDetails, p.N)
	e := Effect{Kind: FxFanout, Conns: a.conns, Bytes: slices.Clip(w.arena[at:])}
	e.Urgent = w.retainedValues.isUrgentValue(f, a.entry)
	e.Token = w.sharePayload(sharedPayload{
		reservedHeadBytes:    len(e.Bytes),
		realm:                realm,
		publicationID:        f.ID,
		serializer:           a.serializer,
		originalPayloadStart: &p.Raw[0],
	}, p.Raw)

	size := w.messageBytes(&e)
	if uint64(size) > uint64(a.maxMessageBytes) {
		e.Conns = w.filterBySize(e.Conns, size, a.entry, f)
	}
	if len(e.Conns) == 0 {
		return
	}

	w.countSentEvents(realm, len(e.Conns))
	w.emitEffect(e)
	if !w.trafficMeter.SkipsEvent() {
		w.countSampledEvent(e.Conns, w.subscribers.Subscribers(a.entry.ID), size)
	}
}

// sharePayload returns the Effect.Token of a shared copy of the payload raw. It reuses a copy with
// the publication and serializer in want if there is one, and makes a new copy otherwise.
func (w *Worker) sharePayload(want sharedPayload, raw []byte) uint64 {
	all := w.fanout.sharedPayloads
	for i := len(all) - 1; i >= 0 && all[i].realm == want.realm && all[i].publicationID == want.publicationID; i-- {
		p := all[i]
		if p.serializer == want.serializer && p.originalPayloadStart == want.originalPayloadStart &&
			p.reservedHeadBytes >= want.reservedHeadBytes {
			return uint64(i + 1)
		}
	}

	want.reservedHeadBytes += min(extraEventHeadBytes, len(raw))
	at := len(w.arena)
	w.arena = append(w.arena, make([]byte, want.reservedHeadBytes)...)
	w.arena = append(w.arena, raw...)
	w.arena = codec.AppendEventEnd(w.arena, want.serializer)

	p := want
	p.buf = slices.Clip(w.arena[at:])
	return w.addSharedPayload(&p)
}
