// Package eventstore implements resumable delivery: a subscriber gets each event at most once and in its publisher's
// order, across reconnects, and a gap notice for whatever is missing. docs/recovery.md states the guarantee.
//
// This package stores the replay buffers, in memory (log.go, page.go, budget.go). Its subpackage history stores the event histories
// that the configuration names. It also declares the Storage of durable realms (storage.go), to which package durable writes.
//
// # Model
//
// Every worker is a source: it numbers its publications, and keeps those of kept subscriptions in replay buffers
// (log.go). Two other nodes hold copies (replicate.go). A Reader tracks how far one session has read each source.
// For each source it is either live and gets the frames that arrive, or it has a cursor and fetches pages until it
// reaches the head. That one operation serves subscribe, resume and repair.
//
//	            source worker                            subscriber's worker
//	PUBLISH ──▶ log ──── live frames, marks, pages ────▶ feed ──▶ Reader ──▶ EVENT, position, gaps
//	             │  ◀─── fetch (cursors) ─────────────── │
//	             ▼ batches                               │ survey and fetch, while the source is down
//	           copies on two replicas ◀──────────────────┘
//
// A page travels in the source's own link lane, so it arrives behind every frame up to its head and ahead of all
// later ones. A reader that is not live ignores live frames, because a later page contains them. Whatever drops a
// numbered frame on its way must cause a reset, which gives every live reader a cursor again (feed.go, changes.go).
//
// A subscription without events costs one entry per node (keeps.go). The entry records the number from which the
// subscription is kept, so a source can tell a quiet topic from one that it did not keep. A node that starts gets the
// subscriptions whose subscribers are away from its peers (listing.go).
//
// When a source is gone, its readers continue from the longest copy (recover.go). The gap is "crashed" only if a peer
// witnessed the end, every replica that the source had announced answered after that, and a copy reaches the
// source's debt. This rests on one timing assumption: a node acts on a new replica set only when each peer has
// confirmed it or must suspect the node (replicas.go).
//
// An x_once stream orders and de-duplicates a publisher across sources (once.go, ids.go, streams.go). The client's position
// (position.go) carries the cursors and the streams to the next node.
//
// # Owners
//
// The cluster loop owns the node's Roster. Each worker owns a Store, and is its Host. They share only the immutable
// View. Both are state machines: they use no goroutines, locks, clocks, logging or randomness.
package eventstore
