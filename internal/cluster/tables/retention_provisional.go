package tables

import "slices"

// The time of a retained event is provisional if the nodes' clocks had no majority. Such a time is
// one millisecond after the event's hybrid clock, which no other time is. Elements are
// immutable, so each node corrects only its own deadline. The tombstone then ends the event on the
// others.

// provisionalTimes is the state of Retention for such events.
type provisionalTimes struct {
	leadMillis    int64
	isProvisional bool
	needsRedating bool // such an event was scheduled since the last RedateFutureEvents
}

// SetStampLead specifies by how many milliseconds the time of new events is ahead of SetWall, and
// whether it is provisional.
func (ret *Retention) SetStampLead(millis int64, isProvisional bool) {
	ret.provisional.leadMillis = millis
	ret.provisional.isProvisional = isProvisional
}

func hasProvisionalTime(k *retainedEntry) bool {
	return !k.event.Void &&
		lifetimeOf(k.event).publishedAtMillis == int64(actualPublishClock(k.event)>>hybridClockCounterBits)+1
}

// RedateFutureEvents lets the events whose provisional time is later than wall age from wall, on
// which a majority agrees.
func (ret *Retention) RedateFutureEvents(wall int64) {
	if !ret.provisional.needsRedating {
		return
	}

	ret.provisional.needsRedating = false
	for _, k := range slices.Clone(ret.expiryQueue.entries) {
		if !hasProvisionalTime(k) {
			continue
		}
		published, expires := PublishAndExpiryTimes(k.realm, k.event)
		ret.expiryQueue.remove(k)
		k.expiresAt = min(k.expiresAt, wall+expires-published)
		ret.expiryQueue.add(k)
	}
}
