// Package history stores the configured event histories of a realm
// (advanced/pubsub_event_history.md) and builds the responses of wamp.subscription.get_events. The
// replay buffers for resuming sessions are in package eventstore.
//
// This package is not a public API, so its names can change in any release.
//
// Replicas decides which nodes store a history. On each of them, worker 0 owns a Store: it
// subscribes to the history's topic and passes every matching publication to Store.Record. A node
// that receives a query fetches the events from those nodes (encoding.go), merges them, selects
// events (query.go) and encodes the result (result.go).
//
// The publisher's node dates each event once (route.HistoryClock), and replicas and reads sort by
// that date. An event has no date if an early release has stored it, if no worker has
// published it, as with meta events, or if its date is far ahead of the replica's clock. Such an
// event stays where it has arrived.
//
// The dates come from the median of the nodes' clocks. Each session's events keep their order, and
// an event follows those that its node had already received. Events of different nodes can swap
// within about a round trip. If a node runs alone with a wrong clock, or most clocks are wrong, its
// events can be out of order, and the limits can drop them early.
//
// A new replica fetches the events that it lacks in batches (pieces.go).
//
// Histories with per_topic are stored by package pertopic. This package encodes their events too,
// and joins them to a subscriber's live events (livebuffer.go, pastmerger.go). Concurrent calls
// share that work (fetched.go).
//
// An event that is too large for a history is skipped, and its publisher can be notified (size.go).
// A history without per_topic stores an omission in its place, which is merged, transferred and
// written to disk like an event. A read that would have selected the event gets the notice evicted.
//
// Store (store.go) owns the events, in one topics.History for each history. In a durable realm, the
// cluster loop writes them to disk.
package history
