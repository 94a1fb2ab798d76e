package eventstore

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route/wire"
)

const (
	// maxTransitTimeDifference is the assumed maximum difference between the transit times of
	// events from different sources.
	maxTransitTimeDifference = 5 * second
	// maxQueryTransitTime is the assumed maximum time that a query takes from the client to the
	// router. It is added to Query.MaxAgeNanos, which the client measured before sending.
	maxQueryTransitTime = second
	// maxQueryBytes bounds the total size of the events that a Query returns. It is half the size
	// of the largest message.
	maxQueryBytes = 8 << 20
)

// Event is a buffered publication.
type Event struct {
	ID          uint64
	PublishedAt int64
	Frame       string
}

// Query requests the events of one kept subscription that were published within the last Age
// nanoseconds. Clients of release 0.2 use it to resume, because they have no position.
type Query struct {
	SubscriptionKey uint64
	MaxAgeNanos     int64
	ReceivedIDs     []uint64 // the last publications that the client has received
	// ReserveMemory reports whether there is memory for a further event. If not, the result is
	// incomplete.
	ReserveMemory func(bytes int) bool
}

// runningQuery collects the events that a Query requests. It fetches them from every source, like
// the Reader of a session.
type runningQuery struct {
	receivedIDs               []uint64
	reserveMemory             func(bytes int) bool
	completenessRequiredSince int64 // the result is complete if no event was lost since this time
	listEventsSince           int64
	// the time of the latest buffered event that the client already has; 0 if none was found
	newestReceivedEventTime int64
	sources                 map[wire.Source]*querySourceState
	sourcesInOrder          []*querySourceState
	collectedBytes          int
}

type querySourceState struct {
	events                  []Event
	startsWithReceivedEvent bool // the first entry of events is one that the client already has
	// the time of the last missing event after the client's last one; 0 if none is missing
	lastLossAt int64
}

// StartQuery starts a query. The store passes the result to Host.CompleteResume, and then closes
// the reader.
func (s *Store) StartQuery(now int64, q Query) *SessionReader {
	s.now = now
	r := s.newReader(0)
	r.query = &runningQuery{
		receivedIDs:               q.ReceivedIDs,
		reserveMemory:             q.ReserveMemory,
		completenessRequiredSince: now - q.MaxAgeNanos,
		listEventsSince:           now - q.MaxAgeNanos - maxQueryTransitTime,
		sources:                   map[wire.Source]*querySourceState{},
	}
	r.subscriptions = []subscription{{key: q.SubscriptionKey}}
	r.resume.resumedSubscriptionCount = 1

	for _, o := range s.nodeList {
		if o.Ended && o.EndedAt < r.query.completenessRequiredSince {
			continue
		}
		r.resume.sourceUnreachable = r.resume.sourceUnreachable || o.isLegacy()
		for _, f := range o.feedsByWorker {
			s.enqueueCursor(r.newCursor(f, 0))
		}
	}

	return r
}

func (q *runningQuery) stateForSource(c *sourceCursor) *querySourceState {
	x := q.sources[c.Source]
	if x == nil {
		x = &querySourceState{}
		q.sources[c.Source] = x
		q.sourcesInOrder = append(q.sourcesInOrder, x)
	}
	return x
}

func (s *querySourceState) recordLoss(at int64) {
	at |= 1
	if s.lastLossAt == 0 || at > s.lastLossAt {
		s.lastLossAt = at
	}
}

// recordLosses records the times of the events that are missing from a page (a source's or
// replica's response to a fetch).
func (q *runningQuery) recordLosses(c *sourceCursor, p *fetchResponsePage, result *cursorResult, fromSource bool) {
	x := q.stateForSource(c)
	for _, l := range result.lostEvents {
		x.recordLoss(l.timeNanos)
	}
	if !fromSource && c.publicationNumber < p.bufferingGuaranteedFrom.number {
		x.recordLoss(p.bufferingGuaranteedFrom.timeNanos)
	}
}

func (q *runningQuery) collectEvent(c *sourceCursor, r *pageRecord) {
	x := q.stateForSource(c)
	var f wire.Frame
	ok := f.Parse(r.frame) == nil
	id := f.ID
	tombstone := f.Flags&wire.FlagTombstone != 0
	received := ok && slices.Contains(q.receivedIDs, id)

	if received { // the client has also received the earlier events of this source
		*x = querySourceState{startsWithReceivedEvent: true}
		if q.newestReceivedEventTime == 0 || r.timeNanos > q.newestReceivedEventTime {
			q.newestReceivedEventTime = r.timeNanos | 1
		}
		if tombstone {
			return
		}
	}

	// Add the event unless it is unusable or exceeds a limit. An event that the client already has
	// is exempt from maxQueryBytes, because the client needs it to find where the new events begin.
	exceedsLimit := !received && q.collectedBytes >= maxQueryBytes
	if !ok || tombstone || exceedsLimit || !q.reserveMemory(len(r.frame)) {
		x.recordLoss(c.reader.store.now)
		return
	}

	at := r.timeNanos
	// Times can go backwards, because ages are rounded and pages take different times to arrive.
	if n := len(x.events); n > 0 {
		at = max(at, x.events[n-1].PublishedAt)
	}
	x.events = append(x.events, Event{id, at, string(r.frame)})
	q.collectedBytes += len(r.frame)
}

func (q *runningQuery) fillResult(r *SessionReader, result *Result) {
	from := q.completenessRequiredSince
	oldest := q.completenessRequiredSince
	if q.newestReceivedEventTime != 0 {
		from = max(from, q.newestReceivedEventTime-maxTransitTimeDifference)
		oldest = min(oldest, q.newestReceivedEventTime)
	}

	for _, x := range q.sourcesInOrder {
		// Drop events that predate those the client has, to preserve the order.
		if len(q.receivedIDs) > 0 && !x.startsWithReceivedEvent {
			x.events = slices.DeleteFunc(x.events, func(e Event) bool { return e.PublishedAt < oldest })
		}
		result.Events = append(result.Events, x.events...)
		r.resume.lostEvents = r.resume.lostEvents || (x.lastLossAt != 0 && x.lastLossAt >= from)
	}
	r.resume.sourceUnreachable = r.resume.sourceUnreachable || result.HasPendingSources

	slices.SortStableFunc(result.Events, func(a, b Event) int { return cmp.Compare(a.PublishedAt, b.PublishedAt) })
	includedIDs := map[uint64]bool{}
	result.Events = slices.DeleteFunc(result.Events, func(e Event) bool {
		isDuplicate := includedIDs[e.ID]
		includedIDs[e.ID] = true
		return isDuplicate
	})

	r.store.stats.Replayed += uint64(len(result.Events))
}
