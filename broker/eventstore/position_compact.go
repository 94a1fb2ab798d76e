package eventstore

// The HTTP bridge repeats a session's position, and the events seen since, in the id of every
// server-sent event. Its sessions therefore get compact positions, which have the ordinary format,
// but come more often and list fewer publisher sequences. recall.go restores the others.
const (
	eventsBetweenCompactPositions = 16
	maxSequencesInCompactPosition = 16
	maxFloorsInCompactPosition    = 16
)

// sequencesForPosition returns the number of publisher sequences that the next position carries,
// and the number of floors that it has space for.
func (r *SessionReader) sequencesForPosition() (sequenceCount, floorSlots int) {
	if r.isCompact {
		return min(r.onceSequences.count, maxSequencesInCompactPosition), maxFloorsInCompactPosition
	}
	return min(r.onceSequences.count, maxSequencesPerReader), maxFloorsInPosition
}
