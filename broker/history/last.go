package history

import (
	"cmp"
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// PastEvents is the history that a subscriber receives before the live events.
type PastEvents struct {
	Events []*topics.HistoryEvent // oldest first
	// PossibleDuplicates holds the Events that may also arrive live: retries, and events of
	// unreachable sources.
	PossibleDuplicates []eventstore.PastEvent
	// UnreachableSourceLastNumbers holds, for each unreachable source, its highest publication
	// number among Events.
	UnreachableSourceLastNumbers []wire.OnceSequenceDependency
	// HasOlder is true if the topic has had events older than those in Events. MayLackEvictedEvents
	// is true if Events may be incomplete because of the memory budget or of retries.
	HasOlder, MayLackEvictedEvents bool
	// AwaitsDelayedSource is true if Events omits a stored event that may precede the call, because
	// a kept subscription still expects it from a source whose delivery is delayed.
	AwaitsDelayedSource bool
}

// parsedRecord is a wire.HistoryRecord whose frame has been parsed.
type parsedRecord struct {
	event *topics.HistoryEvent
	publishAttempt
	orderTimestamp int64 // the event's wire.HistoryRecord.Stamp; 0 for a publication from a LiveEventBuffer
}

// recordParser parses records into memory that it reuses.
type recordParser struct {
	parsed []parsedRecord
	events []topics.HistoryEvent
}

// parse returns the valid records. The result is valid until the next call.
func (p *recordParser) parse(records []wire.HistoryRecord) []parsedRecord {
	clear(p.events)
	p.parsed = slices.Grow(p.parsed[:0], len(records))
	p.events = slices.Grow(p.events[:0], len(records))[:len(records)]

	for i, r := range records {
		var f wire.Frame
		if f.Parse(wamp.UnsafeBytes(r.Frame)) != nil {
			continue
		}

		e := &p.events[i]
		e.ID = f.ID
		e.At = r.At
		e.Topic = wamp.UnsafeString(f.URI)
		e.Body = r.Frame
		if f.Filter.Has != 0 {
			f.Filter.Sort()
			e.Filter = f.Filter
		}
		p.parsed = append(p.parsed, parsedRecord{e, publishAttempt{f.Key(), f.Source(), f.Number}, r.Stamp})
	}
	return p.parsed
}

func parseRecords(records []wire.HistoryRecord) []parsedRecord {
	return new(recordParser).parse(records)
}

// Subscriber is the state of a subscription's live delivery.
type Subscriber interface {
	// ConfirmationSerial returns the serial of the eventstore.Store.RequestConfirmations call that
	// requested the sources' confirmation of the subscription.
	ConfirmationSerial() wire.ConfirmationSerial
	ProgressOf(wire.Source) eventstore.DeliveryProgress
	// HasSeen reports whether a replay will skip a publication, because an earlier session of the
	// client has received it.
	HasSeen(publication uint64) bool
	// HasPassed reports whether the subscriber would discard an x_once publication as repeated or
	// overtaken.
	HasPassed(wire.PublicationKey) bool
}

// MergeWithStored merges the stored history with the collected live publications. It returns the
// last q.Limit events that precede the subscriber's next live event, and that the session in q may
// read.
//
// The parameter stored is the topic's history, fetched after every source had confirmed the
// subscription. startIndex is the result of LiveEventBuffer.NextIndex from before that fetch. Each
// publication is therefore in the stored history, in b, or still in transit to the subscriber.
// Subscriber.ProgressOf distinguishes these cases.
func (b *LiveEventBuffer) MergeWithStored(
	startIndex int,
	stored *FetchedHistory,
	truncation wire.HistoryTruncation,
	q *topics.HistoryQuery,
	s Subscriber,
) (p PastEvents) {
	m := newPastMerger(b, stored.parser.parsed, truncation, s)
	live := slices.DeleteFunc(parseRecords(b.records), func(e parsedRecord) bool {
		return m.willBeReplayed(e.publishAttempt) && !s.HasSeen(e.event.ID)
	})
	afterGap := m.findGap(startIndex)
	m.addStored(live, afterGap)
	m.addLive(live)

	hasGap := afterGap != nil
	// Retries or delayed events have pushed a new event out of the buffer, and the events after it
	// do not replace the history.
	isTooShort := m.omitsStored && m.omitsLive && len(m.past) < min(q.Limit, len(stored.records))
	past := slices.DeleteFunc(m.past, func(e parsedRecord) bool { return !b.isReadable(e, q) })

	p.HasOlder = len(past) > q.Limit || truncation.Truncated || hasGap
	past = past[max(len(past)-q.Limit, 0):]

	reachesEvicted := len(past) < q.Limit ||
		(past[0].orderTimestamp != 0 && past[0].orderTimestamp <= truncation.EvictedUpToStamp)
	p.MayLackEvictedEvents = isTooShort ||
		(truncation.EvictedUpToStamp != 0 && (!hasGap || m.omitsLive) && reachesEvicted)
	p.AwaitsDelayedSource = m.omitsDelayed

	p.Events = make([]*topics.HistoryEvent, 0, len(past))
	for _, e := range past {
		p.add(e, s.ProgressOf(e.source))
	}
	return p
}

// AwaitsOvertakenEvent reports whether MergeWithStored would include a stored event whose live copy
// has yet to arrive.
func (b *LiveEventBuffer) AwaitsOvertakenEvent(stored *FetchedHistory, s Subscriber) bool {
	m := pastMerger{buffer: b, subscriber: s, stored: stored.parser.parsed}
	return slices.ContainsFunc(m.stored, func(e parsedRecord) bool {
		return e.publicationKey.Sequence != 0 && m.isInTransit(e) && m.isOvertaken(e)
	})
}

// LatestBySequence returns, sorted, the latest publication of each publisher sequence that the
// session in q has read in the past, or that the limits have kept from it.
func (b *LiveEventBuffer) LatestBySequence(
	stored *FetchedHistory,
	truncation wire.HistoryTruncation,
	q *topics.HistoryQuery,
) (keys []wire.PublicationKey) {
	for _, records := range [][]parsedRecord{stored.parser.parsed, parseRecords(b.records)} {
		for _, e := range records {
			if e.publicationKey.Sequence != 0 && b.isReadable(e, q) {
				keys = append(keys, e.publicationKey)
			}
		}
	}

	for sequence, n := range b.lastDroppedBySequence {
		keys = append(keys, wire.PublicationKey{Sequence: sequence, N: n})
	}
	if truncation.LastDropped != nil {
		keys = append(keys, *truncation.LastDropped...)
	}

	slices.SortFunc(keys, func(x, y wire.PublicationKey) int {
		return cmp.Or(cmp.Compare(x.Sequence, y.Sequence), cmp.Compare(y.N, x.N))
	})
	return slices.CompactFunc(keys, func(x, y wire.PublicationKey) bool { return x.Sequence == y.Sequence })
}

func (b *LiveEventBuffer) isReadable(e parsedRecord, q *topics.HistoryQuery) bool {
	return q.MayRead(&e.event.Filter) || b.released.Covers(e.publicationKey, q.AuthID)
}

func (p *PastEvents) add(e parsedRecord, x eventstore.DeliveryProgress) {
	ahead := !x.WillDeliverLaterEvents && e.publicationNumber > x.ProcessedUpTo
	p.Events = append(p.Events, e.event)
	if ahead || e.publicationKey.Sequence != 0 {
		p.PossibleDuplicates = append(p.PossibleDuplicates, eventstore.PastEvent{
			PublicationKey: e.publicationKey,
			Source:         e.source,
			Number:         e.publicationNumber,
			AtMillis:       max(e.event.At, e.orderTimestamp/1e3),
		})
	}

	if !ahead {
		return
	}

	i := slices.IndexFunc(p.UnreachableSourceLastNumbers, func(d wire.OnceSequenceDependency) bool {
		return d.Source == e.source
	})
	if i < 0 {
		i = len(p.UnreachableSourceLastNumbers)
		p.UnreachableSourceLastNumbers = append(p.UnreachableSourceLastNumbers,
			wire.OnceSequenceDependency{Source: e.source})
	}

	p.UnreachableSourceLastNumbers[i].Number = max(p.UnreachableSourceLastNumbers[i].Number, e.publicationNumber)
}

// RespondWithRecords is like Respond, for the records of a per-topic history.
func RespondWithRecords(
	q *route.Query,
	records []wire.HistoryRecord,
	truncation wire.HistoryTruncation,
) route.Response {
	return route.Response{Make: func() route.Response {
		events := make([]*topics.HistoryEvent, 0, len(records))
		beforeEviction := 0
		for _, e := range parseRecords(records) {
			events = append(events, e.event)
			if e.orderTimestamp <= truncation.EvictedUpToStamp {
				beforeEviction++
			}
		}

		a := encodeSelectedEvents(q, wamp.Exact, events)
		a.Evicted = startsAtUnknownPublication(&q.History, events) ||
			(truncation.EvictedUpToStamp != 0 && reachesEvictedEvents(&q.History, events, beforeEviction, truncation.EvictedUpToStamp/1e3))
		return a
	}}
}

// reachesEvictedEvents reports whether q would select an evicted event, given that events may have
// been evicted anywhere up to the index n of the events slice, and up to the time untilMillis.
func reachesEvictedEvents(q *topics.HistoryQuery, events []*topics.HistoryEvent, n int, untilMillis int64) bool {
	if len(events) == 0 {
		return true
	}

	// Insert a placeholder at the latest place of an evicted event that the query's upper bounds
	// allow, and check whether q selects it or an earlier event. It has an id that no query can name.
	evicted := &topics.HistoryEvent{ID: wamp.MaxID + 1, Topic: events[0].Topic}
	if n < len(events) {
		evicted.At = max(events[n].At-1, min(untilMillis, events[n].At))
	} else {
		evicted.At = max(events[n-1].At, untilMillis)
	}

	if i := slices.IndexFunc(events[:n], func(e *topics.HistoryEvent) bool {
		return e.ID == q.BeforeID || e.ID == q.UntilID
	}); i >= 0 {
		n = i
		evicted.At = events[n].At
	}
	if q.Until != 0 {
		evicted.At = min(evicted.At, q.Until/1e6)
	}
	if q.Before != 0 {
		evicted.At = min(evicted.At, (q.Before-1)/1e6)
	}

	events = slices.Insert(slices.Clone(events), n, evicted)
	return slices.ContainsFunc(q.Select(events), func(e *topics.HistoryEvent) bool {
		return slices.Contains(events[:n+1], e)
	})
}
