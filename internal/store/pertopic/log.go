package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
)

// earliestValidWallMillis is the start of 2020 in milliseconds. An earlier wall clock has not been set.
const earliestValidWallMillis = 1_577_836_800_000

// eventLog is one copy of a topic's history. Copies merge to the same result in any order.
type eventLog struct {
	records      []wire.HistoryRecord // ordered by compareRecords
	payloadBytes int                  // the sum of the frames' lengths
	checksum     uint64               // the sum of the records' hashes
	dropSummary  *dropSummary         // the record of the dropped events; nil until an event is dropped
}

func compareRecords(a, b wire.HistoryRecord) int { return positionOf(a).compare(positionOf(b)) }

// findRecord returns the index at which the log has a record, or would insert it. That is usually the end.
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
	i, _ := slices.BinarySearchFunc(l.records, stamp, func(r wire.HistoryRecord, stamp int64) int { return cmp.Compare(r.Stamp, stamp) })
	return l.records[i:]
}

// batchBefore returns about size bytes of the latest records before a position, and whether there are earlier ones.
func (l *eventLog) batchBefore(p logPosition, size int) (records []wire.HistoryRecord, more bool) {
	end, _ := slices.BinarySearchFunc(l.records, p, func(r wire.HistoryRecord, p logPosition) int { return positionOf(r).compare(p) })
	start := end
	for start > 0 && size > 0 {
		start--
		size -= len(l.records[start].Frame)
	}
	return l.records[start:end], start > 0
}

// digest returns a hash that is equal for two copies with the same events and bounds. It is 0 for an empty log.
func (l *eventLog) digest() uint64 {
	b := l.bounds()
	if b == (Bounds{}) {
		return l.checksum
	}
	return l.checksum + logPosition{b.evictedUpToTimestamp, b.lastTrimmed.hash()}.hash() + logPosition{b.clearedAt, 0}.hash()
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

// publishedAt returns the wall-clock time from which an event's age counts. If the publisher's wall clock was not set,
// it uses the ordering timestamp, which is at least as late as the events that the publisher's node knew.
func publishedAt(r wire.HistoryRecord) int64 {
	if r.At < earliestValidWallMillis {
		return r.Stamp / 1e3
	}
	return r.At
}

// IsExpired reports whether an event has exceeded the maximum age at a wall-clock time in milliseconds.
func IsExpired(r wire.HistoryRecord, limits route.TopicLimits, wallMillis int64) bool {
	return limits.MaxAge != 0 && publishedAt(r) < wallMillis-limits.MaxAge.Milliseconds()
}

// logEditor changes a log.
type logEditor struct {
	*eventLog
	limits         route.TopicLimits
	wallMillis     int64
	key            Key
	changeListener ChangeListener // may be nil
}

// merge adds the records and the dropSummary (which may be nil) of another copy of the log. It then applies the limits.
func (e logEditor) merge(other *dropSummary, records []wire.HistoryRecord) {
	if other != nil {
		e.mergeDropSummary(other)
	}
	for _, r := range records {
		e.add(r)
	}
	e.trimToLimits()
}

func (e logEditor) mergeDropSummary(other *dropSummary) {
	m := e.ensureDropSummary()
	m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, other.evictedUpToTimestamp)
	m.clearedAt = max(m.clearedAt, other.clearedAt)
	if other.trimAppliesUnder(e.limits) {
		e.mergeTrimBounds(other)
	} else {
		m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, other.lastTrimmed.timestamp)
	}
	m.resetBoundsBeforeClear()
	for len(e.records) > 0 && m.deletesRecord(e.records[0]) {
		e.dropOldest()
	}
}

func (e logEditor) mergeTrimBounds(other *dropSummary) {
	m := e.dropSummary
	for _, s := range other.droppedStreams {
		m.addDroppedStream(s)
	}
	if len(other.droppedStreams) > 0 {
		e.dropLateRetries(m.droppedStreams...)
	}
	if other.lastTrimmed.compare(m.lastTrimmed) > 0 {
		m.lastTrimmed, m.eventLimit, m.byteLimit = other.lastTrimmed, other.eventLimit, other.byteLimit
	}
}

// add inserts a record, unless the log's dropSummary shows that it was already dropped. If the log has a retry or the
// original of the same publication, only the earlier of the two is stored.
func (e logEditor) add(r wire.HistoryRecord) {
	i, found := e.findRecord(r)
	if found {
		return
	}
	if e.dropSummary != nil && (e.dropSummary.deletesRecord(r) || e.dropSummary.isLateRetry(r)) {
		e.discardIfDroppedBefore(r)
		return
	}
	switch same := e.indexOf(r.Key); {
	case same >= i:
		e.accountRemoval(e.records[same])
		e.records = slices.Delete(e.records, same, same+1)
	case same >= 0:
		return
	}
	e.records = slices.Insert(e.records, i, r)
	e.payloadBytes += len(r.Frame)
	e.checksum += positionOf(r).hash()
	if e.changeListener != nil {
		e.changeListener.EventAdded(e.key, r)
	}
}

// discardIfDroppedBefore discards a record that the log has dropped before. The record may have been loaded from this node's disk, so
// the method notifies the ChangeListener, which deletes it there.
func (e logEditor) discardIfDroppedBefore(r wire.HistoryRecord) {
	if e.changeListener != nil {
		e.changeListener.EventDropped(e.key, r, false)
	}
	e.markStreamDropped(r)
}

// trimToLimits drops the oldest events while the log exceeds its limits, and advances Bounds.lastTrimmed to the last one dropped.
func (e logEditor) trimToLimits() {
	if m := e.dropSummary; m != nil && !m.trimAppliesUnder(e.limits) {
		*m = dropSummary{Bounds: Bounds{evictedUpToTimestamp: max(m.evictedUpToTimestamp, m.lastTrimmed.timestamp), clearedAt: m.clearedAt}}
	}
	for len(e.records) > e.limits.Events || e.payloadBytes > e.limits.Bytes {
		m := e.ensureDropSummary()
		m.lastTrimmed, m.eventLimit, m.byteLimit = positionOf(e.records[0]), e.limits.Events, e.limits.Bytes
		e.dropOldest()
	}
}

// evictOldest drops the oldest event of this copy only.
func (e logEditor) evictOldest() {
	m := e.ensureDropSummary()
	m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, e.records[0].Stamp)
	e.dropOldest()
}

// removeExpired drops the expired events and the expired entries of the dropSummary. It affects only this copy, so that a node
// with a wrong clock cannot erase the other copies.
func (e logEditor) removeExpired() {
	if m := e.dropSummary; m != nil {
		m.droppedStreams = slices.DeleteFunc(m.droppedStreams, func(s lastDroppedPublication) bool { return s.expiresAt < e.wallMillis })
		if len(m.droppedStreams) == 0 {
			m.droppedStreams = nil
		}
		if m.clearedAt/1e3 < e.wallMillis-cmp.Or(e.limits.MaxAge, clearedTopicRetention).Milliseconds() {
			m.clearedAt = 0
		}
	}
	if e.limits.MaxAge == 0 {
		return
	}
	e.dropIf(func(r wire.HistoryRecord) bool {
		if !IsExpired(r, e.limits, e.wallMillis) {
			return false
		}
		if r.Key.Stream != 0 {
			e.ensureDropSummary().addDroppedStream(lastDroppedPublicationOf(r, e.wallMillis))
		}
		if e.dropSummary != nil && e.dropSummary.evictedUpToTimestamp <= r.Stamp { // the evicted events would have expired too
			e.dropSummary.evictedUpToTimestamp = 0
		}
		return true
	})
}

func (e logEditor) dropOldest() {
	r := e.records[0]
	e.accountRemoval(r)
	e.records = slices.Delete(e.records, 0, 1)
	e.markStreamDropped(r)
}

// markStreamDropped records that the x_once publication r was dropped. It also drops any stored retries of r, or of
// earlier publications in its stream, that were recorded after r.
func (e logEditor) markStreamDropped(r wire.HistoryRecord) {
	if r.Key.Stream == 0 {
		return
	}
	s := lastDroppedPublicationOf(r, e.wallMillis)
	e.ensureDropSummary().addDroppedStream(s)
	e.dropLateRetries(s)
}

// dropLateRetries drops the records that are late retries of the dropped publications in the marks parameter. It is
// called for every dropped x_once event and rarely finds a retry, so it rewrites the log only after a search has found
// one.
func (e logEditor) dropLateRetries(marks ...lastDroppedPublication) {
	for _, s := range marks {
		for i := range e.records {
			if r := &e.records[i]; r.Key.Stream == s.Stream && s.coversRecord(*r) {
				e.dropIf(s.coversRecord)
				break
			}
		}
	}
}

func (e logEditor) dropIf(drop func(wire.HistoryRecord) bool) {
	e.records = slices.DeleteFunc(e.records, func(r wire.HistoryRecord) bool {
		dropped := drop(r)
		if dropped {
			e.accountRemoval(r)
		}
		return dropped
	})
}

// accountRemoval updates the log's size and checksum for a record that the caller removes, and reports the removal to
// the ChangeListener.
func (e logEditor) accountRemoval(r wire.HistoryRecord) {
	e.payloadBytes -= len(r.Frame)
	e.checksum -= positionOf(r).hash()
	if e.changeListener != nil {
		e.changeListener.EventDropped(e.key, r, false)
	}
}

func (e logEditor) ensureDropSummary() *dropSummary {
	if e.dropSummary == nil {
		e.dropSummary = new(dropSummary)
	}
	return e.dropSummary
}
