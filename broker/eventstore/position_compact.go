package eventstore

// The HTTP bridge repeats a session's position, and the events seen since, in the id of every
// server-sent event. Its sessions therefore get compact positions, which have the ordinary format,
// but come more often and list fewer x_once streams. recall.go restores the others.
const (
	eventsBetweenCompactPositions = 16
	maxStreamsInCompactPosition   = 16
	maxFloorsInCompactPosition    = 16
)

// streamsForPosition returns the number of x_once streams that the next position carries, and the
// number of floors that it has space for.
func (r *SessionReader) streamsForPosition() (streamCount, floorSlots int) {
	if r.isCompact {
		return min(r.onceStreams.count, maxStreamsInCompactPosition), maxFloorsInCompactPosition
	}
	return min(r.onceStreams.count, maxStreamsPerReader), maxFloorsInPosition
}
