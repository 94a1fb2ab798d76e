package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/route"
)

// historyChecker checks reads of histories with per_topic against the operation log
// (topics_log.go). It does not compute what a history contains, because the order of concurrent
// events is open. It checks instead that some order explains the result:
//
//   - Every result has each event once, in its sequence's order, within the limits, and neither
//     cleared nor expired.
//   - In a result without a notice, an event that was acknowledged before another one was sent
//     precedes it.
//   - A result without a notice lacks an acknowledged event only if it is full of events that may
//     be newer. Each publication counts once, however often it was retried.
//   - A result without a notice does not span an event that was too large for the history.
//   - A notice has a cause.
//
// The exceptions and causes are in the doc.go of internal/cluster/pertopic and
// internal/cluster/roll.
type historyChecker struct {
	limits          route.TopicLimits
	counters        *topicCounters
	reportViolation func(format string, args ...any)
}

func (h *historyRead) order() eventOrder {
	return eventOrder{clockWasSkewed: h.clockWasSkewed, missesHolder: h.missesHolder}
}

// checkRead checks the result of a read.
func (c *historyChecker) checkRead(x *historyRead) {
	areValid := c.checkEventsAreValid(x)
	if !areValid {
		return
	}

	c.checkSequenceOrder(x)
	c.checkNoneRemoved(x)
	if x.notice != noticeNone {
		c.checkNotice(x)
		return
	}

	c.counters.ReadsChecked++
	countIf(&c.counters.ReadsCheckedInTrouble, x.mayBeIncomplete)
	countIf(&c.counters.CursorsChecked, x.cursor != nil)
	c.checkTimestamps(x)
	c.checkComplete(x)
	c.checkOmissions(x)
}

// checkOmissions checks that newer events have displaced each oversized one from a result without a
// notice.
func (c *historyChecker) checkOmissions(x *historyRead) {
	if x.clockWasSkewed || x.missesHolder {
		return
	}

	for _, e := range x.topic.events {
		// The simulator does not track the copies of a mark, so any later fault may have lost them.
		mayBeLost := x.mayBeIncomplete || x.lastFaultAt >= e.firstSentAt
		if !e.isOversized || !e.wasAckedBefore(x.sentAt) || mayBeLost || e.mayBeCleared() ||
			c.mayHaveExpired(e, x.receivedAt) {
			continue
		}

		frontier := x.order().frontierOf(e)
		followsReturned := slices.ContainsFunc(x.returned, func(r returnedEvent) bool {
			return !r.isLive && frontier.follows(r.historyEvent)
		})
		isCutOff := x.cursor != nil || (x.limit > 0 && len(x.returned) == x.limit) ||
			c.mayBeDisplaced(e, x.order(), true)
		if followsReturned || (x.cursor != nil && frontier.follows(x.cursor)) || !isCutOff {
			c.reportViolation("%v has no notice, but spans the oversized %v: %v", x, e, x.payloadIndexes())
			return
		}
	}
}

// checkEventsAreValid reports whether the result has only recordable events of its topic, each once
// and within the limits.
func (c *historyChecker) checkEventsAreValid(x *historyRead) bool {
	bytes := 0
	for i, e := range x.returned {
		isDuplicate := slices.ContainsFunc(x.returned[:i], func(r returnedEvent) bool {
			return r.historyEvent == e.historyEvent
		})
		if isDuplicate || e.topic != x.topic || e.isOversized || e.historyEvent == x.cursor {
			c.reportViolation("%v returns %v, which is a duplicate, oversized or of another topic: %v",
				x, e, x.payloadIndexes())
			return false
		}
		bytes += e.minBytes()
	}

	exceedsRequest := x.limit > 0 && len(x.returned) > x.limit
	exceedsHistory := x.limit == 0 && c.exceedsLimits(len(x.returned), bytes)
	if exceedsRequest || exceedsHistory {
		c.reportViolation("%v exceeds the limits: %v", x, x.payloadIndexes())
		return false
	}
	return true
}

func (c *historyChecker) checkSequenceOrder(x *historyRead) {
	latest := map[*eventSequence]*historyEvent{}
	if x.cursor != nil && x.notice == noticeNone {
		latest[x.cursor.sequence] = x.cursor
	}

	for _, e := range x.returned {
		previous := latest[e.sequence]
		if previous != nil && previous.number > e.number {
			c.reportViolation("%v returns %v after %v: %v", x, e, previous, x.payloadIndexes())
			return
		}
		countIf(&c.counters.OrdersChecked, previous != nil)
		latest[e.sequence] = e.historyEvent
	}
}

// checkPublicationOrder checks the order of the events of different sequences. Live events are in
// the order of their arrival.
func (c *historyChecker) checkPublicationOrder(x *historyRead) {
	var newest *historyEvent // of the events so far, the one that must follow the most others
	for _, e := range x.returned {
		switch {
		case e.isLive:
		case newest != nil && x.order().recordedBy(e.historyEvent)+orderTolerance < newest.orderedAfter:
			c.reportViolation("%v returns %v after %v, which was published later: %v", x, e, newest, x.payloadIndexes())
			return
		case newest == nil || e.orderedAfter > newest.orderedAfter:
			newest = e.historyEvent
		}
	}
}

// checkNoneRemoved checks that no returned event has expired or was cleared.
func (c *historyChecker) checkNoneRemoved(x *historyRead) {
	lastClear := x.topic.lastClearBefore(x.sentAt)
	countIf(&c.counters.ClearsChecked, lastClear != nil)

	checksAge := c.limits.MaxAge != 0 && x.clockError == 0
	oldestAllowed := x.sentAt - maxRequestFlightTime - int64(c.limits.MaxAge)
	for _, e := range x.returned {
		switch {
		case e.isLive:
		case checksAge && e.timestamp < oldestAllowed:
			c.reportViolation("%v returns %v, which has expired", x, e)
		case lastClear == nil || !e.wasAckedBefore(lastClear.sentAt):
		case x.mayMissClear(lastClear, e.historyEvent):
			c.counters.ExcusedMarksLost++
		default:
			c.reportViolation("%v returns %v, which was cleared: %v", x, e, x.payloadIndexes())
		}
	}
}

// mayMissClear reports whether the nodes that responded to a read may have a cleared event, and no
// record of its removal.
func (h *historyRead) mayMissClear(clear *historyClearCall, e *historyEvent) bool {
	wasRetried := e.attemptCount > 1 && e.lastSentAt+maxRecordDelay > clear.sentAt
	if h.order().mayBeForgotten(e) || (wasRetried && h.topic.emptiedAt >= e.firstSentAt) {
		return true
	}

	return h.notice == noticeUnreachable && (wasRetried || h.lastDiskLoadAt > clear.sentAt || clear.wasInterrupted)
}

// checkTimestamps checks that each event is dated between its first attempt and its
// acknowledgement. A later timestamp means that a retry was recorded as a new event.
func (c *historyChecker) checkTimestamps(x *historyRead) {
	for _, e := range x.returned {
		mayBeDatedByRetry := e.hasUncertainOrder && e.attemptCount > 1
		switch {
		case e.isLive || e.clockError != 0:
		case e.timestamp < e.firstSentAt-wallClockTolerance:
			c.reportViolation("%v dates %v %v before its publication", x, e, time.Duration(e.firstSentAt-e.timestamp))
		case e.timestamp > x.order().recordedBy(e.historyEvent)+wallClockTolerance && !mayBeDatedByRetry:
			c.reportViolation("%v returns a late copy of %v, dated %v after its publication: %v",
				x, e, time.Duration(e.timestamp-e.firstSentAt), x.payloadIndexes())
		default:
			countIf(&c.counters.RetriesChecked, e.ackedAt != 0 && e.lastSentAt > e.ackedAt)
		}
	}
}

// mayHaveExpired reports whether an event may have exceeded max_age at the given time.
func (c *historyChecker) mayHaveExpired(e *historyEvent, at int64) bool {
	return c.limits.MaxAge != 0 && (e.clockError < 0 || e.firstSentAt+int64(c.limits.MaxAge)-wallClockTolerance <= at)
}

// mayHaveRetryOfExpiredEvent reports whether a read falls between the expiry of an event and that
// of its retry. A node that has only the retry cannot tell it from an original that a wrong clock
// has stamped, for which the manual promises the notice evicted.
func (c *historyChecker) mayHaveRetryOfExpiredEvent(x *historyRead) bool {
	return slices.ContainsFunc(x.topic.events, func(e *historyEvent) bool {
		retryExpiresAt := e.lastSentAt + int64(c.limits.MaxAge) + wallClockTolerance
		return e.attemptCount > 1 && c.mayHaveExpired(e, x.receivedAt) && x.sentAt < retryExpiresAt
	})
}

// isGuaranteed reports whether only the history's size limits or a fault can have removed an event
// that a read may return.
func (c *historyChecker) isGuaranteed(e *historyEvent, x *historyRead) bool {
	return e.wasAckedBefore(x.sentAt) && !e.isOversized && !c.mayHaveExpired(e, x.receivedAt) && !e.mayBeCleared()
}

func (c *historyChecker) exceedsLimits(events, bytes int) bool {
	return events > c.limits.Events || bytes > c.limits.Bytes
}

// checkComplete checks a result without a notice for missing events, and then for its order.
func (c *historyChecker) checkComplete(x *historyRead) {
	if c.limits.MaxAge != 0 && x.clockError > 0 { // every event may look expired to the reader's node
		c.counters.ExcusedClock++
		return
	}

	for _, e := range x.returned {
		countIf(&c.counters.EventsChecked, c.isGuaranteed(e.historyEvent, x))
	}

	missing, problem := c.findMissing(x, x.mayBeLost)
	if missing != nil {
		c.reportViolation("%v has no notice, but lacks %v %s: %v", x, missing, problem, x.payloadIndexes())
		return
	}

	c.checkPublicationOrder(x)

	// Count the reads that pass only because a fault excuses a loss.
	lost, _ := c.findMissing(x, neverLost)
	if lost != nil {
		c.counters.ExcusedLoss++
		surviving, _ := c.findMissing(x, func(e *historyEvent) bool { return e.holders == 0 })
		countIf(&c.counters.ExcusedLossWithCopy, surviving != nil)
	}
}

func neverLost(*historyEvent) bool { return false }

// findMissing returns a guaranteed event whose absence from the result the history's limits do not
// explain, and the reason. It returns nil if there is none.
func (c *historyChecker) findMissing(
	x *historyRead,
	mayBeLost func(*historyEvent) bool,
) (_ *historyEvent, problem string) {
	var missing, optional []*historyEvent
	for _, e := range x.topic.events {
		switch {
		case e.isOversized || e == x.cursor || x.contains(e):
		case c.isGuaranteed(e, x) && !mayBeLost(e):
			missing = append(missing, e)
		default:
			optional = append(optional, e)
		}
	}
	if len(missing) == 0 {
		return nil, ""
	}

	// The limits remove the oldest events, so no missing event may follow a returned one.
	frontier := x.order().frontierOf(missing...)
	if x.cursor != nil && frontier.follows(x.cursor) {
		return x.firstAfter(x.cursor, missing), "after the cursor"
	}

	events := 0
	bytes := 0
	for _, e := range x.returned {
		if !e.isLive && frontier.follows(e.historyEvent) {
			return x.firstAfter(e.historyEvent, missing), "after " + e.String()
		}
		events++
		bytes += e.maxBytes()
	}

	newest := missing[len(missing)-1]
	switch {
	case x.cursor != nil:
		return nil, ""
	case x.limit > 0 && events == x.limit && !x.hasMore:
		return newest, "and the detail more"
	case x.limit > 0 && events == x.limit:
		return nil, ""
	}

	// The newest missing event must not fit. Events that may have been in the history without being
	// guaranteed count too.
	for _, e := range optional {
		if !frontier.follows(e) {
			events++
			bytes += e.maxBytes()
		}
	}

	isFull := slices.ContainsFunc(missing, func(e *historyEvent) bool {
		return !frontier.follows(e) && c.exceedsLimits(events+1, bytes+e.maxBytes())
	})
	if isFull {
		c.counters.FullReadsChecked++
		return nil, ""
	}
	return newest, "although it fits"
}

// firstAfter returns the first of the events that must be ordered after e.
func (h *historyRead) firstAfter(e *historyEvent, events []*historyEvent) *historyEvent {
	return events[slices.IndexFunc(events, func(later *historyEvent) bool {
		frontier := h.order().frontierOf(later)
		return frontier.follows(e)
	})]
}

// mayBeDisplaced reports whether the events that may be newer than e fill the history. With
// countRetries, every recent attempt counts, as it does on a node that has not received the
// original yet.
func (c *historyChecker) mayBeDisplaced(e *historyEvent, order eventOrder, countRetries bool) bool {
	frontier := order.frontierOf(e)

	events := 0
	bytes := 0
	for _, other := range slices.Backward(e.topic.events) {
		isRetry := countRetries && other.attemptCount > 1 && other.lastSentAt+maxRecordDelay >= e.orderedAfter
		if other.isOversized || (frontier.follows(other) && !isRetry) {
			continue
		}

		events++
		bytes += other.maxBytes()
		if c.exceedsLimits(events, bytes) {
			return true
		}
	}
	return false
}

// checkNotice checks that a notice has a cause. It counts the notice as needless if the result
// lacks no event.
func (c *historyChecker) checkNotice(x *historyRead) {
	notices := &c.counters.ReadsEvicted
	needless := &c.counters.NeedlessEvicted
	switch {
	case x.notice == noticeUnreachable && !x.mayBeIncomplete:
		c.reportViolation("%v has the notice unreachable, although there is no fault", x)
		return
	case x.notice == noticeUnreachable:
		notices = &c.counters.ReadsIncomplete
		needless = &c.counters.NeedlessUnreachable
	case x.cursor != nil && c.mayLackCursor(x):
		c.counters.CursorsUnknown++
		return
	case !c.mayHaveDroppedEarly(x):
		c.reportViolation("%v has the notice evicted without a recent eviction, retry or fault: %v",
			x, x.payloadIndexes())
		return
	}

	*notices++
	missing, _ := c.findMissing(x, neverLost)
	countIf(needless, missing == nil)
}

// mayLackCursor reports whether the history may no longer have the event of after_publication.
func (c *historyChecker) mayLackCursor(x *historyRead) bool {
	mayLookExpired := c.limits.MaxAge != 0 && x.clockError > 0
	return !c.isGuaranteed(x.cursor, x) || x.mayBeLost(x.cursor) || mayLookExpired ||
		c.mayBeDisplaced(x.cursor, x.order(), false)
}

// mayHaveDroppedEarly reports whether an eviction, a retry, a fault or its own size may have removed
// an event that would still be in the history. Such a cause ends when the events published since
// then exceed the limits.
func (c *historyChecker) mayHaveDroppedEarly(x *historyRead) bool {
	causeAt := max(x.topic.evictedAt, x.topic.lastRetryAt, x.lastFaultAt)
	for _, e := range x.topic.events {
		if e.isOversized {
			causeAt = max(causeAt, x.order().recordedBy(e)-maxRequestFlightTime, e.lastSentAt)
		}
	}
	if causeAt == 0 {
		return false
	}

	events := 0
	bytes := 0
	for _, e := range slices.Backward(x.topic.events) {
		if e.firstSentAt <= causeAt+maxRequestFlightTime {
			break
		}
		if c.isGuaranteed(e, x) && !e.hasUncertainOrder && !x.mayBeLost(e) {
			events++
			bytes += e.minBytes()
		}
	}

	return !c.exceedsLimits(events, bytes)
}

// checkReadsAgree checks that complete reads of one topic return the same events on all nodes of an
// idle cluster.
func (c *historyChecker) checkReadsAgree(reads []*historyRead, now int64) {
	unexpired := func(x *historyRead) []returnedEvent {
		return slices.DeleteFunc(slices.Clone(x.returned), func(e returnedEvent) bool {
			return c.mayHaveExpired(e.historyEvent, now)
		})
	}

	reads = slices.DeleteFunc(reads, func(x *historyRead) bool {
		return x.notice != noticeNone || (c.limits.MaxAge != 0 && x.clockError != 0)
	})
	for i := 1; i < len(reads); i++ {
		c.counters.AgreementsChecked++
		if difference := firstDifference(unexpired(reads[0]), unexpired(reads[i])); difference != "" {
			c.reportViolation("%v returns %v, but %v returns %v: %s",
				reads[0], reads[0].payloadIndexes(), reads[i], reads[i].payloadIndexes(), difference)
		}
	}
}

// firstDifference describes where two results begin to differ. It returns "" if they agree.
func firstDifference(first, second []returnedEvent) string {
	for i := range min(len(first), len(second)) {
		a, b := first[i], second[i]
		switch {
		case a.historyEvent != b.historyEvent:
			return fmt.Sprintf("the first has %v where the second has %v", a, b)
		case a.timestamp != b.timestamp && a.clockError == 0: // each copy corrects a wrong clock's time by itself
			return fmt.Sprintf("the first dates %v at %v, and the second at %v",
				a, time.Duration(a.timestamp), time.Duration(b.timestamp))
		}
	}

	switch {
	case len(first) > len(second):
		return fmt.Sprintf("only the first has %v", first[len(second)])
	case len(second) > len(first):
		return fmt.Sprintf("only the second has %v", second[len(first)])
	}
	return ""
}
