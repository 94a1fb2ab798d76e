package route

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// The version of a retained publication is a value of the HybridClock. The publisher's worker
// assigns it, the frame carries it, and the tables store it as topics.RetainedEvent.Clock. Of two
// values of a topic, the one with the higher version wins, with these exceptions:
//
//   - A retry of an x_once publication gets a new version, which the tables ignore if they know the
//     first attempt.
//   - A testament or a restored event is stored with the version of the event that it replaces. The
//     tables can also raise a version in this way
//     (internal/cluster/tables/retention_predecessors.go).
//   - The frame of a testament has no version.

// NextVersion returns the version of a publication of this node. now is a reading of the monotonic
// clock in nanoseconds.
func (r *Realms) NextVersion(now int64) uint64 {
	micros := uint64(max(r.historyClock.WallMicros(now), 0))
	return r.hybridClock.advance((micros/1e3)<<HybridClockCounterBits|(micros%1e3)<<versionStepBits, versionStepBits)
}

// VersionBefore returns the version from some milliseconds before the given one.
func VersionBefore(version, millis uint64) uint64 {
	return version - min(millis<<HybridClockCounterBits, version/2)
}

// PreviousVersion returns a version just below the given one, which clients can tell from it.
func PreviousVersion(version uint64) uint64 { return version - min(1<<versionStepBits, version/2) }

// FollowingVersion returns a version just above the given one, which clients can tell from it.
func FollowingVersion(version uint64) uint64 { return version + 1<<versionStepBits }

// ParseRetainedEvent decodes the publication of a stored event into f, with its version.
func ParseRetainedEvent(f *wire.Frame, e *topics.RetainedEvent) error {
	err := f.Parse(wamp.UnsafeBytes(e.Body))
	f.SetVersion(e.Clock)
	return err
}

// VersionDetails returns the details wamp.DetailVersion and wamp.DetailOriginal of a retained
// publication with the given version. original is 0 if the event does not have that detail. A
// testament has at least the version of the stored event.
func (r *Realm) VersionDetails(f *wire.Frame, version uint64) (detail, original uint64) {
	switch {
	case f.Flags&wire.FlagVersioned != 0:
		original = f.OriginalID
	case f.Kind == wire.PublishTestament:
		if e := r.Retained().Of(wamp.UnsafeString(f.URI)).Latest(); e != nil {
			version = max(version, e.Clock)
		}
	default:
		return wamp.UnknownVersion, 0
	}
	return min(max(version>>versionStepBits, wamp.UnknownVersion+1), wamp.MaxID-1), original
}
