package broker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp/codec"
)

// Each matching subscription needs an EVENT of its own, and the worker holds all EVENTs in memory
// until the step ends. One large publication to many patterns could therefore take any amount of
// memory. Once a step has encoded maxUnsharedEventBytes, each further EVENT consists only of its
// head, which is the part before the payload, and refers to one shared copy of the payload.
// Core.Message joins the two.

const (
	maxUnsharedEventBytes = 2 * session.MaxReusedArenaBytes
	// minSharedPayloadBytes is the size of the smallest payload that EVENTs share. Sharing a
	// smaller one would save little, because each EVENT still needs its own head.
	minSharedPayloadBytes = 1 << 10
)

// sendSharedEvents sends an EVENT to the receivers in a like sendEvents, but refers to a shared
// copy of the payload p instead of copying it into the message.
func (b *Broker) sendSharedEvents(
	f *wire.Frame,
	realm *route.Realm,
	a *receiverGroup,
	p *codec.Payload,
	pass *codec.Passthrough,
) {
	b.setEventDetails(f, a.entry.ID, a.entry.Match)
	b.fanout.eventDetails.Passthrough = *pass

	at := len(b.core.Arena)
	b.core.Arena = codec.AppendEventHead(b.core.Arena, a.serializer, a.entry.ID, f.ID, &b.fanout.eventDetails, p.N)
	e := session.Effect{Kind: session.FxFanout, Conns: a.conns, Bytes: slices.Clip(b.core.Arena[at:])}
	e.Urgent = b.retainedValues.isUrgentValue(f, a.entry)
	e.Token = b.core.SharePayload(session.SharedPayload{
		ReservedHeadBytes:    len(e.Bytes),
		Realm:                realm,
		PublicationID:        f.ID,
		Serializer:           a.serializer,
		OriginalPayloadStart: &p.Raw[0],
	}, p.Raw)

	size := b.core.MessageBytes(&e)
	if uint64(size) > uint64(a.maxMessageBytes) {
		e.Conns = b.filterBySize(e.Conns, size, a.entry, f)
	}
	if len(e.Conns) == 0 {
		return
	}

	b.countSentEvents(realm, len(e.Conns))
	b.core.EmitEffect(e)
	if !b.core.TrafficMeter.SkipsEvent() {
		b.countSampledEvent(e.Conns, b.subscribers.Subscribers(a.entry.ID), size)
	}
}
