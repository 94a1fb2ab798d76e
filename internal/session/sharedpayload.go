package session

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// SharedPayload is a payload in the arena that several EVENTs share. It is preceded by free space
// for an EVENT's head, and followed by the bytes that end the message.
type SharedPayload struct {
	buf               []byte
	ReservedHeadBytes int // the bytes at the start of buf that are free for an EVENT's head

	// These fields identify the publication and the encoding of its payload, so that later EVENTs
	// can find and reuse this copy.
	Realm                *route.Realm
	PublicationID        uint64
	Serializer           wamp.Serializer
	OriginalPayloadStart *byte
}

// lenWithoutHead returns the length of the EVENT from its payload to its end, or 0 if p is nil.
func (p *SharedPayload) lenWithoutHead() int {
	if p == nil {
		return 0
	}
	return len(p.buf) - p.ReservedHeadBytes
}

// sharedPayloadOf returns the shared payload that an effect of this step refers to, or nil. The
// payload's bytes stay valid after the step: payloads are shared only once the arena exceeds
// MaxReusedArenaBytes, and such an arena is never reused.
func (c *Core) sharedPayloadOf(e *Effect) *SharedPayload {
	if e.Kind != FxFanout || e.Token == 0 {
		return nil
	}
	return c.sharedPayloads[e.Token-1]
}

// addSharedPayload stores p for this step, and returns the Effect.Token by which effects refer to
// it.
func (c *Core) addSharedPayload(p *SharedPayload) uint64 {
	c.sharedPayloads = append(c.sharedPayloads, p)
	c.Transcoding.needsReset = true
	return uint64(len(c.sharedPayloads))
}

// Message returns the message of an FxSend or FxFanout. It is valid until the next call of Message
// or Step.
func (c *Core) Message(e *Effect) []byte {
	p := c.sharedPayloadOf(e)
	if p == nil {
		return e.Bytes
	}
	msg := p.buf[p.ReservedHeadBytes-len(e.Bytes):]
	copy(msg, e.Bytes)
	return msg
}

// MessageBytes returns the length of an effect's message.
func (c *Core) MessageBytes(e *Effect) int {
	return len(e.Bytes) + c.sharedPayloadOf(e).lenWithoutHead()
}

// SharePayload returns the Effect.Token of a shared copy of the payload raw. It reuses a copy with
// the publication and serializer in want if there is one, and makes a new copy otherwise.
func (c *Core) SharePayload(want SharedPayload, raw []byte) uint64 {
	all := c.sharedPayloads
	for i := len(all) - 1; i >= 0 && all[i].Realm == want.Realm && all[i].PublicationID == want.PublicationID; i-- {
		p := all[i]
		if p.Serializer == want.Serializer && p.OriginalPayloadStart == want.OriginalPayloadStart &&
			p.ReservedHeadBytes >= want.ReservedHeadBytes {
			return uint64(i + 1)
		}
	}

	want.ReservedHeadBytes += min(extraEventHeadBytes, len(raw))
	at := len(c.Arena)
	c.Arena = append(c.Arena, make([]byte, want.ReservedHeadBytes)...)
	c.Arena = append(c.Arena, raw...)
	c.Arena = codec.AppendEventEnd(c.Arena, want.Serializer)

	p := want
	p.buf = slices.Clip(c.Arena[at:])
	return c.addSharedPayload(&p)
}

// extraEventHeadBytes is the extra space in front of a shared payload. The head of a later EVENT
// can be longer than that of the first, because it may include the escaped topic.
const extraEventHeadBytes = 8 * wamp.MaxURIBytes
