package eventstore

// A position carries only the floors of recent events. Too low an age for an event makes positions
// larger, whereas too high an age causes duplicates. A timestamp cannot prove that an event is old,
// because its node's clock may have jumped before any peer has noticed. The proof therefore comes
// from this worker's monotonic clock: it remembers how far each source had got some minutes ago.

const (
	// maxUnprovenAge is the highest age of an event that is not known to be old. Below it, the
	// timestamps still decide which floors fit a position.
	maxUnprovenAge = minute
	// floorTravelTime is the age up to which positions carry a floor.
	floorTravelTime = onceSequenceRetention + maxUnprovenAge

	progressSampleInterval = minute
	progressSampleCount    = int(onceSequenceRetention/progressSampleInterval) + 1
)

// progressSamples holds earlier values of sourceFeed.receivedUpTo, the oldest first. Consecutive
// samples are at least progressSampleInterval apart.
type progressSamples [progressSampleCount]uint64

// sampleFeedProgress takes the next sample of every feed, if it is due.
func (s *Store) sampleFeedProgress() {
	if s.now < s.floors.nextSampleAt {
		return
	}
	s.floors.nextSampleAt = s.now + progressSampleInterval

	for f := range s.allFeeds {
		copy(f.earlierProgress[:], f.earlierProgress[1:])
		f.earlierProgress[progressSampleCount-1] = f.receivedUpTo
	}
}

// isKnownToBeOld reports whether an event of p was published at least onceSequenceRetention ago.
func (s *Store) isKnownToBeOld(p *Past, e PastEvent) bool {
	f := s.feedOf(e.Source)
	if f == nil {
		// The source has ended before this node started, or long enough ago to be forgotten. If it
		// were still running out of this node's reach, the result would be incomplete.
		return !p.IsIncomplete && len(s.nodeList) > 0 && s.now-s.nodeList[0].Started >= onceSequenceRetention
	}

	hasEndedLongAgo := f.node.Ended && s.now-f.node.EndedAt >= onceSequenceRetention
	return e.Number <= f.earlierProgress[0] || (hasEndedLongAgo && !p.IsIncomplete)
}

// ageOf returns the age of an event of p, up to floorTravelTime.
func (s *Store) ageOf(p *Past, e PastEvent) int64 {
	if s.isKnownToBeOld(p, e) {
		return floorTravelTime
	}
	return min(max(p.NowMillis-e.AtMillis, 0), maxUnprovenAge/millisecond) * millisecond
}
