package eventstore

import (
	"cmp"
	"fmt"
	"slices"

	"kleeblatt/internal/route/wire"
)

// heldEvent is a copy of a publication, which all merges that hold it share.
type heldEvent struct {
	pageRecord
	holderCount int
	key         wire.PublicationKey // zero until it is needed
}

func (e *heldEvent) memoryBytes() int { return cap(e.frame) + recordOverheadBytes }

func (e *heldEvent) publicationKey() wire.PublicationKey {
	if e.key == (wire.PublicationKey{}) {
		var frame wire.Frame
		if frame.Parse(e.frame) == nil {
			e.key = frame.Key()
		}
	}
	return e.key
}

// holdsTooMuch reports whether merges must stop waiting, and deliver what they hold.
func (s *Store) holdsTooMuch() bool {
	return s.stats.HeldBytes > cmp.Or(s.config.StepLimit*heldBytesPerStep, maxHeldBytes)
}

func (in *mergeInput) hold(e *heldEvent) {
	stats := &in.cursor.reader.store.stats
	in.events = append(in.events, e)
	stats.HeldBytes += heldReferenceBytes

	e.holderCount++
	if e.holderCount == 1 {
		stats.HeldBytes += e.memoryBytes()
	}
}

func (in *mergeInput) releaseFirstEvent() {
	stats := &in.cursor.reader.store.stats
	e := in.events[0]
	in.events[0] = nil
	in.events = in.events[1:]
	stats.HeldBytes -= heldReferenceBytes

	e.holderCount--
	if e.holderCount == 0 {
		stats.HeldBytes -= e.memoryBytes()
	}
}

// checkHeldBytes returns an error if memory is charged although no merge or backlog is left.
func (s *Store) checkHeldBytes() error {
	hasCursors := func(r *SessionReader) bool { return len(r.cursors) > 0 }
	mayHaveBacklogs := s.sessionReaders.overlapCount > 0 || slices.ContainsFunc(s.sessionReaders.all, hasCursors)
	if s.stats.BacklogBytes != 0 && !mayHaveBacklogs {
		return fmt.Errorf("backlogs that have ended still hold %d bytes", s.stats.BacklogBytes)
	}

	isMerging := func(r *SessionReader) bool { return r.merge != nil }
	if s.stats.HeldBytes != 0 && !slices.ContainsFunc(s.sessionReaders.all, isMerging) {
		return fmt.Errorf("merges that have ended still hold %d bytes", s.stats.HeldBytes)
	}
	return nil
}
