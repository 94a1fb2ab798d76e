// Package broker implements the data structures for publish/subscribe: it finds the subscriptions
// that match a topic and the sessions that hold them.
//
// This package is not a public API, so its names can change in any release.
//
//	PUBLISH topic
//	     │
//	     ▼            one per realm, immutable, read by every worker
//	   Index ── Match ──▶ Entry{ID, Workers, Nodes}, Entry, ...
//	                         │        │        └─▶ other nodes: one forward frame each
//	                         │        └─▶ other workers: one mailbox message each
//	                         ▼
//	   Local ── Subscribers(ID) ──▶ Slot, Slot, ...     one per worker, owned by it
//	                                 │
//	   Filter ── Admits ─────────────┘  one per publication
//
// # Subscriptions
//
// An [Index] holds the subscriptions of one realm. It is a persistent map (see
// internal/wamp/pattern), so an edit copies O(log n) of it and returns a new Index. The owner of
// the routing table builds and publishes the Index, and the workers read it through a pointer
// without locking.
//
// An [Entry] in the Index records only which workers and nodes have subscribers. The subscribers
// themselves are in each worker's private [Local], under the same subscription ID. The Index
// therefore changes only when a worker gains its first subscriber or loses its last one.
//
// # Stored events
//
// [Retained] holds the latest event for each topic and filter. The last writer wins, by clock and
// then by node name, so the result does not depend on the order of arrival. [History] holds the
// most recent events of a subscription on one replica, sorted by date, and limited by count and by
// size.
//
// # Determinism
//
// The package uses no clocks, goroutines, locks or randomness, and no result depends on map
// iteration order. From kleeblatt it imports only internal/wamp, internal/wamp/pattern and
// internal/base/pagedarray.
package broker
