// Package pertopic stores the latest events of each topic that a history with per_topic matches, on two nodes per
// topic.
//
// # Model
//
// The publisher's node records the event: its worker marks the frame with wire.FlagRecordedInHistory and passes it to the
// cluster loop. No subscription is involved, so a history needs neither sessions nor an open realm on the nodes that
// store it.
//
// Rendezvous hashing of realm and topic selects two replicas, in different zones (package placement). One rule covers
// publishing, failures, joins and shutdowns (replicate.go): a node holds a topic until the replicas have confirmed it,
// and then drops it, unless the node is one of them or is leaving.
//
//	PUBLISH ──▶ Record ──▶ Store ── push, until confirmed ──▶ Store of each replica
//
// PUBLISHED waits until one peer has confirmed the event (acks.go), in another zone if one is reachable (zones.go).
//
// With the option disks, a topic is synced: peers confirm it only after a commit (synced.go), PUBLISHED waits for two such
// confirmations from different zones (synced_acks.go), and it is never evicted (synced_budget.go).
//
// A node that cannot take or confirm a copy is skipped, and the next one stands in (placement.go). Replicas compare their
// digests periodically (compare.go), and copies.go reports the topics that lack a copy. For kleeblatt wait, verify.go
// repairs them at once, and stopcost.go computes what a stop would add to the budgets of the peers.
//
// A topic is offered to a node that has become its replica, and sent if their digests differ (offer.go). It is offered
// to both replicas after a node has left, and by a node that ceases to be its replica. A
// starting node waits for these transfers (start.go), and so does a leaving one (leave.go).
//
// Package roll lists the nodes that may have events. A read queries all of them (read.go), fetches their events in
// batches (fetch.go, fetchwindow.go), and is complete if all have responded. Clear builds on two complete reads (clear.go).
//
// Events are ordered by a timestamp from the publisher's node. Each message between nodes advances the receiver's clock
// to the sender's (clock.go), so the order does not depend on synchronized wall clocks. A publisher's receipt
// carries that clock too.
//
// Merging two copies is a sorted union that preserves the newest events (edit.go). A copy trims only when it is itself
// full, and a node that only forwards the topic does not trim (forward.go). A copy's dropSummary records which events it
// has dropped, so that a late retry cannot bring them back (marks.go), and so that a read can report events that it may
// lack (window.go). The evictionTable does the latter for topics that were evicted as a whole (evicted.go).
// The held copies of the PostgreSQL relay displace no events (releases.go).
//
// These timestamps only order events. An event's age counts from wire.HistoryRecord.At, by the median of the nodes'
// wall clocks (provisional.go). Reads leave out expired events, and each node deletes them only from its own copy.
//
// Store (store.go) owns the events and the memory budget, which it may exceed around the absence of a node (headroom.go). In a
// durable realm, a ChangeListener writes its changes to disk (stored.go).
//
// Owner: the cluster loop.
package pertopic
