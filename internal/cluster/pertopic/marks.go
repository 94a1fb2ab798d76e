package pertopic

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

const (
	// To deduplicate retries of events that it has removed, a log stores the last removed
	// publication of each publisher sequence. It does so for droppedSequenceRetention, and for at
	// most maxDroppedSequences sequences.
	droppedSequenceRetention = 10 * time.Minute
	maxDroppedSequences      = 256
	// dropTimeToleranceMillis allows for the time that a retry needs to reach a replica, and for
	// differences between clocks.
	dropTimeToleranceMillis = 1000
	// clearedTopicRetention is how long a history without max_age remembers that it was cleared.
	clearedTopicRetention = 180 * 24 * time.Hour
	// These approximate the memory of a dropSummary and of a lastDroppedPublication, in bytes.
	dropSummaryOverheadBytes    = 80
	lastDroppedPublicationBytes = 32
)

// logPosition is the place of an event in a log.
type logPosition struct {
	timestamp int64
	id        uint64
}

func positionOf(r wire.HistoryRecord) logPosition { return logPosition{r.Stamp, r.ID} }

func (p logPosition) compare(q logPosition) int {
	if p.timestamp != q.timestamp {
		return cmp.Compare(p.timestamp, q.timestamp)
	}
	return cmp.Compare(p.id, q.id)
}

// isFromRelease04 reports whether a node of release 0.4 has set p, a Bounds.lastTrimmed. Later
// releases omit the id.
func (p logPosition) isFromRelease04() bool { return p.id != 0 }

func (p logPosition) hash() uint64 {
	return topics.Prefers(topics.Prefers(uint64(p.timestamp), 1), p.id)
}

// dropSummary describes the events that a log has dropped.
type dropSummary struct {
	Bounds
	droppedSequences []lastDroppedPublication // the latest dropped publication of each publisher sequence
	// the ChangeListener has yet to be notified of a change of droppedSequences
	sequencesHaveChanged bool
}

// Bounds record which events of a topic were dropped because of its limits, evicted or cleared.
type Bounds struct {
	// lastTrimmed has the timestamp of the latest event that was dropped to stay within the topic's
	// limits. eventLimit and byteLimit record those limits. It deletes nothing on other copies,
	// because retries may have caused it. A read uses it to check that it lacks no event
	// (window.go).
	lastTrimmed           logPosition
	eventLimit, byteLimit int
	// evictedUpToTimestamp is the timestamp of the latest event that some node has dropped although
	// it may fit the limits, usually because of the memory budget, or that was too large to record.
	// Other copies do not drop that event, but a read that reaches back to this time is reported as
	// possibly incomplete.
	evictedUpToTimestamp int64
	// clearedAt is the timestamp of the latest Clear. Every copy deletes the events with an earlier
	// timestamp.
	clearedAt int64
}

// trimAppliesUnder reports whether b.lastTrimmed applies to a log with these limits. If it was set
// under smaller limits, it does not apply, and is treated as an eviction. A restore can thus bring
// back events that were dropped because a limit was too low.
func (b *Bounds) trimAppliesUnder(limits route.TopicLimits) bool {
	return b.lastTrimmed == logPosition{} || (b.eventLimit >= limits.Events && b.byteLimit >= limits.Bytes)
}

func (b *Bounds) wasCleared(r wire.HistoryRecord) bool { return r.Stamp < b.clearedAt }

// hasExpired reports whether an ordering timestamp is older than maxAge, which is 0 for no limit.
func hasExpired(timestamp int64, maxAge time.Duration, wallMillis int64) bool {
	return maxAge != 0 && timestamp/1e3 < wallMillis-maxAge.Milliseconds()
}

func clearHasExpired(clearedAt int64, limits route.TopicLimits, wallMillis int64) bool {
	return hasExpired(clearedAt, cmp.Or(limits.MaxAge, clearedTopicRetention), wallMillis)
}

// resetBoundsBeforeClear resets lastTrimmed and evictedUpToTimestamp if they precede clearedAt,
// because Clear has deleted those events anyway.
func (b *Bounds) resetBoundsBeforeClear() {
	if b.lastTrimmed.timestamp < b.clearedAt {
		*b = Bounds{evictedUpToTimestamp: b.evictedUpToTimestamp, clearedAt: b.clearedAt}
	}
	if b.evictedUpToTimestamp < b.clearedAt {
		b.evictedUpToTimestamp = 0
	}
}

// truncation returns whether older events were dropped and up to when events were evicted, in the
// form that a read reports.
func (b Bounds) truncation() wire.HistoryTruncation {
	c := wire.HistoryTruncation{Truncated: b != Bounds{clearedAt: b.clearedAt}}
	// An eviction needs no notice once the topic's own limits would have dropped the same events.
	if b.evictedUpToTimestamp > b.lastTrimmed.timestamp {
		c.EvictedUpToStamp = b.evictedUpToTimestamp
	}
	return c
}

// lastDroppedPublication identifies the latest publication of a publisher sequence that a log has
// dropped.
type lastDroppedPublication struct {
	wire.PublicationKey
	timestamp int64
	expiresAt int64 // the wall-clock time at which this entry expires
}

func lastDroppedPublicationOf(r wire.HistoryRecord, wallMillis int64) lastDroppedPublication {
	return lastDroppedPublication{r.Key, r.Stamp, wallMillis + droppedSequenceRetention.Milliseconds()}
}

// coversRecord reports whether r is a late retry of the dropped publication, or of an earlier one
// in its sequence.
func (p lastDroppedPublication) coversRecord(r wire.HistoryRecord) bool {
	return r.Key.Sequence == p.Sequence && r.Key.N <= p.N && r.Stamp > p.timestamp
}

// provesRetry reports whether r, which p covers, is certainly a retry. An earlier publication that
// was recorded before the drop can also be an original, if a slow clock has stamped the dropped
// one, unless it is marked as a repeat.
func (p lastDroppedPublication) provesRetry(r wire.HistoryRecord) bool {
	droppedAt := p.expiresAt - droppedSequenceRetention.Milliseconds()
	return r.Key.N == p.N || publishedAt(r) >= droppedAt-dropTimeToleranceMillis || r.IsRepeat()
}

// droppedSequenceCovering returns the entry of d that covers r, or nil. d may be nil.
func (d *dropSummary) droppedSequenceCovering(r wire.HistoryRecord) *lastDroppedPublication {
	if d == nil || r.Key.Sequence == 0 {
		return nil
	}
	for i := range d.droppedSequences {
		if s := &d.droppedSequences[i]; s.Sequence == r.Key.Sequence && s.coversRecord(r) {
			return s
		}
	}
	return nil
}

// addDroppedSequence adds or replaces the entry of a sequence. It returns false if d already has a
// later one, or is full of newer entries.
func (d *dropSummary) addDroppedSequence(s lastDroppedPublication) bool {
	i := slices.IndexFunc(d.droppedSequences, func(x lastDroppedPublication) bool { return x.Sequence == s.Sequence })
	switch {
	case i >= 0:
		// The entry that covers more retries stays: the one with the higher number, and then the
		// one with the earlier timestamp.
		if x := d.droppedSequences[i]; s.N < x.N || (s.N == x.N && s.timestamp >= x.timestamp) {
			return false
		}
	case len(d.droppedSequences) < maxDroppedSequences:
		i = len(d.droppedSequences)
		d.droppedSequences = append(d.droppedSequences, s)
	default:
		oldest := slices.MinFunc(d.droppedSequences, func(a, b lastDroppedPublication) int {
			return cmp.Compare(a.timestamp, b.timestamp)
		})
		if oldest.timestamp >= s.timestamp {
			return false
		}
		i = slices.Index(d.droppedSequences, oldest)
	}

	d.droppedSequences[i] = s
	d.sequencesHaveChanged = true
	return true
}

// lastDroppedKeys returns the value of wire.HistoryTruncation.LastDropped. d may be nil.
func (d *dropSummary) lastDroppedKeys() *[]wire.PublicationKey {
	if d == nil || len(d.droppedSequences) == 0 {
		return nil
	}

	keys := make([]wire.PublicationKey, len(d.droppedSequences))
	for i, s := range d.droppedSequences {
		keys[i] = s.PublicationKey
	}
	return &keys
}

// droppedSequencesDigest returns a hash of the dropped publisher sequences in d, which may be nil.
// It is 0 if there are none.
func (d *dropSummary) droppedSequencesDigest() (digest uint64) {
	if d == nil {
		return 0
	}
	for _, s := range d.droppedSequences {
		digest += topics.Prefers(s.Sequence, s.N)
	}
	return digest
}

// memoryBytes returns the approximate size of d, which may be nil.
func (d *dropSummary) memoryBytes() int {
	if d == nil {
		return 0
	}
	return dropSummaryOverheadBytes + cap(d.droppedSequences)*lastDroppedPublicationBytes
}
