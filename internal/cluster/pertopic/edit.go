package pertopic

import (
	"math"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// logEditor changes a log.
type logEditor struct {
	*eventLog
	limits route.TopicLimits
	// isPartial is set in a read that is still collecting events, and on a node that only forwards
	// the topic. Neither can tell a retry from a new event yet, so only the largest possible limits
	// apply.
	isPartial bool
	// isRead makes all dropped sequences of other copies count, so that the result does not depend
	// on the reading node's clock.
	isRead bool
	// defersDeletions is set while events are merged into a topic with the option disks; see
	// ChangeListener.EventSuperseded.
	defersDeletions bool
	hasNoRetries    bool // the stored and the added records all have different keys
	wallMillis      int64
	clockLead       int64 // how many microseconds the ordering clock is ahead of wallMillis
	key             Key
	changeListener  ChangeListener // may be nil
	// onRetryReplaced is called with the timestamps of a stored retry and of the earlier attempt
	// that replaces it. It may be nil.
	onRetryReplaced func(k Key, retry, original int64)
}

// merge adds the records and the dropSummary (which may be nil) of another copy of the log. It then
// applies the limits.
func (e logEditor) merge(other *dropSummary, records []wire.HistoryRecord) {
	e.unite(other, records)
	e.trimToLimits()
}

// mergeCopy is merge for records that come from one log, and therefore include no retries of each
// other.
func (e logEditor) mergeCopy(other *dropSummary, records []wire.HistoryRecord) {
	if len(e.records) == 0 {
		e.records = slices.Grow(e.records, len(records))
		e.hasNoRetries = true
	} else if slices.Equal(e.records, records) { // a read merges this node's copy in both rounds
		records = nil
	}
	e.merge(other, records)
}

// unite is merge without the limits.
func (e logEditor) unite(other *dropSummary, records []wire.HistoryRecord) {
	if other != nil {
		e.mergeDropSummary(other)
	}
	for _, r := range records {
		e.add(r)
	}

	// Cleared events are added first, so that they replace their retries.
	if m := e.dropSummary; m != nil && m.clearedAt != 0 {
		if len(e.records) > 0 && m.wasCleared(e.records[0]) {
			e.defersDeletions = false // a clear must free space on a full disk
			e.dropIf(m.wasCleared)
		}
		m.resetBoundsBeforeClear()
	}
}

func (e logEditor) mergeDropSummary(other *dropSummary) {
	m := e.ensureDropSummary()
	m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, other.evictedUpToTimestamp)
	m.clearedAt = max(m.clearedAt, other.clearedAt)

	// The other copy had lower limits, so the events that it has trimmed may belong in this log.
	// Reads have to report them.
	if !other.trimAppliesUnder(e.limits) {
		m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, other.lastTrimmed.timestamp)
		return
	}

	if other.lastTrimmed.compare(m.lastTrimmed) > 0 {
		m.lastTrimmed = other.lastTrimmed
		m.eventLimit = other.eventLimit
		m.byteLimit = other.byteLimit
	}

	for _, s := range other.droppedSequences {
		e.renewIfMisdated(&s)
		if s.expiresAt < e.wallMillis && !e.isRead { // it still identifies the retries from before a jump of the clock
			e.dropLateRetries(s, s.expiresAt)
		} else if m.addDroppedSequence(s) {
			e.dropLateRetries(s, math.MaxInt64)
		}
	}
}

// renewIfMisdated renews an expired entry whose publication is recent by the ordering clock. A node
// with a slow wall clock has created such an entry.
func (e logEditor) renewIfMisdated(s *lastDroppedPublication) {
	if s.expiresAt < e.wallMillis && !hasExpired(s.timestamp-e.clockLead, droppedSequenceRetention, e.wallMillis) {
		s.expiresAt = e.wallMillis + droppedSequenceRetention.Milliseconds()
	}
}

// add inserts a record, unless it is a retry of a dropped publication. If the log has a retry or
// the original of the same publication, only the earlier of the two is stored.
func (e logEditor) add(r wire.HistoryRecord) {
	i, found := e.findRecord(r)
	if found {
		e.breakTie(i, r)
		return
	}
	if s := e.dropSummary.droppedSequenceCovering(r); s != nil {
		e.reportIfMaybeOriginal(r, *s)
		e.reportRejection(r)
		return
	}

	same := -1
	if !e.hasNoRetries {
		same = e.indexOf(r.Key)
	}
	switch {
	// The stored attempt sorts after r, so r is the original. Keeping the earlier one makes all
	// copies choose the same.
	case same >= i:
		if e.onRetryReplaced != nil {
			e.onRetryReplaced(e.key, e.records[same].Stamp, r.Stamp)
		}
		e.removeAt(same)
	case same >= 0:
		if e.defersDeletions {
			e.reportRejection(r)
		}
		return
	}

	e.records = slices.Insert(e.records, i, r)
	e.payloadBytes += len(r.Frame)
	e.checksum += positionOf(r).hash()
	if e.changeListener != nil {
		e.changeListener.EventAdded(e.key, r)
	}

	e.releases.account(&r, 1)
	e.countRepeat(&r)
	if isRelease(&r) {
		e.dropReplacedReleases(r)
	}
}

// breakTie chooses between r and the record at index i, which has the same position. They are
// usually the same record, but two nodes can also stamp their attempts at one publication in the
// same microsecond. Each frame names its node, so all copies choose the same attempt by keeping the
// lower frame. The time cannot decide, because each copy may redate it.
func (e logEditor) breakTie(i int, r wire.HistoryRecord) {
	stored := &e.records[i]
	if r.Key != stored.Key || r.Frame >= stored.Frame {
		return
	}

	e.payloadBytes += len(r.Frame) - len(stored.Frame)
	e.releases.account(stored, -1)
	e.releases.account(&r, 1)
	e.repeats.account(stored, -1)
	e.countRepeat(&r)
	*stored = r
	if e.changeListener != nil {
		e.changeListener.EventRewritten(e.key, r)
	}
}

// dropLateRetries drops the stored retries of the publications that s covers, up to a wall-clock
// time. There rarely are any, so it rewrites the log only after a search has found one.
func (e logEditor) dropLateRetries(s lastDroppedPublication, untilMillis int64) {
	isRetry := func(r wire.HistoryRecord) bool { return s.coversRecord(r) && publishedAt(r) <= untilMillis }
	for i := range e.records {
		if r := &e.records[i]; r.Key.Sequence == s.Sequence && isRetry(*r) {
			for _, retry := range e.removeIf(isRetry) {
				e.reportIfMaybeOriginal(retry, s)
			}
			return
		}
	}
}

// reportIfMaybeOriginal counts r, which s covers, as evicted unless it is certainly a retry.
func (e logEditor) reportIfMaybeOriginal(r wire.HistoryRecord, s lastDroppedPublication) {
	if !s.provesRetry(r) && !IsExpired(r, e.limits, e.wallMillis) {
		e.markEvicted(r.Stamp)
	}
}

// trimToLimits drops the oldest events while the log exceeds its limits. The event that crosses the
// byte limit stays, hidden from readers, so that older and smaller events from an outdated disk
// cannot fit again.
func (e logEditor) trimToLimits() {
	// The limits were raised, so the trimmed events would fit now, and count as evicted.
	if m := e.dropSummary; m != nil && !m.trimAppliesUnder(e.limits) {
		*m = dropSummary{
			Bounds: Bounds{
				evictedUpToTimestamp: max(m.evictedUpToTimestamp, m.lastTrimmed.timestamp),
				clearedAt:            m.clearedAt,
			},
		}
	}

	limits := e.limits
	if e.isPartial {
		limits = largestLimits
	}

	for e.exceeds(limits) {
		i := e.firstInReadOrder()
		r := &e.records[i]
		space := e.withSpaceForRepeats(limits)
		if e.eventCount() <= space.Events && e.eventBytes()-r.LimitedBytes() <= space.Bytes && !isRelease(r) {
			return
		}
		e.trimAt(i)
	}
}

// trimAt drops the event at the index that firstInReadOrder has returned, and advances
// Bounds.lastTrimmed.
func (e logEditor) trimAt(i int) {
	m := e.ensureDropSummary()
	r := e.records[i]

	if p := (logPosition{timestamp: e.records[0].Stamp}); p.compare(m.lastTrimmed) > 0 {
		m.lastTrimmed = p
		m.eventLimit = e.limits.Events
		m.byteLimit = e.limits.Bytes
	}
	// Unless r is a repeat, it is either a late retry, or the predecessor of an event that a slow
	// clock has stamped.
	if i > 0 && !r.IsRepeat() {
		e.markEvicted(r.Stamp)
	}

	e.removeAt(i)
	if r.Key.Sequence != 0 {
		m.addDroppedSequence(lastDroppedPublicationOf(r, e.dropTimeOf(r)))
	}
}

// evictOldest drops the oldest event of this copy only.
func (e logEditor) evictOldest() {
	r := e.records[0]
	e.markEvicted(r.Stamp)
	e.removeAt(0)
	e.markSequenceDropped(r)
}

func (e logEditor) markEvicted(timestamp int64) {
	m := e.ensureDropSummary()
	m.evictedUpToTimestamp = max(m.evictedUpToTimestamp, timestamp)
}

// removeExpired drops the expired events and the expired entries of the dropSummary. It affects
// only this copy, so that a node with a wrong clock cannot erase the other copies.
func (e logEditor) removeExpired() {
	if m := e.dropSummary; m != nil {
		for i := range m.droppedSequences {
			e.renewIfMisdated(&m.droppedSequences[i])
		}
		m.droppedSequences = slices.DeleteFunc(m.droppedSequences, func(s lastDroppedPublication) bool {
			return s.expiresAt < e.wallMillis
		})
		if len(m.droppedSequences) == 0 {
			m.droppedSequences = nil
		}

		if clearHasExpired(m.clearedAt, e.limits, e.wallMillis) {
			m.clearedAt = 0
		}
		// The expiry of a later event says nothing about the evicted ones, because its clock may
		// have been wrong.
		if hasExpired(m.evictedUpToTimestamp, e.limits.MaxAge, e.wallMillis) {
			m.evictedUpToTimestamp = 0
		}
	}

	if e.limits.MaxAge != 0 {
		e.dropIf(func(r wire.HistoryRecord) bool { return IsExpired(r, e.limits, e.wallMillis) })
	}
}

// dropIf drops the matching events, and remembers them so that their retries are discarded.
func (e logEditor) dropIf(drop func(wire.HistoryRecord) bool) {
	for _, r := range e.removeIf(drop) {
		e.markSequenceDropped(r)
	}
}

// markSequenceDropped records that the x_once publication r was dropped. The entry does not cover
// the sequence's earlier publications that the log still has. Their timestamps are later than that
// of r if a slow clock has stamped r.
func (e logEditor) markSequenceDropped(r wire.HistoryRecord) {
	if r.Key.Sequence == 0 {
		return
	}

	s := lastDroppedPublicationOf(r, e.dropTimeOf(r))
	for i := range e.records {
		if x := &e.records[i]; x.Key.Sequence == s.Sequence && x.Key.N < s.N {
			s.timestamp = max(s.timestamp, x.Stamp)
		}
	}

	e.ensureDropSummary().addDroppedSequence(s)
}

// dropTimeOf returns the wall-clock time at which r has just been dropped. The node's own time is
// not enough, because it is far behind while the node starts (see Host.WallMillis), and the record
// of the drop would then expire at once.
func (e logEditor) dropTimeOf(r wire.HistoryRecord) int64 {
	return max(e.wallMillis, publishedAt(r), e.changedAt())
}

func (e logEditor) removeAt(i int) {
	e.accountRemoval(e.records[i], false)
	e.records = slices.Delete(e.records, i, i+1)
}

func (e logEditor) removeIf(remove func(wire.HistoryRecord) bool) (removed []wire.HistoryRecord) {
	e.records = slices.DeleteFunc(e.records, func(r wire.HistoryRecord) bool {
		if !remove(r) {
			return false
		}
		e.accountRemoval(r, false)
		removed = append(removed, r)
		return true
	})
	return removed
}

// removeHandedOver removes the n oldest events, which continue to exist on the topic's replicas.
func (e logEditor) removeHandedOver(n int) {
	for _, r := range e.records[:n] {
		e.accountRemoval(r, true)
	}
	e.records = slices.Delete(e.records, 0, n)
}

// accountRemoval updates the log's size and checksum for a record that the caller removes, and
// reports the removal to the ChangeListener.
func (e logEditor) accountRemoval(r wire.HistoryRecord, handedOver bool) {
	e.payloadBytes -= len(r.Frame)
	e.releases.account(&r, -1)
	e.repeats.account(&r, -1)
	e.checksum -= positionOf(r).hash()
	e.reportRemoval(r, handedOver)
}

// reportRejection reports the removal of a record that has not entered the log, because it may have
// been loaded from this node's disk. A deferred deletion is paired with an addition, or a failing
// disk would preserve every retry.
func (e logEditor) reportRejection(r wire.HistoryRecord) {
	if e.defersDeletions && e.changeListener != nil {
		e.changeListener.EventAdded(e.key, r)
	}
	e.reportRemoval(r, false)
}

func (e logEditor) reportRemoval(r wire.HistoryRecord, handedOver bool) {
	switch {
	case e.changeListener == nil:
		return
	case e.defersDeletions:
		e.changeListener.EventSuperseded(e.key, r)
	default:
		e.changeListener.EventDropped(e.key, r, handedOver)
	}
}

func (e logEditor) ensureDropSummary() *dropSummary {
	if e.dropSummary == nil {
		e.dropSummary = new(dropSummary)
	}
	return e.dropSummary
}
