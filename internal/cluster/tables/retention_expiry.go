package tables

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A retained event has two deadlines, which each node computes independently:
//
//	expiry      its wall-clock time, plus the realm's retain_for or its own x_retain_for. Subscribers get it until then.
//	drop time   its hybrid clock, plus the realm's retain_for. By then every event that it replaces has expired too.
//
// Between the two, a tombstone takes the event's place. Without retain_for there is no drop time,
// and the tombstone stays. Expiry does not count from the hybrid clock, because one wrong wall
// clock can move the hybrid clock years ahead on all nodes.
//
// The format of elements is fixed, so the lifetime is appended to the node name, which only breaks
// ties:
//
//	node name | 0x01 | wall-clock time, 12 hex digits | x_retain_for, 12 hex digits
//
// The tombstone of an expired event adds 0x00 to that name. It thus sorts directly after the event,
// also on nodes of release 0.2. All nodes derive the same element, and the event's owner also owns
// the tombstone.

const (
	lifetimeSeparator = "\x01"
	lifetimeHexDigits = 12
	maxLifetimeMillis = 1<<(4*lifetimeHexDigits) - 1

	// maxExpiryBatchSize is the maximum number of events that one call of Expire handles, so that
	// the cluster loop can send heartbeats between calls.
	maxExpiryBatchSize = 256

	// MinValidWallMillis is the start of 2020 in Unix milliseconds. A wall clock that shows an
	// earlier time is assumed not to be set.
	MinValidWallMillis = 1_577_836_800_000
)

// retainedLifetime holds the times from which an event's expiry is computed, in milliseconds. It is
// zero if the publisher's node had no expiry for the event.
type retainedLifetime struct{ publishedAtMillis, retainForMillis int64 }

// newLifetime returns the lifetime of a local publication with that hybrid clock.
func (ret *Retention) newLifetime(r *route.Realm, retainFor int64, clock uint64) retainedLifetime {
	if r.RetainFor == 0 && retainFor == 0 {
		return retainedLifetime{}
	}

	published := ret.wallClockMillis + ret.provisional.leadMillis
	switch stampedAt := int64(clock >> hybridClockCounterBits); {
	case ret.provisional.isProvisional:
		published = stampedAt + 1
	case published < MinValidWallMillis:
		// The wall clock is not set, so use the hybrid clock, which is not behind any known event.
		published = stampedAt
	case published == stampedAt+1: // this time would count as provisional
		published = stampedAt
	}
	return retainedLifetime{min(published, maxLifetimeMillis), min(retainFor, maxLifetimeMillis)}
}

func (l retainedLifetime) appendTo(node string) string {
	if l == (retainedLifetime{}) {
		return node
	}
	return fmt.Sprintf("%s%s%0*x%0*x",
		node, lifetimeSeparator, lifetimeHexDigits, l.publishedAtMillis, lifetimeHexDigits, l.retainForMillis)
}

func lifetimeOf(e *topics.RetainedEvent) retainedLifetime {
	// Skip the other event's node name that sortDirectlyAfter may have put in front.
	own := e.Node[strings.LastIndex(e.Node, tieBreakSuffixSeparator)+1:]
	if _, digits, _ := strings.Cut(own, lifetimeSeparator); len(digits) == 2*lifetimeHexDigits {
		published, err1 := strconv.ParseUint(digits[:lifetimeHexDigits], 16, 64)
		retainFor, err2 := strconv.ParseUint(digits[lifetimeHexDigits:], 16, 64)
		if err1 == nil && err2 == nil {
			return retainedLifetime{int64(published), int64(retainFor)}
		}
	}
	return retainedLifetime{}
}

// isExpiryTombstone reports whether e is the tombstone of an expired event.
func isExpiryTombstone(e *topics.RetainedEvent) bool {
	return strings.HasSuffix(e.Node, tieBreakSuffixSeparator)
}

// PublishAndExpiryTimes returns when an event was published and when it expires, in wall-clock
// milliseconds. expires is 0 for never.
func PublishAndExpiryTimes(r *route.Realm, e *topics.RetainedEvent) (published, expires int64) {
	l := lifetimeOf(e)
	if l == (retainedLifetime{}) {
		l.publishedAtMillis = int64(actualPublishClock(e) >> hybridClockCounterBits)
	}
	if realm := r.RetainFor.Milliseconds(); realm != 0 && (l.retainForMillis == 0 || realm < l.retainForMillis) {
		l.retainForMillis = realm
	}

	if l.retainForMillis == 0 {
		return l.publishedAtMillis, 0
	}
	return l.publishedAtMillis, l.publishedAtMillis + l.retainForMillis
}

// dropTimeOf returns the wall-clock time after which an event or tombstone can be dropped entirely,
// or 0 for never.
func dropTimeOf(r *route.Realm, e *topics.RetainedEvent) int64 {
	if r.RetainFor == 0 {
		return 0
	}
	return int64(max(e.Clock, actualPublishClock(e))>>hybridClockCounterBits) + r.RetainFor.Milliseconds()
}

// SetWall sets the wall-clock time in milliseconds by which events expire. Nothing expires before
// the first call.
func (ret *Retention) SetWall(wall int64) {
	ret.wallClockMillis = wall
	ret.config.Realms.SetExpiryTime(wall)
}

// expiryOrDropTimeOf returns when an event expires or a tombstone is dropped, or 0 for never.
func expiryOrDropTimeOf(k *retainedEntry) int64 {
	if k.event.Void {
		return dropTimeOf(k.realm, k.event)
	}
	_, expires := PublishAndExpiryTimes(k.realm, k.event)
	return expires
}

func (ret *Retention) scheduleExpiry(k *retainedEntry) {
	ret.expiryQueue.remove(k)
	k.expiresAt = expiryOrDropTimeOf(k)
	if k.expiresAt != 0 {
		ret.expiryQueue.add(k)
		ret.provisional.needsRedating = ret.provisional.needsRedating || hasProvisionalTime(k)
	}
}

func (ret *Retention) isDueToExpire(k *retainedEntry) bool {
	return k.expiresAt != 0 && k.expiresAt <= ret.wallClockMillis
}

// ExpiresAt returns the wall-clock time at which Expire has work to do, or 0 for never.
func (ret *Retention) ExpiresAt() int64 {
	if ret.expiryQueue.Len() == 0 {
		return 0
	}
	return ret.expiryQueue.peek().expiresAt
}

// Expire handles up to maxExpiryBatchSize expired events and tombstones, and reports whether more
// have expired.
func (ret *Retention) Expire(out []Effect) (_ []Effect, more bool) {
	for n := 0; ret.expiryQueue.Len() > 0 && ret.isDueToExpire(ret.expiryQueue.peek()); n++ {
		if n == cmp.Or(ret.config.StepLimit, maxExpiryBatchSize) {
			return out, true
		}
		k := ret.expiryQueue.peek()
		out = ret.trimTombstones(k.realm, ret.expireEntry(k, out))
	}
	return out, false
}

// expireEntry replaces a retained event by its tombstone, or drops it entirely if the time from
// dropTimeOf has passed.
func (ret *Retention) expireEntry(k *retainedEntry, out []Effect) []Effect {
	r := k.realm
	e := k.event
	dropAt := dropTimeOf(r, e)
	if dropAt != 0 && dropAt <= ret.wallClockMillis {
		return ret.removeEntry(k, out)
	}

	element := string(wire.AppendRetained(nil, &wire.Element{
		Realm:             r.Name,
		HybridClock:       e.Clock,
		PublisherNodeName: e.Node + tieBreakSuffixSeparator,
		Frame:             tombstoneFrame(e.Body),
	}))
	tombstone := mustParseRetainedEvent(element)
	out = ret.setCurrentEvent(r, tombstone, element, out)
	tombstoneEntry := ret.entries[tombstone]
	tombstoneEntry.arrivedAt = k.arrivedAt

	isDroppedSoon := dropAt != 0 && dropAt-ret.wallClockMillis < unownedEventGracePeriod/int64(time.Millisecond)
	if !k.ownedLocally || !r.Served() || isDroppedSoon {
		// This node does not replicate the tombstone now. The node that owned the event normally
		// does. Failing that, a node takes the tombstone over later, unless it has been dropped by
		// then.
		ret.markUnowned(tombstoneEntry, ret.now, false)
		return out
	}

	tombstoneEntry.ownedLocally = true
	return ret.proposeSetChange(true, element, out)
}
