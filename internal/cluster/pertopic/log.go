package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// earliestValidWallMillis is the start of 2020 in milliseconds. An earlier wall clock has not been
// set.
const earliestValidWallMillis = 1_577_836_800_000

// eventLog is one copy of a topic's history.
type eventLog struct {
	records      []wire.HistoryRecord // ordered by compareRecords
	payloadBytes int                  // the sum of the frames' lengths
	releases     releaseTotals
	repeats      repeatTotals // zero in the log of a read
	checksum     uint64       // the sum of the records' hashes
	dropSummary  *dropSummary // the record of the dropped events; nil until an event is dropped
}

func compareRecords(a, b wire.HistoryRecord) int { return positionOf(a).compare(positionOf(b)) }

// findRecord returns the index at which the log has a record, or would insert it. That is usually
// the end.
func (l *eventLog) findRecord(r wire.HistoryRecord) (i int, found bool) {
	if n := len(l.records); n == 0 || compareRecords(l.records[n-1], r) < 0 {
		return n, false
	}
	return slices.BinarySearchFunc(l.records, r, compareRecords)
}

// indexOf returns the index of the record with a key, or -1.
func (l *eventLog) indexOf(key wire.PublicationKey) int {
	for i := range l.records {
		if l.records[i].Key == key {
			return i
		}
	}
	return -1
}

// recordsSince returns the records whose ordering timestamps are at or after stamp.
func (l *eventLog) recordsSince(stamp int64) []wire.HistoryRecord {
	i, _ := slices.BinarySearchFunc(l.records, stamp, func(r wire.HistoryRecord, stamp int64) int {
		return cmp.Compare(r.Stamp, stamp)
	})
	return l.records[i:]
}

// exceeds reports whether the log has more events or bytes than the limits allow.
func (l *eventLog) exceeds(limits route.TopicLimits) bool {
	limits = l.withSpaceForRepeats(limits)
	return l.eventCount() > limits.Events || l.eventBytes() > limits.Bytes
}

// isFull reports whether the log would trim any event that is older than all of its own.
func (l *eventLog) isFull(limits route.TopicLimits) bool {
	limits = l.repeats.extend(limits)
	return l.eventCount() >= limits.Events || l.eventBytes() > limits.Bytes
}

// firstInReadOrder returns the index of the event that a reader gets first. That is the oldest
// event, or the one with the lowest number in its publisher sequence (see sortOnceSequenceEvents).
func (l *eventLog) firstInReadOrder() (first int) {
	lowest := l.records[0].Key
	if lowest.Sequence == 0 {
		return 0
	}

	records := l.records
	for i := range records {
		if k := &records[i].Key; k.N < lowest.N && k.Sequence == lowest.Sequence {
			first = i
			lowest.N = k.N
		}
	}
	return first
}

// batchBefore returns about size bytes of the latest records before a position, and whether there
// are earlier ones.
func (l *eventLog) batchBefore(p logPosition, size int) (records []wire.HistoryRecord, more bool) {
	end, _ := slices.BinarySearchFunc(l.records, p, func(r wire.HistoryRecord, p logPosition) int {
		return positionOf(r).compare(p)
	})

	start := end
	for start > 0 && size > 0 {
		start--
		size -= len(l.records[start].Frame)
	}
	return l.records[start:end], start > 0
}

// digest returns a hash that is equal for two copies with the same events and bounds. It is 0 for
// an empty log.
func (l *eventLog) digest() uint64 {
	b := l.bounds()
	// The checksum is a sum, so it does not depend on the order in which the events have arrived.
	if b == (Bounds{}) {
		return l.checksum
	}
	return l.checksum + logPosition{b.evictedUpToTimestamp, b.lastTrimmed.hash()}.hash() +
		logPosition{b.clearedAt, 0}.hash()
}

func (l *eventLog) bounds() Bounds {
	if l.dropSummary == nil {
		return Bounds{}
	}
	return l.dropSummary.Bounds
}

// changedAt returns the wall-clock time of the latest event, or of the clearing of an empty log.
func (l *eventLog) changedAt() int64 {
	if len(l.records) == 0 {
		return l.bounds().clearedAt / 1e3
	}
	return publishedAt(l.records[len(l.records)-1])
}

// publishedAt returns the wall-clock time from which an event's age counts. If the publisher's wall
// clock was not set, it uses the ordering timestamp, which is at least as late as the events that
// the publisher's node knew.
func publishedAt(r wire.HistoryRecord) int64 {
	if r.At < earliestValidWallMillis {
		return r.Stamp / 1e3
	}
	return r.At
}

// IsExpired reports whether an event has exceeded the maximum age at a wall-clock time in
// milliseconds.
func IsExpired(r wire.HistoryRecord, limits route.TopicLimits, wallMillis int64) bool {
	return limits.MaxAge != 0 && publishedAt(r) < wallMillis-limits.MaxAge.Milliseconds()
}
