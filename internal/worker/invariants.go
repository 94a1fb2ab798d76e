package worker

import "kleeblatt/internal/session"

// Tests and the simulator use these functions to check the invariants of a node.

// CheckPositions returns an error if a session of w has used a subscription or source that its last
// position lacks.
func (w *Worker) CheckPositions() error { return w.broker.EventStore().CheckPositions() }

// Pending returns the number of calls, invocations and proposals in flight.
func (w *Worker) Pending() int {
	return w.dealer.RecordCount() + len(w.core.Proposals.ByID)
}

// HasQueuedMessages reports whether the inbox of a connection's session has messages.
func (w *Worker) HasQueuedMessages(c session.Conn) bool {
	slot, found := w.core.Sessions.ByConn.Get(uint64(c))
	b := w.inboxes.bySlot[slot]
	return found && b != nil && len(b.messages) > 0
}

// Empty reports whether the worker holds no state of any session.
func (w *Worker) Empty() bool {
	entries := len(w.authorization.grants.bySlot) + len(w.authorization.rechecks.bySlot)
	entries += len(w.inboxes.bySlot) + len(w.inboxes.early.countByEntry) + int(w.inboxes.bytes.Used())
	return entries == 0 && w.core.IsEmpty() && w.broker.IsEmpty() && w.dealer.IsEmpty()
}
