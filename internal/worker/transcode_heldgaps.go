package worker

import (
	"maps"
	"slices"

	"kleeblatt/broker/eventstore"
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
	receiver
	storeReader *eventstore.SessionReader
}

// droppedEvent is a large event that a session has missed, and that no position has reported yet.
type droppedEvent struct {
	keptReceiver
	subscriptions    []uint64
	positionTooLarge bool // the position that includes the gap notice is too large for the client
}

// keptReceivers returns those subscribers in a whose subscription is kept.
func (w *Worker) keptReceivers(a *receiverGroup) map[Conn]keptReceiver {
	kept := map[Conn]keptReceiver{}
	for _, c := range a.conns {
		if slot, ok := w.sessions.byConn.get(uint64(c)); ok {
			if r := w.storeReaderOf(slot); r != nil && r.HasSubscription(a.entry.ID) {
				kept[c] = keptReceiver{w.sessions.receivers[slot], r}
			}
		}
	}
	return kept
}

// recordDroppedEvent records that the connections in h.connsThatMissedEvent have missed an event of
// a subscription.
func (h *heldOutput) recordDroppedEvent(kept map[Conn]keptReceiver, subscription uint64) {
	for _, c := range h.connsThatMissedEvent {
		if k, ok := kept[c]; ok {
			if h.droppedEvents == nil {
				h.droppedEvents = map[Conn]droppedEvent{}
			}
			h.droppedEvents[c] = droppedEvent{
				keptReceiver:  k,
				subscriptions: append(h.droppedEvents[c].subscriptions, subscription),
			}
		}
	}
	h.connsThatMissedEvent = h.connsThatMissedEvent[:0]
}

// addGapNoticeToPosition adds a gap notice to a held message, if the message is the first position
// after a dropped event. It returns false if the notice has made the position too large for the
// client. In that case the caller must send neither this position nor a later one.
func (w *Worker) addGapNoticeToPosition(e *Effect) bool {
	h := &w.transcoding.heldOutput
	d, ok := h.droppedEvents[e.Conn]
	if !ok || e.Kind != FxSend {
		return true
	}

	var parser codec.Parser
	var m codec.Message
	if parser.Parse(d.serializer, e.Bytes, &m) != nil || m.Type != wamp.Event || m.Request != positionSubscriptionID {
		return true
	}

	args, _ := codec.ReadPayload(d.serializer, m.Payload)
	gaps, _ := args[1].([]any)
	args[1] = append(gaps, gapNotice(eventstore.Gap{Reason: eventstore.GapDropped, Subscriptions: d.subscriptions}))
	_, p := codec.AppendPayload(nil, d.serializer, args, nil)
	e.Bytes = codec.AppendEvent(nil, d.serializer, positionSubscriptionID, m.ID, &codec.EventDetails{}, p)

	d.positionTooLarge = d.positionTooLarge || uint64(len(e.Bytes)) > uint64(d.maxMessageBytes)
	if d.positionTooLarge {
		h.droppedEvents[e.Conn] = d
		return false
	}

	d.storeReader.RecordDropWithoutNotice()
	delete(h.droppedEvents, e.Conn)
	return true
}

// reportDroppedEvents passes each dropped event that no position in the held output has reported to
// its session's eventstore.Reader. The reader adds a gap notice to its next position.
func (w *Worker) reportDroppedEvents() {
	h := &w.transcoding.heldOutput
	for _, c := range slices.Sorted(maps.Keys(h.droppedEvents)) {
		d := h.droppedEvents[c]
		if d.positionTooLarge && w.storeReaderOf(d.storeReader.SessionSlot) == d.storeReader {
			w.onPositionTooLarge(d.storeReader)
		}
		for _, id := range d.subscriptions {
			if d.storeReader.HasSubscription(id) {
				d.storeReader.RecordDroppedEvent(w.now, id)
			}
		}
	}
	h.droppedEvents = nil
}
