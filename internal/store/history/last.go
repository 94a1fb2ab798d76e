package history

import (
	"slices"

	"kleeblatt/broker"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/wamp"
)

// PastEvents is the history that a subscriber receives before the live events.
type PastEvents struct {
	Events []*broker.HistoryEvent // oldest first
	// PossibleDuplicates holds the keys of the Events that may also arrive live: retries, and events of unreachable sources.
	PossibleDuplicates []wire.PublicationKey
	// UnreachableSourceLastNumbers holds, for each unreachable source, its highest publication number among Events.
	UnreachableSourceLastNumbers []wire.OnceStreamDependency
	// HasOlder is true if the topic has had events older than those in Events. MayLackEvictedEvents is true if Events may be
	// incomplete because of the memory budget or of retries.
	HasOlder, MayLackEvictedEvents bool
}

// parsedRecord is a wire.HistoryRecord whose frame has been parsed.
type parsedRecord struct {
	event *broker.HistoryEvent
	publishAttempt
	orderTimestamp int64 // the event's wire.HistoryRecord.Stamp; 0 for a publication from a LiveEventBuffer
}

// isLateCopyPreceding reports whether e is a late copy of a publication that precedes a stored one in its x_once stream.
func (e parsedRecord) isLateCopyPreceding(stored parsedRecord) bool {
	return e.publicationKey.Stream != 0 && stored.orderTimestamp != 0 && stored.publicationKey.Stream == e.publicationKey.Stream && stored.publicationKey.N > e.publicationKey.N
}

func parseRecords(records []wire.HistoryRecord) []parsedRecord {
	entries := make([]parsedRecord, 0, len(records))
	for _, r := range records {
		var f wire.Frame
		if f.Parse(wamp.UnsafeBytes(r.Frame)) == nil {
			f.Filter.Sort()
			e := &broker.HistoryEvent{ID: f.ID, At: r.At, Topic: wamp.UnsafeString(f.URI), Filter: f.Filter, Body: r.Frame}
			entries = append(entries, parsedRecord{e, publishAttempt{f.Key(), f.Source(), f.Number}, r.Stamp})
		}
	}
	return entries
}

// Subscriber is the state of a subscription's live delivery.
type Subscriber interface {
	// ConfirmationSerial returns the serial of the eventstore.Store.RequestConfirmations call that requested the sources'
	// confirmation of the subscription.
	ConfirmationSerial() eventstore.ConfirmationSerial
	ProgressOf(wire.Source) eventstore.DeliveryProgress
	// HasSeen reports whether a replay will skip a publication, because an earlier session of the client has received it.
	HasSeen(publication uint64) bool
}

// MergeWithStored merges the stored history with the collected live publications. It returns the last q.Limit events that precede
// the subscriber's next live event, and that the session in q may read.
//
// The parameter stored is the topic's history, fetched after every source had confirmed the subscription. startIndex is
// the result of LiveEventBuffer.NextIndex from before that fetch. Each publication is therefore in the stored history,
// in t, or still in transit to the subscriber. Subscriber.ProgressOf distinguishes these cases.
func (t *LiveEventBuffer) MergeWithStored(startIndex int, stored []wire.HistoryRecord, truncation wire.HistoryTruncation, q *broker.HistoryQuery, s Subscriber) (p PastEvents) {
	tail := slices.DeleteFunc(parseRecords(t.records), func(e parsedRecord) bool {
		x := s.ProgressOf(e.source)
		return x.CatchingUp && e.publicationNumber > x.ProcessedUpTo && !s.HasSeen(e.event.ID)
	})
	storedRecords := parseRecords(stored)
	hasGap, afterGap := t.findGap(startIndex, s.ConfirmationSerial(), storedRecords, truncation)
	arrived, included := map[wire.PublicationKey]bool{}, map[wire.PublicationKey]bool{}
	attemptsAfterGap := map[wire.PublicationKey]publishAttempt{}
	for _, a := range afterGap {
		attemptsAfterGap[a.publicationKey] = a
	}
	for _, e := range tail {
		arrived[e.publicationKey] = true
		attemptsAfterGap[e.publicationKey] = e.publishAttempt
	}
	var past []parsedRecord
	omitsStored := false
	for _, e := range storedRecords {
		x := s.ProgressOf(e.source)
		_, followsGap := attemptsAfterGap[e.publicationKey]
		switch {
		case !arrived[e.publicationKey] && x.WillDeliverLaterEvents && e.publicationNumber > x.ProcessedUpTo && !s.HasSeen(e.event.ID):
		case hasGap && !followsGap:
			omitsStored = true
		default:
			past = append(past, e)
			included[e.publicationKey] = true
		}
	}
	// A publication that the history has dropped is usually a late retry. But if the stored events are all in transit, it
	// may be an original that they have just displaced, and omitting it would leave a gap after the preceding live events.
	storedAreInTransit, omitsDropped := len(stored) > 0 && len(past) == 0, false
	for _, e := range tail {
		if included[e.publicationKey] || t.hasDropped(e.publicationKey) {
			continue
		}
		if slices.ContainsFunc(past, e.isLateCopyPreceding) || truncation.HasDropped(e.publicationKey) && !(storedAreInTransit && len(past) > 0) {
			omitsDropped = true
			continue
		}
		i := slices.IndexFunc(past, func(later parsedRecord) bool {
			return later.source == e.source && later.publicationNumber > e.publicationNumber
		})
		if i >= 0 && truncation.Truncated { // the history has dropped this event, and may have dropped later ones
			continue
		}
		if i < 0 {
			i = len(past)
		}
		past, included[e.publicationKey] = slices.Insert(past, i, e), true
	}
	past = slices.DeleteFunc(past, func(e parsedRecord) bool { return !e.event.Filter.Admits(q.Session, q.AuthID, q.AuthRole) })
	p.HasOlder = len(past) > q.Limit || truncation.Truncated || hasGap
	past = past[max(len(past)-q.Limit, 0):]
	reachesEvicted := truncation.EvictedUpToStamp != 0 && (!hasGap || omitsDropped) && (len(past) < q.Limit || past[0].orderTimestamp != 0 && past[0].orderTimestamp <= truncation.EvictedUpToStamp)
	// If retries have taken the place of a new event in the buffer, the result is too short, or includes an event from before the gap.
	isRetried := func(e parsedRecord) bool {
		return e.orderTimestamp != 0 && attemptsAfterGap[e.publicationKey] != e.publishAttempt
	}
	lostToRetries := hasGap && (omitsStored && omitsDropped && len(past) < q.Limit || slices.ContainsFunc(past, isRetried))
	p.MayLackEvictedEvents = reachesEvicted || lostToRetries
	for _, e := range past {
		p.add(e, s.ProgressOf(e.source))
	}
	return p
}

func (p *PastEvents) add(e parsedRecord, x eventstore.DeliveryProgress) {
	ahead := !x.WillDeliverLaterEvents && e.publicationNumber > x.ProcessedUpTo
	p.Events = append(p.Events, e.event)
	if ahead || e.publicationKey.Stream != 0 {
		p.PossibleDuplicates = append(p.PossibleDuplicates, e.publicationKey)
	}
	if !ahead {
		return
	}
	i := slices.IndexFunc(p.UnreachableSourceLastNumbers, func(d wire.OnceStreamDependency) bool { return d.Source == e.source })
	if i < 0 {
		i, p.UnreachableSourceLastNumbers = len(p.UnreachableSourceLastNumbers), append(p.UnreachableSourceLastNumbers, wire.OnceStreamDependency{Source: e.source})
	}
	p.UnreachableSourceLastNumbers[i].Number = max(p.UnreachableSourceLastNumbers[i].Number, e.publicationNumber)
}

// Respond returns the response whose arguments are the events.
func (p *PastEvents) Respond(q *route.Query) route.Response {
	a := encodeEventsResponse(q, wamp.Exact, p.Events)
	a.HasOlder, a.Evicted = p.HasOlder, p.MayLackEvictedEvents
	return a
}

// RespondWithRecords is like Respond, for the records of a per-topic history.
func RespondWithRecords(q *route.Query, records []wire.HistoryRecord, truncation wire.HistoryTruncation) route.Response {
	return route.Response{Make: func() route.Response {
		var events []*broker.HistoryEvent
		beforeEviction := 0
		for _, e := range parseRecords(records) {
			events = append(events, e.event)
			if e.orderTimestamp <= truncation.EvictedUpToStamp {
				beforeEviction++
			}
		}
		a := encodeEventsResponse(q, wamp.Exact, events)
		a.Evicted = startsAtUnknownPublication(&q.History, events) || truncation.EvictedUpToStamp != 0 && reachesEvictedEvents(&q.History, events, beforeEviction)
		return a
	}}
}

// reachesEvictedEvents reports whether q would select an evicted event, given that events may have been evicted anywhere up
// to the index n of the events slice.
func reachesEvictedEvents(q *broker.HistoryQuery, events []*broker.HistoryEvent, n int) bool {
	if len(events) == 0 {
		return true
	}
	// Insert a placeholder for the evicted events, and check whether q selects it or an earlier event. The placeholder
	// is dated just before the following event, and has an id that no query can name.
	evicted := &broker.HistoryEvent{ID: wamp.MaxID + 1, At: events[min(n, len(events)-1)].At - 1, Topic: events[0].Topic}
	events = slices.Insert(slices.Clone(events), n, evicted)
	return slices.ContainsFunc(q.Select(events), func(e *broker.HistoryEvent) bool { return slices.Contains(events[:n+1], e) })
}
