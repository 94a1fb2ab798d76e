package wire

import (
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The PostgreSQL relay excludes the users with a pending recheck from an event, and later publishes
// a held copy for which only they are eligible. Histories store the event once. The copy only lifts
// the exclusion.
//
// The encoding of stored frames cannot change, so a copy has a spare bit of Filter.Has, and the
// original's OnceSequencePosition.N in the otherwise unused Filter.Exclude. Older nodes preserve
// and ignore both.
const isHeldCopy topics.Lists = 1 << 6

// MarkAsHeldCopy makes f the held copy of the publication of its publisher sequence whose
// OnceSequencePosition.N is n.
func (f *Frame) MarkAsHeldCopy(n uint64) {
	f.Filter = topics.Filter{
		Has:            isHeldCopy | topics.HasEligibleAuthID,
		Exclude:        []uint64{n},
		EligibleAuthID: f.Filter.EligibleAuthID,
	}
	f.Filter.Sort()
}

// temporaryBytes returns topics.Filter.TemporaryBytes for an encoded publication, without
// allocating.
func temporaryBytes(frame string) int {
	r := Reader{Unread: wamp.UnsafeBytes(frame)}
	if !r.readFrameKind().Publishes() {
		return 0
	}

	if r.readPublicationFlags()&flagFilter == 0 || topics.Lists(r.ReadUint(0xff))&topics.ExcludesTemporarily == 0 {
		return 0
	}

	r.ReadIDs(nil, maxFilterItems)
	r.ReadIDs(nil, maxFilterItems)
	count := r.ReadArrayLength(maxFilterItems)
	before := len(r.Unread)
	for range count {
		r.ReadText()
	}
	if r.HasFailed {
		return 0
	}
	return before - len(r.Unread)
}

// readPublicationFlags returns the flags of a publication whose kind has just been read.
func (r *Reader) readPublicationFlags() uint16 {
	r.ReadText() // the realm
	r.ReadText() // the topic
	r.ReadUint(wamp.MaxID)
	r.readIdentity(new(Identity))
	return uint16(r.ReadUint(0xffff))
}

// LimitedBytes returns the part of a record's size that counts towards its history's limit.
func (r *HistoryRecord) LimitedBytes() int {
	if r.Key.Sequence == 0 { // the relay publishes with x_once
		return len(r.Frame)
	}
	return len(r.Frame) - temporaryBytes(r.Frame)
}

// Release lifts the exclusion of some users from the publications of a publisher sequence, up to
// and including one. That is correct because the relay publishes each user's held copies in order.
type Release struct {
	UpTo    PublicationKey
	AuthIDs [][]byte
}

// IsHeldCopy reports whether f is a held copy, or the result of ReleaseFrame.
func (f *Frame) IsHeldCopy() bool { return f.Filter.Has&isHeldCopy != 0 && len(f.Filter.Exclude) == 1 }

// ImpliedRelease returns the release that a held copy implies.
func (f *Frame) ImpliedRelease() Release {
	return Release{PublicationKey{f.Once.Sequence, f.Filter.Exclude[0]}, f.Filter.EligibleAuthID}
}

// OriginalKey returns the key under which a history stores a publication or its held copy.
func (f *Frame) OriginalKey() PublicationKey {
	if f.IsHeldCopy() {
		return f.ImpliedRelease().UpTo
	}
	return f.Key()
}

// Covers reports whether the release applies to a publication.
func (r Release) Covers(k PublicationKey) bool {
	return k.Sequence == r.UpTo.Sequence && k.N <= r.UpTo.N
}

// ReleaseFrame returns the form in which a history with per_topic records a held copy. It has no
// payload and admits no role, so that older nodes return it to no reader.
func (f *Frame) ReleaseFrame() Frame {
	release := *f
	release.Payload = codec.Payload{}
	release.Filter.Has |= topics.HasEligibleAuthRole
	return release
}

// ParseRelease decodes a record that holds the result of ReleaseFrame. It returns false for an
// event.
func ParseRelease(r *HistoryRecord) (Release, bool) {
	if r.Key.Sequence == 0 || r.Frame == "" || r.Frame[len(r.Frame)-1] != 0 { // a frame without a payload ends with 0
		return Release{}, false
	}

	var f Frame
	if f.Parse(wamp.UnsafeBytes(r.Frame)) != nil || !f.IsHeldCopy() {
		return Release{}, false
	}
	return f.ImpliedRelease(), true
}

// LiftExclusion returns an encoded publication that no longer excludes the users for whom
// isReleased is true.
func LiftExclusion(frame string, isReleased func(authID []byte) bool) string {
	var f Frame
	if f.Parse(wamp.UnsafeBytes(frame)) != nil || !slices.ContainsFunc(f.Filter.ExcludeAuthID, isReleased) {
		return frame
	}

	f.Filter.ExcludeAuthID = slices.DeleteFunc(f.Filter.ExcludeAuthID, isReleased)
	return wamp.UnsafeString(AppendFrame(make([]byte, 0, len(frame)), &f))
}

// ReleaseSet is the union of releases. The zero value is empty.
type ReleaseSet struct{ upTo map[releasedUser]uint64 }

type releasedUser struct {
	sequence uint64
	authID   string
}

// Add adds a release, and copies its authids.
func (s *ReleaseSet) Add(r Release) {
	if s.upTo == nil {
		s.upTo = map[releasedUser]uint64{}
	}
	for _, authID := range r.AuthIDs {
		user := releasedUser{r.UpTo.Sequence, string(authID)}
		s.upTo[user] = max(s.upTo[user], r.UpTo.N)
	}
}

// Covers reports whether a publication has been released to a user.
func (s *ReleaseSet) Covers(k PublicationKey, authID string) bool {
	return k.Sequence != 0 && k.N <= s.upTo[releasedUser{k.Sequence, authID}]
}
