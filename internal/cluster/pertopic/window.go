package pertopic

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// A replica trims an event because newer ones fill its log. Those can turn out to be retries, which
// then move to the place of their originals or are discarded. The trimmed event would then fit
// again, but it is gone. No bounded log can avoid that, so a read detects it: the events after
// Bounds.lastTrimmed must still fill the log.

// expiryToleranceMillis allows for the differences between the nodes' readings of the clocks.
// Within that time, trimmed events could otherwise appear to outlive the events that displaced
// them.
const expiryToleranceMillis = 100

// mayLackTrimmedEvents reports whether an event that was trimmed, up to the given position, might
// fit the log's limits.
func (e logEditor) mayLackTrimmedEvents(trimmed logPosition) bool {
	if trimmed == (logPosition{}) {
		return false
	}

	later := e.recordsSince(trimmed.timestamp)
	count := 0
	bytes := 0
	for i := range later {
		if e.releases.count == 0 || !isRelease(&later[i]) {
			count++
			bytes += later[i].LimitedBytes()
		}
	}
	if count >= e.limits.Events || bytes > e.limits.Bytes {
		return false
	}

	earlier := e.records[:len(e.records)-len(later)]
	// An older event from another copy is still valid, so the trimmed ones may have left a hole
	// after it.
	if slices.ContainsFunc(earlier, func(r wire.HistoryRecord) bool { return !IsExpired(r, e.limits, e.wallMillis) }) {
		return true
	}

	// Release 0.4 also trims the event that crosses the byte limit, so its logs need not be full.
	return !trimmed.isFromRelease04() && !e.trimHasExpired(trimmed)
}

// trimHasExpired reports whether the events that were trimmed up to a position would have expired
// by now.
func (e logEditor) trimHasExpired(trimmed logPosition) bool {
	return hasExpired(trimmed.timestamp-e.clockLead, e.limits.MaxAge, e.wallMillis+expiryToleranceMillis)
}

// reduceToWindow leaves the events that a reader gets, in their order. The log must not be edited
// afterwards.
func (e logEditor) reduceToWindow() {
	e.isPartial = false
	e.trimToLimits()
	// A stored log keeps the event that crosses the byte limit, but readers do not get it.
	if e.exceeds(e.limits) {
		e.trimAt(e.firstInReadOrder())
	}

	e.removeExpired()
	e.applyReleases()
	sortOnceSequenceEvents(e.records)
}
