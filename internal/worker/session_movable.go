package worker

// HasMovableSession reports whether a client of w has subscribed to drain announcements, and is
// able to connect to another node.
func (w *Worker) HasMovableSession() bool {
	for slot := range uint32(len(w.sessions.sessions)) {
		isBoundToNode := w.sessions.inProcess.has(slot) || w.sessions.ofBridge.has(slot)
		if w.sessions.sessions[slot].state == stateOpen && w.eventRecovery.withheldAcks.canMove(slot) &&
			!isBoundToNode {
			return true
		}
	}
	return false
}
