package topics

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// HistoryEvent is a publication in an event history (advanced/pubsub_event_history.md).
type HistoryEvent struct {
	ID     uint64 // the publication ID
	At     int64  // the time of publication, or of arrival if there is no Date, in Unix milliseconds
	Topic  string
	Filter Filter // the authid and authrole lists that restrict who may receive the event
	Body   string // the event's other details and its payload, in an encoding that is opaque to this package

	// Publisher is the ID of the publisher's session, or 0 if it is unknown.
	Publisher uint64
	// Date orders the event among those that have one. It is the time that the publisher's node has
	// given the event, in Unix microseconds, or 0 if that is unknown.
	Date int64
	// IsOmission is set if this only marks the place of an event that was too large for the history.
	IsOmission bool
}

// Omission returns the mark that takes the place of e. It has no filter, because the filter may be
// the reason why e is too large.
func (e *HistoryEvent) Omission() *HistoryEvent {
	return &HistoryEvent{
		ID:         e.ID,
		At:         e.At,
		Topic:      strings.Clone(e.Topic),
		Publisher:  e.Publisher,
		Date:       e.Date,
		IsOmission: true,
	}
}

// historyEventOverhead approximates an event's memory besides its strings: the struct and the
// references to it.
const historyEventOverhead = 400

// maxTemporaryBytes is how much of the events' [Filter.TemporaryBytes] a history holds in addition
// to its limit.
const maxTemporaryBytes = 16 << 20

// maxOmissionBytes is how much a history holds of omissions in addition to its limit. That is about
// 1,000 of them.
const maxOmissionBytes = 512 << 10

// compareDates orders events by date. The ID breaks a tie, so that all replicas agree.
func compareDates(a, b *HistoryEvent) int {
	return cmp.Or(cmp.Compare(a.Date, b.Date), cmp.Compare(a.ID, b.ID))
}

func (e *HistoryEvent) size() int {
	return historyEventOverhead + len(e.Topic) + len(e.Body) - e.Filter.TemporaryBytes()
}

// History holds the most recent events of one subscription in the order of their dates, or else of
// their arrival. It evicts the oldest events when it exceeds EventsMax or BytesMax. An event that
// alone exceeds BytesMax leaves only an omission, which displaces no other event.
type History struct {
	// The maximum number of events, and their maximum approximate size in bytes.
	EventsMax, BytesMax int

	events         []*HistoryEvent
	publicationIDs map[uint64]bool
	totalBytes     int
	temporaryBytes int // not included in totalBytes
	omissionCount  int
	omissionBytes  int // not included in totalBytes
	checkedBytes   int // the value of BytesMax that every single event is known to fit in
	replacedIndex  int // where Replace has last found an event
}

// MaxBodyBytes returns the length of the longest Body that the history accepts for an event of this
// topic.
func (h *History) MaxBodyBytes(topic string) int {
	return h.BytesMax - historyEventOverhead - len(topic)
}

// Events returns the events and omissions, oldest first. The slice is valid until the history
// changes. The events themselves are immutable.
func (h *History) Events() []*HistoryEvent { return h.events }

// Add inserts e by its date, or appends it if it has none. It does nothing if the history already
// contains its publication ID. The history takes ownership of e.
func (h *History) Add(e *HistoryEvent) {
	if _, known := h.publicationIDs[e.ID]; known {
		return
	}
	if e.size() > h.BytesMax {
		e = e.Omission()
	}

	if h.publicationIDs == nil {
		h.publicationIDs = map[uint64]bool{}
	}

	h.publicationIDs[e.ID] = true
	h.events = slices.Insert(h.events, h.placeOf(e), e)
	h.account(e, 1)

	h.evictOverLimit()
}

// placeOf returns the index for a new event. Events without a date count as earlier.
func (h *History) placeOf(e *HistoryEvent) int {
	n := len(h.events)
	if e.Date == 0 || n == 0 || compareDates(h.events[n-1], e) < 0 {
		return n
	}

	i, _ := slices.BinarySearchFunc(h.events, e, compareDates)
	return i
}

// account adds an event's size to the totals, or subtracts it if sign is -1.
func (h *History) account(e *HistoryEvent, sign int) {
	if e.IsOmission {
		h.omissionCount += sign
		h.omissionBytes += sign * e.size()
		return
	}

	h.totalBytes += sign * e.size()
	h.temporaryBytes += sign * e.Filter.TemporaryBytes()
}

// Replace puts the result of change in the place of the event with this publication ID, if there is
// one. The result must have the same ID. Replacing consecutive events takes constant time for each.
func (h *History) Replace(id uint64, change func(*HistoryEvent) *HistoryEvent) {
	if _, known := h.publicationIDs[id]; !known {
		return
	}

	i := h.replacedIndex % len(h.events)
	for h.events[i].ID != id {
		i = (i + 1) % len(h.events)
	}
	h.replacedIndex = i

	e := change(h.events[i])
	h.account(h.events[i], -1)
	h.account(e, 1)
	h.events[i] = e

	h.evictOverLimit()
}

// Merge adds the events of another replica of the same history, and then evicts the oldest events
// that exceed the limits.
func (h *History) Merge(others []*HistoryEvent) {
	h.events = MergeHistories(h.events, others)

	h.temporaryBytes = 0
	h.totalBytes = 0
	h.omissionCount = 0
	h.omissionBytes = 0
	h.publicationIDs = make(map[uint64]bool, len(h.events))
	for _, e := range h.events {
		h.publicationIDs[e.ID] = true
		h.account(e, 1)
	}

	h.omitOversized()
	h.evictOverLimit()
}

// omitOversized replaces the events that alone exceed BytesMax. They come from a replica with a
// higher limit, or were added before the limit was lowered.
func (h *History) omitOversized() {
	h.checkedBytes = h.BytesMax
	for i, e := range h.events {
		if e.size() > h.BytesMax && !e.IsOmission {
			h.account(e, -1)
			h.events[i] = e.Omission()
			h.account(h.events[i], 1)
		}
	}
}

func (h *History) evictOverLimit() {
	if h.checkedBytes != h.BytesMax {
		h.omitOversized()
	}

	n := 0
	for ; n < len(h.events); n++ {
		// An omission ends when its event would have been displaced.
		eventCount := len(h.events) - n - h.omissionCount
		hasTooManyEvents := eventCount > h.EventsMax || (eventCount == h.EventsMax && h.events[n].IsOmission)
		bytes := h.totalBytes + max(h.temporaryBytes-maxTemporaryBytes, 0) + max(h.omissionBytes-maxOmissionBytes, 0)
		if !hasTooManyEvents && bytes <= h.BytesMax {
			break
		}

		e := h.events[n]
		h.account(e, -1)
		delete(h.publicationIDs, e.ID)
		h.events[n] = nil
	}

	h.events = h.events[n:]
}

// HistoryQuery selects events from a history. An event must meet all conditions that are set
// (EVH-08), so the zero value selects every event. Times are Unix nanoseconds. IDs are publication
// IDs and are compared by their position in the history. A zero time or ID means no bound.
type HistoryQuery struct {
	// Reverse returns the newest event first.
	Reverse bool
	// Limit is the maximum number of events to return; 0 means no limit.
	Limit int
	// The bounds on an event's time. From and Until are inclusive; After and Before are exclusive.
	From, After, Before, Until int64
	// The bounds on an event's position. FromID and UntilID are inclusive; AfterID and BeforeID are
	// exclusive.
	FromID, AfterID, BeforeID, UntilID uint64
	// Topic selects only the events that were published to this topic, unless it is empty.
	Topic string

	Session          uint64 // the requesting session, to which each event's filter is applied
	AuthID, AuthRole string // the identity of the requesting session, for the same filters
	// EarlierSessions are the sessions that the requesting one has resumed. An event that excludes
	// one of them is omitted.
	EarlierSessions []uint64
}

// MayRead reports whether an event's filter admits the requesting client.
func (q *HistoryQuery) MayRead(f *Filter) bool {
	isExcluded := func(session uint64) bool { return f.listContainsID(f.Exclude, session) }
	if f.Has&HasExclude != 0 && slices.ContainsFunc(q.EarlierSessions, isExcluded) {
		return false
	}
	return f.Admits(q.Session, q.AuthID, q.AuthRole)
}

// Select returns the matching events in the requested order, and the omissions among them, which do
// not count towards the limit. A bound on a publication ID that is not in events, for example
// because it was evicted, is ignored.
func (q *HistoryQuery) Select(events []*HistoryEvent) (out []*HistoryEvent) {
	from := 0
	until := len(events)
	for i, e := range events {
		switch e.ID {
		case q.FromID:
			from = max(from, i)
		case q.AfterID:
			from = max(from, i+1)
		}

		switch e.ID {
		case q.UntilID:
			until = min(until, i+1)
		case q.BeforeID:
			until = min(until, i)
		}
	}

	for i := from; i < until; i++ {
		if e := events[i]; q.matchesEvent(e) {
			out = append(out, e)
		}
	}

	if q.Reverse {
		slices.Reverse(out)
	}

	count := 0
	for i, e := range out {
		if e.IsOmission {
			continue
		}

		count++
		if count == q.Limit {
			return out[:i+1]
		}
	}
	return out
}

func (q *HistoryQuery) matchesEvent(e *HistoryEvent) bool {
	at := millisToNanos(e.At)
	switch {
	case q.Topic != "" && e.Topic != q.Topic,
		q.From != 0 && at < q.From,
		q.After != 0 && at <= q.After,
		q.Before != 0 && at >= q.Before,
		q.Until != 0 && at > q.Until:
		return false
	}

	return q.MayRead(&e.Filter)
}

func millisToNanos(millis int64) int64 {
	return max(min(millis, math.MaxInt64/1_000_000), math.MinInt64/1_000_000) * 1_000_000
}
