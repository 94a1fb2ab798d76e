package history

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// resultOverheadBytes estimates by how much an event in a result is longer than its frame.
const resultOverheadBytes = 80

// resultEncoder encodes the results of history queries. It holds only scratch memory, and the zero
// value is ready to use.
type resultEncoder struct {
	list                 codec.HistoryList
	transcoder           codec.Transcoder
	payload, passthrough []byte // the transcoded parts of one event
}

// encodeSelectedEvents returns the response whose arguments are the events that q selects.
func encodeSelectedEvents(q *route.Query, match wamp.Match, events []*topics.HistoryEvent) route.Response {
	selected := q.History.Select(events)
	isOmission := func(e *topics.HistoryEvent) bool { return e.IsOmission }
	spansOmission := slices.ContainsFunc(selected, isOmission)

	a := new(resultEncoder).encode(q, match, slices.DeleteFunc(selected, isOmission))
	a.Evicted = spansOmission
	return a
}

// encode returns the response whose arguments are the events. Its payload is valid until the next
// call.
func (r *resultEncoder) encode(q *route.Query, match wamp.Match, events []*topics.HistoryEvent) (a route.Response) {
	expectedBytes := uint64(0)
	maxBytes := uint64(q.MaxBytes)
	for _, e := range events {
		expectedBytes += uint64(len(e.Body)) + resultOverheadBytes
	}
	r.list.Reset(q.Serializer, int(min(expectedBytes, maxBytes)))

	for i := 0; i < len(events) && uint64(r.list.Size()) <= maxBytes; i++ {
		if !r.add(q, match, events[i]) {
			a.Incomplete = true
		}
	}

	a.Payload = r.list.Finish(q.CrossbarEvents)
	if uint64(len(a.Payload.Raw)) > maxBytes {
		return route.Response{
			Err:  wamp.ErrPayloadSizeExceeded,
			Text: "the events do not fit in one message; use limit to request fewer",
		}
	}
	return a
}

// add appends an event with the details of its live EVENT. It returns false if the caller's
// serializer cannot represent it.
func (r *resultEncoder) add(q *route.Query, match wamp.Match, e *topics.HistoryEvent) bool {
	var f wire.Frame
	if f.Parse(wamp.UnsafeBytes(e.Body)) != nil || (f.Serializer != q.Serializer && r.transcode(q, &f) != nil) {
		return false
	}

	event := codec.HistoryEvent{UnixMillis: e.At, Subscription: q.ID, Publication: e.ID, Payload: f.Payload}
	d := &event.Details
	d.TrustLevelPlusOne = uint64(f.From.Trust)
	d.Passthrough = f.Pass
	if match != wamp.Exact || q.CrossbarEvents {
		d.Topic = f.URI
	}
	disclosesPublisher := f.Flags&wire.FlagDisclose != 0
	if disclosesPublisher {
		d.Publisher = f.From.Session
		d.PublisherAuthID = wamp.UnsafeString(f.From.AuthID)
		d.PublisherAuthRole = wamp.UnsafeString(f.From.AuthRole)
	}

	if q.CrossbarEvents {
		r.list.AddLikeCrossbar(&event, q.Realm, disclosesPublisher) // Crossbar itself names every publisher
	} else {
		r.list.Add(&event)
	}
	return true
}

// transcode converts the parts of f that the result includes to the caller's serializer.
func (r *resultEncoder) transcode(q *route.Query, f *wire.Frame) (err error) {
	if f.Payload.N > 0 {
		policy := codec.LossUseNearest
		if f.Pass.Sealed(f.Serializer) {
			policy = codec.LossForbidden
		}
		r.payload, err = r.transcoder.Transcode(r.payload[:0], f.Serializer, q.Serializer, f.Payload, policy)
		f.Payload.Raw = r.payload
	}

	if err == nil && f.Pass.N > 0 && !q.CrossbarEvents {
		r.passthrough, err = r.transcoder.TranscodePassthrough(r.passthrough[:0], f.Serializer, q.Serializer, f.Pass)
		f.Pass.Raw = r.passthrough
	}
	return err
}
