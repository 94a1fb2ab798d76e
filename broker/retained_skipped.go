package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A client with x_stored_value skips a live event whose version is lower than that of its value.
// Usually the higher version is also the stored one. This file finds the cases in which it is not,
// so that the follower needs a correction although the stored event is the last one sent to it:
//
//   - The higher value was lost with its node, or was a retry that the tables have ignored.
//   - The follower has the higher value from an earlier session or check (missingValues).
//   - The tables have stored the event with another version than that of the live one, which the
//     worker may have lowered (retained_retries.go).
//
// A client that has not skipped the event discards the correction, and takes only its version.

// noteVersion is called for each live value that a subscriber gets.
func (t *topicCheck) noteVersion(value lastValue) {
	if value.version > t.highest.version {
		t.highest = value
	}
}

// mayBeSkipped reports whether mayHaveSkipped can be true for a check whose common value is stored.
func (v *retainedValues) mayBeSkipped(t *topicCheck, stored *topics.RetainedEvent) bool {
	return t.common.version != stored.Clock || t.highest.version > stored.Clock ||
		v.missingValues.Get(subscriberTopic{topic: topics.Hash(t.topic)})
}

// mayHaveSkipped reports whether a follower may have kept a value with a higher version instead of
// its last live one. If that value is known, it becomes x.last, so that the check waits for it.
func (v *retainedValues) mayHaveSkipped(x *comparison) bool {
	if !x.wantsStored() || x.stored == nil || !x.last.isLive {
		return false
	}

	// The correction of a testament is an ordinary event, which needs a new id.
	if x.last.version == 0 {
		if x.last.id != x.stored.ID || !v.isMissing(x) {
			return false
		}
		x.last = unknownValue
		x.last.isTestament = true
		return true
	}

	highest := x.check.highest
	if highest.version > max(x.last.version, x.stored.Clock) {
		x.last = highest
		return true
	}
	return x.last.id == x.stored.ID && (x.last.version != x.stored.Clock || v.isMissing(x))
}

// versionDetails returns the details _ver and _original of a retained publication. A testament can
// follow its session's last value before the table has that, and must not appear to be older.
func (v *retainedValues) versionDetails(realm *route.Realm, f *wire.Frame) (version, original uint64) {
	version = v.versionForFollowers(realm, f)
	if version == 0 && f.Kind == wire.PublishTestament {
		if t := v.checks[topicKey{realm, wamp.UnsafeString(f.URI)}]; t != nil {
			version = t.highest.version
		}
	}
	return realm.VersionDetails(f, version)
}
