package topics

import (
	"math"
	"slices"
)

// Trail is a time-based replay buffer for one subscription, from which a subscriber that has lost
// its node can fetch the events that it missed. It tracks the time since which it has every event,
// which determines whether a replay is complete. Times are in milliseconds on the local node's
// clock.
//
// Deprecated: Nodes now use replay buffers with sequence numbers instead.
type Trail struct {
	completeSince int64 // the buffer has all events since this time
	lastGapEnd    int64 // the time just after the latest missing event
	events        []*HistoryEvent
	totalBytes    int
}

// NewTrail returns an empty buffer. It is considered incomplete until [Trail.Certain] is called.
func NewTrail() *Trail { return &Trail{completeSince: math.MaxInt64} }

// Certain records that the buffer receives every event from now on.
func (t *Trail) Certain(now int64) { t.completeSince = min(t.completeSince, max(now, t.lastGapEnd)) }

// Missed records that an event published at or before the given time is missing.
func (t *Trail) Missed(at int64) {
	t.lastGapEnd = max(t.lastGapEnd, at+1)
	if t.completeSince != math.MaxInt64 {
		t.completeSince = max(t.completeSince, t.lastGapEnd)
	}
}

// Since returns the time since which the buffer is complete, or math.MaxInt64 if there is no such
// time.
func (t *Trail) Since() int64 { return t.completeSince }

// Bytes returns the approximate memory usage of the events.
func (t *Trail) Bytes() int { return t.totalBytes }

// Len returns the number of events.
func (t *Trail) Len() int { return len(t.events) }

// Add appends e and takes ownership of it.
func (t *Trail) Add(e *HistoryEvent) {
	t.events = append(t.events, e)
	t.totalBytes += e.size()
}

// Shrink evicts the oldest events until the remaining ones all have a timestamp at or after the
// oldest argument, and take at most maxBytes bytes.
func (t *Trail) Shrink(oldest int64, maxBytes int) {
	n := 0
	for ; n < len(t.events) && (t.events[n].At < oldest || t.totalBytes > maxBytes); n++ {
		t.totalBytes -= t.events[n].size()
		t.Missed(t.events[n].At)
		t.events[n] = nil
	}

	t.events = t.events[n:]
	if len(t.events) == 0 {
		t.events = nil
	}
}

// Merge adds the events of another node's buffer for the same subscription. The other buffer must
// have every event of a period that starts at the since argument, and ends at a time when t was
// also receiving events. Events after that period are only in t, and stay at the end of the buffer.
func (t *Trail) Merge(others []*HistoryEvent, since int64) {
	t.events = mergeHistories(t.events, others, false)
	t.totalBytes = 0
	for _, e := range t.events {
		t.totalBytes += e.size()
	}

	if t.completeSince != math.MaxInt64 {
		// The merge has filled the gap.
		t.completeSince = min(t.completeSince, since)
		t.lastGapEnd = min(t.lastGapEnd, since)
	}
}

// Last returns the latest buffered event whose ID is in ids, or nil if there is none.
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

// From returns the events whose timestamp is not before the given time, in order of arrival. After
// a merge they need not be contiguous in the buffer.
func (t *Trail) From(at int64) (list []*HistoryEvent) {
	for _, e := range t.events {
		if e.At >= at {
			list = append(list, e)
		}
	}
	return list
}

// FairShare returns the largest cap on each of sizes that keeps their sum within total (max-min
// fairness). It returns math.MaxInt if no cap is needed.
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
