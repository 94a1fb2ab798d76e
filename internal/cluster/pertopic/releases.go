package pertopic

import (
	"bytes"
	"slices"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// The held copy of an event is recorded as a wire.Release. Such a record is replicated, stored and
// trimmed like an event, but does not count towards the topic's limits. It replaces the earlier
// releases of the same users, so a run of copies leaves one record. A read applies the releases to
// the events, and does not return them.

// releaseTotals is the share of a list of records that does not count towards the topic's limits:
// the releases, and the events' lists of users who await one.
type releaseTotals struct{ count, bytes int32 }

// account adds the share of r to the totals, or subtracts it if sign is -1.
func (t *releaseTotals) account(r *wire.HistoryRecord, sign int32) {
	if isRelease(r) {
		t.count += sign
		t.bytes += sign * int32(len(r.Frame))
	} else {
		t.bytes += sign * int32(len(r.Frame)-r.LimitedBytes())
	}
}

func isRelease(r *wire.HistoryRecord) bool {
	_, ok := wire.ParseRelease(r)
	return ok
}

// eventCount and eventBytes return the amounts that count towards the topic's limits.
func (l *eventLog) eventCount() int { return len(l.records) - int(l.releases.count) }
func (l *eventLog) eventBytes() int { return l.payloadBytes - int(l.releases.bytes) }

// replacesRelease reports whether both records are releases, and the later one implies the earlier
// one.
func replacesRelease(later, earlier *wire.HistoryRecord) bool {
	if later.Key.N <= earlier.Key.N {
		return false
	}
	a, ok := wire.ParseRelease(earlier)
	if !ok {
		return false
	}
	b, ok := wire.ParseRelease(later)
	return ok && b.Covers(a.UpTo) && slices.EqualFunc(a.AuthIDs, b.AuthIDs, bytes.Equal)
}

// dropReplacedReleases removes the releases that the new release r replaces, or r itself if it
// arrives after its replacement.
func (e logEditor) dropReplacedReleases(r wire.HistoryRecord) {
	isReplaced := slices.ContainsFunc(e.records, func(x wire.HistoryRecord) bool { return replacesRelease(&x, &r) })
	e.removeIf(func(x wire.HistoryRecord) bool { return replacesRelease(&r, &x) || (isReplaced && x.Key == r.Key) })
}

// applyReleases removes the releases from the log of a read, and lifts the exclusions that they
// cover.
func (e logEditor) applyReleases() {
	if e.releases.count == 0 {
		return
	}

	var released wire.ReleaseSet
	for _, r := range e.removeIf(func(r wire.HistoryRecord) bool { return isRelease(&r) }) {
		release, _ := wire.ParseRelease(&r)
		released.Add(release)
	}

	for i := range e.records {
		r := &e.records[i]
		r.Frame = wire.LiftExclusion(r.Frame, func(authID []byte) bool {
			return released.Covers(r.Key, wamp.UnsafeString(authID))
		})
	}
}
