package broker

import (
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
)

// A session that subscribes with x_keep before its resume call, while another node is shutting
// down, probably belongs to a planned move. It gets an eventstore.Overlap.

// plannedMove is the part of a resumableSession that concerns a planned move.
type plannedMove struct {
	overlap *eventstore.Overlap // nil from the resume on
	// awaitedCount is the number of SUBSCRIBEs that wait for the sources on the overlap's behalf.
	// A resume call waits for them, because it would not resume their subscriptions.
	awaitedCount int
	delaysResume bool
}

// joinOverlap reports whether a new kept subscription of a session without a reader is part of a
// planned move. It then has to wait for the sources, and to call leaveOverlapWait afterwards.
func (b *Broker) joinOverlap(x *resumableSession) bool {
	store := b.eventRecovery.store
	if x.move.overlap == nil && x.resumeCallID == 0 && store.IsPeerLeaving() {
		x.move.overlap = store.NewOverlap()
	}
	if x.move.overlap == nil {
		return false
	}

	x.move.awaitedCount++
	return true
}

// leaveOverlapWait is called after the response to a SUBSCRIBE for which joinOverlap has returned
// true.
func (b *Broker) leaveOverlapWait(slot uint32, x *resumableSession, ticket wire.ConfirmationSerial) {
	m := &x.move
	m.awaitedCount--
	if m.overlap != nil {
		m.overlap.AddSubscription(ticket)
	}

	if m.awaitedCount == 0 && m.delaysResume && b.resumableSessionOf(slot) == x {
		m.delaysResume = false
		b.startStoreReader(slot)
	}
}

// checkOverlapCovers discards the overlap if a resume call makes further subscriptions kept, whose
// events it has not held.
func (b *Broker) checkOverlapCovers(slot uint32, x *resumableSession, ids []uint64) {
	becomesKept := func(id uint64) bool { return b.subscribers.Has(id, Slot(slot)) && !b.isKept(slot, id) }
	if x.move.overlap != nil && slices.ContainsFunc(ids, becomesKept) {
		x.move.discardOverlap()
	}
}

func (m *plannedMove) discardOverlap() {
	if m.overlap != nil {
		m.overlap.Discard()
		m.overlap = nil
	}
}

// handOverlapTo passes the held events to the session's new reader.
func (m *plannedMove) handOverlapTo(r *eventstore.SessionReader) {
	if m.overlap != nil {
		m.overlap.HandOver(r)
		m.overlap = nil
	}
}

// isCatchingUpAfterMove reports whether the session gets the current publication later, from the
// events of its overlap.
func (b *Broker) isCatchingUpAfterMove(slot uint32) bool {
	r := b.storeReaderOf(slot)
	return r != nil && r.IsMoving()
}

// sendPositionForMove precedes the result of a flush with incoming: true. On a node that is shutting
// down, the client is about to resume elsewhere. It may also be leaving another node, and would then
// miss a position that is already scheduled.
func (b *Broker) sendPositionForMove(slot uint32) {
	if r := b.storeReaderOf(slot); r != nil && (b.eventRecovery.host.nodeIsLeaving || r.HasScheduledPosition()) {
		r.SendPositionForMove(b.core.Now)
	}
}
