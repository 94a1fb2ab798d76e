package history

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// FetchedHistory.Release frees the memory of a history with more than maxIdleEvents events or
// maxIdleBytes bytes.
const (
	maxIdleEvents = 256
	maxIdleBytes  = 128 << 10
)

// FetchedHistory is the history from which a worker builds the results of kleeblatt.session.last.
// Calls that have shared a read finish one after the other, so it parses their records once, and
// encodes equal results once. The zero value is empty.
type FetchedHistory struct {
	records []wire.HistoryRecord
	parser  recordParser
	encoder resultEncoder

	// The latest result, with the events and the format for which it was encoded.
	result       route.Response
	resultEvents []*topics.HistoryEvent
	resultFormat resultFormat
}

// resultFormat holds the fields of a query on which the encoding of its events depends.
type resultFormat struct {
	subscriptionID uint64
	serializer     wamp.Serializer
	maxBytes       uint64
}

// Load replaces the history, which invalidates the PastEvents of the previous one. The records must
// not change afterwards.
func (h *FetchedHistory) Load(records []wire.HistoryRecord) {
	if !slices.Equal(records, h.records) {
		h.Release()
		h.records = records
		h.parser.parse(records)
	}
}

// Release empties the history. It does not overwrite the payload of the latest response.
func (h *FetchedHistory) Release() {
	bytes := 0
	for i := range h.records {
		bytes += len(h.records[i].Frame)
	}
	if len(h.records) > maxIdleEvents || max(bytes, h.encoder.list.Capacity()) > maxIdleBytes {
		*h = FetchedHistory{}
		return
	}

	h.parser.parse(nil)
	h.records = nil
	h.result = route.Response{}
	h.resultEvents = nil
	h.resultFormat = resultFormat{}
}

// Respond returns the response whose arguments are the events of p. Its payload is valid until the
// next call.
func (h *FetchedHistory) Respond(q *route.Query, p *PastEvents) route.Response {
	format := resultFormat{q.ID, q.Serializer, uint64(q.MaxBytes)}
	if format != h.resultFormat || !slices.Equal(p.Events, h.resultEvents) {
		h.result = h.encoder.encode(q, wamp.Exact, p.Events)
		h.resultEvents = p.Events
		h.resultFormat = format
	}

	a := h.result
	a.HasOlder = p.HasOlder
	a.Evicted = p.MayLackEvictedEvents
	a.Incomplete = a.Incomplete || p.AwaitsDelayedSource
	return a
}
