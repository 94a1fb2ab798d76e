package client

import (
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// With SubscribeOptions.MaxHistoryEvents, a handler first receives the past events that the
// procedure kleeblatt.session.last returns. Live events that arrive before the procedure's result
// are dropped for that handler, because the result contains them.

var errLastAndRetained = InvalidRequestf("client: Last cannot be combined with GetRetained")

// awaitsHistory reports whether the handler still waits for the events from the topic's history
// that SubscribeOptions.MaxHistoryEvents requests.
func (sub *Subscription) awaitsHistory() bool { return sub.historyEventsWanted.Load() != 0 }

// fetchHistory requests the events from the topic's history for a subscription that s has
// established. If s ends before the response, the next session requests them again.
func (s *session) fetchHistory(sub *Subscription) {
	c := s.client
	retryLater := func() { s.retryWithBackoff(&sub.consecutiveRefusals, maxBackoff, func() { s.fetchHistory(sub) }) }
	if sub.handover.inProgress() { // the previous session has to deliver its last events first
		retryLater()
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if sub.isRemoved {
		signalFirstResponse(sub.firstResponse, ErrRevoked)
		return
	}

	_, args := codec.AppendPayload(nil, s.serializer, []any{sub.id, sub.historyEventsWanted.Load()}, nil)
	s.enqueueRequest(func(m *codec.Message, err error) bool {
		switch {
		case err == nil:
			s.deliverHistory(sub, m)
		case err == ErrLost || s.isFormer.Load(): // the next session requests the history again
			return true
		case resume.IsTransientError(URIOf(err)):
			retryLater()
		default:
			signalFirstResponse(sub.firstResponse, err)
		}
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, s.serializer, request, nil, wamp.ProcedureLast, args)
	})
}

// inProgress reports whether the events of a new session are being buffered until the old session
// has delivered its own. h may be nil.
func (h *subscriptionHandover) inProgress() bool {
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.newSession != nil
}

// HasOlderEvents reports whether the topic has had older events than those that were delivered
// because of SubscribeOptions.MaxHistoryEvents.
func (sub *Subscription) HasOlderEvents() bool { return sub.hasOlderEvents.Load() }

// deliverHistory passes the events from the topic's history to the subscription's handler, which
// receives live events from then on. It runs on the reader goroutine of s, so the history precedes
// that session's later events.
func (s *session) deliverHistory(sub *Subscription, result *codec.Message) {
	c := s.client
	c.keptEventOrderMu.Lock() // prevents a later session's kept events from overtaking the history
	defer c.keptEventOrderMu.Unlock()

	c.mu.Lock()
	shouldDeliver := !s.isReplaced && sub.historyEventsWanted.Swap(0) != 0
	c.mu.Unlock()
	if !shouldDeliver {
		return
	}

	complete := true
	reason := "unreachable"
	codec.EachDictEntry(s.serializer, result.Dict, func(key string, value []byte) {
		switch v := codec.ReadValue(s.serializer, value); {
		case key == "complete":
			complete = v != false
		case key == "reason" && v == "evicted":
			reason = "evicted"
		case key == "more":
			sub.hasOlderEvents.Store(v == true)
		}
	})
	if !complete {
		sub.deliverGap(Gap{Reason: reason, Topics: []string{sub.topic}})
	}

	for _, entry := range codec.EncodedArguments(s.serializer, result.Payload) {
		e, err := s.decodeHistoryEvent(sub.topic, entry)
		if err != nil {
			signalFirstResponse(sub.firstResponse, err)
			return
		}
		sub.deliver(e)
	}
	signalFirstResponse(sub.firstResponse, nil)
}

// decodeHistoryEvent decodes an entry of a history by rewriting it as the equivalent EVENT.
func (s *session) decodeHistoryEvent(topic string, entry []byte) (Event, error) {
	fields := map[string]codec.EncodedValue{}
	codec.EachDictEntry(s.serializer, entry, func(key string, value []byte) { fields[key] = value })

	event := []any{int(wamp.Event)}
	for _, key := range [...]string{"subscription", "publication", "details", "args", "kwargs"} {
		if value := fields[key]; value != nil {
			event = append(event, value)
		}
	}

	var p codec.Parser
	var m codec.Message
	raw, _ := codec.AppendPayload(nil, s.serializer, event, nil)
	if err := p.Parse(s.serializer, raw, &m); err != nil {
		return Event{}, err
	}

	e := s.eventOf(topic, &m)
	timestamp, _ := codec.DecodeText(s.serializer, fields["timestamp"])
	e.IsFromHistory = true
	e.Time, _ = time.Parse(time.RFC3339, timestamp)
	return e, nil
}
