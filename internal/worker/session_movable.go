package worker

import "kleeblatt/internal/session"

// HasMovableSession reports whether a client of w has subscribed to drain announcements, and is
// able to connect to another node.
func (w *Worker) HasMovableSession() bool {
	for slot := range uint32(len(w.core.Sessions.BySlot)) {
		isBoundToNode := w.core.Sessions.InProcess.Has(slot) || w.core.Sessions.OfBridge.Has(slot)
		if w.core.Sessions.BySlot[slot].State == session.StateOpen && w.core.Sessions.Movable.Has(slot) &&
			!isBoundToNode {
			return true
		}
	}
	return false
}
