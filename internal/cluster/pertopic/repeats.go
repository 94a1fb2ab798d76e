package pertopic

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// A publisher that leaves a cut-off node repeats its acknowledged publications. Each repeat is
// recorded at the end of the log, and moves back to its original when the partition ends. The events
// that it had displaced would then be missing. So a stored log has extra space for its repeats, and
// only a read counts them towards the limits.

// largestLimits bound every log.
var largestLimits = route.TopicLimits{Events: route.MaxTopicHistoryEvents, Bytes: route.MaxHistoryBytes}

// repeatTotals is the share of the repeats in a stored log.
type repeatTotals struct{ count, bytes int32 }

// account adds r to the totals if it is a repeat, or subtracts it if sign is -1.
func (t *repeatTotals) account(r *wire.HistoryRecord, sign int32) {
	if (sign > 0 || t.count > 0) && r.IsRepeat() && !isRelease(r) {
		t.count += sign
		t.bytes += sign * int32(r.LimitedBytes())
	}
}

// extend adds the totals to the limits.
func (t repeatTotals) extend(limits route.TopicLimits) route.TopicLimits {
	if t.count > 0 {
		limits.Events = min(limits.Events+int(t.count), largestLimits.Events)
		limits.Bytes = min(limits.Bytes+int(t.bytes), largestLimits.Bytes)
	}
	return limits
}

// withSpaceForRepeats returns the limits up to which the log stores events. A repeat that is the
// first event gets no extra space. Whether it stays thus depends only on the later events, so all
// copies decide alike.
func (l *eventLog) withSpaceForRepeats(limits route.TopicLimits) route.TopicLimits {
	later := l.repeats
	if later.count > 0 {
		later.account(&l.records[l.firstInReadOrder()], -1)
	}
	return later.extend(limits)
}

// countRepeat adds a new record to the log's repeatTotals.
func (e logEditor) countRepeat(r *wire.HistoryRecord) {
	if !e.isRead {
		e.repeats.account(r, 1)
	}
}
