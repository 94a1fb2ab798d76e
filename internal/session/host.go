package session

import "kleeblatt/internal/session/crossing"

// Host is the worker, as far as the core calls it.
type Host interface {
	// TerminateSession releases all that a session holds, and puts it into the state next.
	TerminateSession(slot uint32, next State)
	// WakeInbox lets the queued messages of a session continue at the end of the loop iteration.
	WakeInbox(slot uint32)
	// InboxWait returns why the messages of a session wait, if it has an inbox.
	InboxWait(slot uint32) (reason crossing.Wait, ok bool)
	// OnOutputReleased reports that output that was behind a gate has gone to the connection.
	OnOutputReleased(slot uint32)
	// HasCalls reports whether a session is the caller or the callee of a call in flight.
	HasCalls(slot uint32) bool
	// CountSubscribers returns how many sessions of this worker hold a subscription.
	CountSubscribers(id uint64) int
}
