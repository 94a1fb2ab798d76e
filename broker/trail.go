package broker

import (
	"math"
	"slices"
)

// Trail holds what was published for one subscription of late, so that a subscriber that has lost its node can
// ask elsewhere for what it has missed. A trail knows from when on it has all events: that makes its answer
// complete, or not. Times are milliseconds of its node's clock.
//
// Deprecated: nodes no longer use it; they keep numbered replay buffers.
type Trail struct {
	since  int64 // from then on all events are there
	gap    int64 // behind the latest event that is not
	events []*HistoryEvent
	bytes  int
}

// NewTrail returns a trail that has nothing yet, and of which nothing is certain until Certain.
func NewTrail() *Trail { return &Trail{since: math.MaxInt64} }

// Certain says that all events come here from now on.
func (t *Trail) Certain(now int64) { t.since = min(t.since, max(now, t.gap)) }

// Missed says that an event of this time, or an earlier one, is not here.
func (t *Trail) Missed(at int64) {
	t.gap = max(t.gap, at+1)
	if t.since != math.MaxInt64 {
		t.since = max(t.since, t.gap)
	}
}

// Since is from when on all events are there; math.MaxInt64 means that nothing is certain.
func (t *Trail) Since() int64 { return t.since }

// Bytes is the memory that the events take.
func (t *Trail) Bytes() int { return t.bytes }

// Len is the number of events.
func (t *Trail) Len() int { return len(t.events) }

// Add appends an event, and keeps it.
func (t *Trail) Add(e *HistoryEvent) {
	t.events = append(t.events, e)
	t.bytes += e.size()
}

// Shrink drops the oldest events until the others are not older than oldest, and take no more than that many
// bytes.
func (t *Trail) Shrink(oldest int64, bytesMax int) {
	n := 0
	for ; n < len(t.events) && (t.events[n].At < oldest || t.bytes > bytesMax); n++ {
		t.bytes -= t.events[n].size()
		t.Missed(t.events[n].At)
		t.events[n] = nil
	}
	if t.events = t.events[n:]; len(t.events) == 0 {
		t.events = nil
	}
}

// Merge takes in the events of another node's trail of the same subscription. That one had all from since on,
// up to a moment at which they came here, too. What came later is here alone, and stays behind all others.
func (t *Trail) Merge(others []*HistoryEvent, since int64) {
	t.events = MergeHistories(t.events, others)
	t.bytes = 0
	for _, e := range t.events {
		t.bytes += e.size()
	}
	if t.since != math.MaxInt64 {
		t.since, t.gap = min(t.since, since), min(t.gap, since) // what was missing has come
	}
}

// Last is the latest of these events, nil if none of them is here.
func (t *Trail) Last(ids []uint64) *HistoryEvent {
	if len(ids) == 0 {
		return nil
	}
	for i := len(t.events) - 1; i >= 0; i-- {
		if slices.Contains(ids, t.events[i].ID) {
			return t.events[i]
		}
	}
	return nil
}

// From are the events of that time and later, in the order in which they came. What was merged may have older ones
// between them.
func (t *Trail) From(at int64) (list []*HistoryEvent) {
	for _, e := range t.events {
		if e.At >= at {
			list = append(list, e)
		}
	}
	return list
}

// FairShare is the most that each of these may take so that all of them together take no more than total.
func FairShare(sizes []int, total int) int {
	sizes = slices.Clone(sizes)
	slices.Sort(sizes)
	for i, n := range sizes {
		share := total / (len(sizes) - i)
		if n > share {
			return share
		}
		total -= n
	}
	return math.MaxInt
}
