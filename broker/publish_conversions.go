package broker

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A session's eventstore.Reader counts a large event as delivered as soon as the event is routed,
// but whether the event can be sent is known only after its conversion. The positions that were
// created meanwhile wait behind the event in the held output. If the event is dropped, the gap
// notice is added to the first of these positions, because the client may reconnect with that
// position before it receives another message.

// keptReceiver is a session that receives a large event through a kept subscription. It holds a
// copy of the session's receiver struct, because the session may end while its output waits for the
// event's conversion.
type keptReceiver struct {
	session.Receiver
	storeReader *eventstore.SessionReader
}

// droppedEvent is a large event that a session has missed, and that no position has reported yet.
type droppedEvent struct {
	keptReceiver
	subscriptions    []uint64
	positionTooLarge bool // the position that includes the gap notice is too large for the client
}

// heldGaps records the large events that sessions have missed, until a position reports them.
type heldGaps struct {
	connsThatMissedEvent []session.Conn // the receivers that have missed the event just converted
	droppedEvents        map[session.Conn]droppedEvent
}

// keptReceivers returns those subscribers in a whose subscription is kept.
func (b *Broker) keptReceivers(a *receiverGroup) map[session.Conn]keptReceiver {
	kept := map[session.Conn]keptReceiver{}
	for _, c := range a.conns {
		if slot, ok := b.core.Sessions.ByConn.Get(uint64(c)); ok {
			if r := b.storeReaderOf(slot); r != nil && r.HasSubscription(a.entry.ID) {
				kept[c] = keptReceiver{b.core.Sessions.Receivers[slot], r}
			}
		}
	}
	return kept
}

// recordDroppedEvent records that the connections in h.connsThatMissedEvent have missed an event of
// a subscription.
func (h *heldGaps) recordDroppedEvent(kept map[session.Conn]keptReceiver, subscription uint64) {
	for _, c := range h.connsThatMissedEvent {
		if k, ok := kept[c]; ok {
			if h.droppedEvents == nil {
				h.droppedEvents = map[session.Conn]droppedEvent{}
			}
			h.droppedEvents[c] = droppedEvent{
				keptReceiver:  k,
				subscriptions: append(h.droppedEvents[c].subscriptions, subscription),
			}
		}
	}
	h.connsThatMissedEvent = h.connsThatMissedEvent[:0]
}

// AddGapNoticeToPosition adds a gap notice to a held message, if the message is the first position
// after a dropped event. It returns false if the notice has made the position too large for the
// client. In that case the caller must send neither this position nor a later one.
func (b *Broker) AddGapNoticeToPosition(e *session.Effect) bool {
	h := &b.heldGaps
	d, ok := h.droppedEvents[e.Conn]
	if !ok || e.Kind != session.FxSend {
		return true
	}

	var parser codec.Parser
	var m codec.Message
	if parser.Parse(d.Serializer, e.Bytes, &m) != nil || m.Type != wamp.Event ||
		m.Request != session.PositionSubscriptionID {
		return true
	}

	args, _ := codec.ReadPayload(d.Serializer, m.Payload)
	gaps, _ := args[1].([]any)
	args[1] = append(gaps, gapNotice(eventstore.Gap{Reason: eventstore.GapDropped, Subscriptions: d.subscriptions}))
	_, p := codec.AppendPayload(nil, d.Serializer, args, nil)
	e.Bytes = codec.AppendEvent(nil, d.Serializer, session.PositionSubscriptionID, m.ID, &codec.EventDetails{}, p)

	d.positionTooLarge = d.positionTooLarge || uint64(len(e.Bytes)) > uint64(d.MaxMessageBytes)
	if d.positionTooLarge {
		h.droppedEvents[e.Conn] = d
		return false
	}

	d.storeReader.RecordDropWithoutNotice()
	delete(h.droppedEvents, e.Conn)
	return true
}

// ReportDroppedEvents passes each dropped event that no position in the held output has reported to
// its session's eventstore.Reader. The reader adds a gap notice to its next position.
func (b *Broker) ReportDroppedEvents() {
	h := &b.heldGaps
	for _, c := range slices.Sorted(maps.Keys(h.droppedEvents)) {
		d := h.droppedEvents[c]
		if d.positionTooLarge && b.storeReaderOf(d.storeReader.SessionSlot) == d.storeReader {
			b.onPositionTooLarge(d.storeReader)
		}
		for _, id := range d.subscriptions {
			if d.storeReader.HasSubscription(id) {
				d.storeReader.RecordDroppedEvent(b.core.Now, id)
			}
		}
	}
	h.droppedEvents = nil
}

// sendEventsAfterConversion is like sendEvents, for a payload that is transcoded in the background.
// All subscribers with the same serializer share one Conversion.
func (b *Broker) sendEventsAfterConversion(f *wire.Frame, realm *route.Realm, a *receiverGroup) {
	t := &b.core.Transcoding
	deferred := *a
	entry := *a.entry

	c := t.ConversionOfEvent(f, a.serializer)
	kept := b.keptReceivers(a)
	b.core.Stats.EventsDeferred += uint64(len(a.conns))

	b.core.EmitPlaceholder(a.conns,
		&session.MessagePlaceholder{Conversion: c, Send: func(conns []session.Conn, x *session.TranscodedEvent) func() {
			deferred.entry = &entry
			deferred.conns = conns
			t.BackgroundResult = x
			before := b.core.Stats.Events
			b.sendEvents(c.Frame, realm, &deferred)
			b.countEventTraffic(c.Frame, realm, nil, false, b.core.Stats.Events-before)
			t.BackgroundResult = nil
			b.heldGaps.recordDroppedEvent(kept, entry.ID)
			return nil
		}})
}

// unrepresentableLogInterval is the minimum time between log messages about events that cannot be
// transcoded. All such events are counted.
const unrepresentableLogInterval = int64(time.Minute)

// logUnrepresentable logs, at a limited rate, that some receivers' serializer cannot represent an
// event, and which value is the cause.
func (b *Broker) logUnrepresentable(f *wire.Frame, reason error) {
	if !b.fanout.skippedEventLogLimiter.Allow(b.core.Now, unrepresentableLogInterval) {
		return
	}

	text := fmt.Sprintf("an event on topic %.200q (realm %s) was not delivered to some subscribers: %v; "+
		"deliveries skipped by this worker so far: %d",
		f.URI, f.Realm, reason, b.core.Stats.EventsUncarriable)
	b.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
}
