package eventstore

// The readers of a large room need their positions at the same moment: after the same event, when a
// node starts or ends, and when they all resume. Each loop that can send positions to many readers
// therefore has a budget, and leaves the remaining readers to the next tick.

const (
	// positionBytesPerStep is the size of a PositionBudget. It takes about 2 ms.
	positionBytesPerStep = 256 << 10
	// overdueGroups is the number of groups of readers whose postponed positions become overdue at
	// different events.
	overdueGroups = 256
)

// PositionBudget limits the positions that a store sends from a point in time.
type PositionBudget struct{ endsAtBytes int64 }

// NewPositionBudget returns the budget for one step.
func (s *Store) NewPositionBudget() PositionBudget {
	bytes := positionBytesPerStep
	if s.config.StepLimit != 0 {
		bytes = s.config.StepLimit * (positionBytesPerStep / maxPositionsPerTick)
	}
	return PositionBudget{s.sessionReaders.positionBytes + int64(bytes)}
}

// HasUsedUp reports whether further positions should wait for another step.
func (s *Store) HasUsedUp(b PositionBudget) bool {
	return s.sessionReaders.positionBytes >= b.endsAtBytes
}

// sendPositionsAfterEvent serves the readers for which the latest live publication has made a
// position due. The publications of one loop iteration share a budget.
func (s *Store) sendPositionsAfterEvent() {
	x := &s.sessionReaders
	if x.liveBudgetExpiresAt <= s.now {
		x.liveBudget = s.NewPositionBudget()
		x.liveBudgetExpiresAt = s.now + 1
	}

	// A periodic position that does not fit accompanies a later event, or follows in its own time.
	for _, r := range x.readersNeedingPosition {
		if !s.HasUsedUp(x.liveBudget) || r.isOverdue() {
			r.sendPositionAfterEvent()
		} else if r.isDue() {
			r.schedulePosition(0)
		}
	}

	clear(x.readersNeedingPosition)
	x.readersNeedingPosition = x.readersNeedingPosition[:0]
}

// isOverdue reports whether a position cannot wait for a tick, because the client's last one is too
// far behind. That happens only if events arrive faster than ticks send positions. The limits
// differ between readers, so that one event makes few positions overdue.
func (r *SessionReader) isOverdue() bool {
	group := int(r.overdueGroup)
	eventLimit := maxEventsBetweenPositions - group
	if r.isCompact {
		eventLimit = 2*eventsBetweenCompactPositions - group%eventsBetweenCompactPositions
	}

	// One large event can exceed the byte limits of all groups, so the ticks get their chance
	// first.
	wasPostponed := r.nextPositionAt != 0
	byteLimit := r.dueBytes() + group*(2*bytesBetweenPositions/overdueGroups)
	return r.eventsSinceLastPosition >= eventLimit || (wasPostponed && r.bytesSinceLastPosition >= byteLimit)
}
