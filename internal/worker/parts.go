package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
)

// The node reaches the core, the broker and the dealer only through the worker.

// Conversion returns the payload conversion that the last FxConvertPayload requested.
func (w *Worker) Conversion() *session.Conversion { return w.core.Conversion() }

// Crossings returns how often the waits of a worker's sessions have met each limit and pause.
func (w *Worker) Crossings() *crossing.Counts { return w.core.Crossings() }

// LongestPublisherPause returns the publisher that has been waiting for a subscriber for the
// longest time, or the zero value if none waits.
func (w *Worker) LongestPublisherPause(now int64) (longest route.PublisherPause) {
	return w.core.LongestPublisherPause(now)
}

// Message returns the message of an FxSend or FxFanout.
func (w *Worker) Message(e *session.Effect) []byte { return w.core.Message(e) }

// MinReadRate returns the bytes per second against which the transport measures the client on conn.
func (w *Worker) MinReadRate(conn session.Conn) int { return w.core.MinReadRate(conn) }

// AppendHistory appends this worker's events of a history in the format of history.AppendEvents.
func (w *Worker) AppendHistory(dst []byte, realm string, h *route.HistoryConfig) []byte {
	return w.broker.AppendHistory(dst, realm, h)
}

// AppendHolders appends to dst one entry for each given subscription that has subscribers on this
// worker.
func (w *Worker) AppendHolders(dst []route.Subscribers, subscriptions []uint64) []route.Subscribers {
	return w.broker.AppendHolders(dst, subscriptions)
}

// AppendSubscribers appends the sessions of this worker that hold the subscription.
func (w *Worker) AppendSubscribers(dst []uint64, subscription uint64) []uint64 {
	return w.broker.AppendSubscribers(dst, subscription)
}

// CountSubscribers returns how many sessions of this worker hold the subscription.
func (w *Worker) CountSubscribers(subscription uint64) int {
	return w.broker.CountSubscribers(subscription)
}

// EventStore returns a worker's event store, which the simulator inspects between two loop
// iterations.
func (w *Worker) EventStore() *eventstore.Store { return w.broker.EventStore() }

// HistoryStore returns this worker's event histories.
func (w *Worker) HistoryStore() *history.Store { return w.broker.HistoryStore() }

// Holds reports whether a session of this worker holds the subscription.
func (w *Worker) Holds(sessionID, subscription uint64) bool {
	return w.broker.Holds(sessionID, subscription)
}

// IsRunningRead reports whether the token of an InQueryResponse belongs to a history read.
func (w *Worker) IsRunningRead(token uint64) bool { return w.broker.IsRunningRead(token) }

// MergeHistory adds the events of another node to a history.
func (w *Worker) MergeHistory(realm string, h *route.HistoryConfig, events []*topics.HistoryEvent) {
	w.broker.MergeHistory(realm, h, events)
}

// Owed returns the number of EVENTs that the worker must send for the publication in an encoded
// frame.
func (w *Worker) Owed(frame []byte) (n, optional int) { return w.broker.Owed(frame) }

// RunningReads returns the number of history reads that wait for their events.
func (w *Worker) RunningReads() int { return w.broker.RunningReads() }

// CalleeState returns how many places of a registration's concurrency limit are held by handlers
// whose calls have ended, and whether the callee is skipped because it fails.
func (w *Worker) CalleeState(sessionID, registration uint64) (abandoned int, isSkipped bool) {
	return w.dealer.CalleeState(sessionID, registration)
}

// CallsWith reports whether any call is in flight between this worker and the node, in either
// direction.
func (w *Worker) CallsWith(node route.NodeSlot) bool { return w.dealer.CallsWith(node) }

// HTTPCallOf returns the call that an FxStartHTTPCall or FxCancelHTTPCall of the
// worker refers to.
func (w *Worker) HTTPCallOf(e *session.Effect) *route.HTTPCall { return w.dealer.HTTPCallOf(e) }
