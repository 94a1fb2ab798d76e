// Package crdt implements the conflict-free replicated data types behind kleeblatt's routing table.
// The tables are single-writer OR-Sets (observed-remove sets), one per node, whose union is the
// routing table. Each node updates its own set without coordination, and replicas that have
// received the same changes are equal.
//
// This package is not a public API, so its names can change in any release.
//
//	      multiple writers                          single writer
//	┌──────────────────────────┐         ┌─────────────────────────────────┐
//	│ ORSet                    │         │ Part                            │
//	│  element → {dot, …}      │  with   │  element → counter              │
//	│  Context                 │ ──────▶ │  version (the context is        │
//	│   vector + out-of-order  │  one    │   one number), hash, log        │
//	└──────────────────────────┘ writer  └───┬───────────────▲─────────────┘
//	                                   Delta │ Snapshot      │ Apply, Builder
//	                                         ▼               │
//	                                     a replica on another node
//
// # OR-Sets
//
// A [Dot] identifies one change by the incarnation of the node that made it (an [Incarnation]) and
// a counter. The optimized OR-Set, [ORSet], stores the dots of the surviving adds of each element,
// and a causal [Context] of all dots that it has seen. In a merge, a dot that the other side has
// seen but does not hold was removed there, and a dot that it has not seen is new. Removals
// therefore need no tombstones, and an add wins over a concurrent remove.
//
// # Single-writer OR-Sets
//
// A [Part] is an OR-Set with a single writer: one node's part of the routing table. Because its
// dots are issued in order, its causal context reduces to one number, the version. A part contains
// every change with a counter up to its version.
//
// Changes are replicated as a [Delta], a range of versions that applies only if it leaves no gap
// after the replica's version. A replica that is further behind than the change log reaches
// receives a [Snapshot] in chunks instead.
//
// Each part maintains a [Hash] of its entries, which is updated incrementally and does not depend
// on the order of the changes. A [Digest] lists the owner, incarnation, version and hash of each
// part, and reduces them to one root hash for anti-entropy.
//
// The router uses only Part. The tests check each Part against an ORSet that has received the same
// changes. ORSet and Context are exported for programs that need a set with multiple writers.
//
// # Concurrency
//
// The types in this package are not safe for concurrent use. They are deterministic: they use no
// clocks or randomness, and no result depends on map iteration order. The package imports no other
// kleeblatt package.
package crdt
