// Package dealer implements the data structures for remote procedure calls. An [Index] finds the
// registration that matches a procedure and selects a callee. The [Calls] and [Invocations] tables
// track calls in flight on the caller's and the callee's side.
//
// This package is not a public API, so its names can change in any release.
//
//	CALL procedure                                          one per realm, immutable
//	     │                                                      ┌─────────┐
//	     ├───────────────── Match ─────────────────────────────▶│  Index  │
//	     │◀──────────────── *Registration, Pick: *Callee ───────┴─────────┘
//	     ▼
//	Calls   ── Open, Bind ──▶ Call{ID, Node, Callee} ─ ─ frame ─ ─ ▶  Invocations ── Open ──▶ Invocation{ID, Origin}
//	(caller's worker)             │        ▲                          (callee's worker)             │
//	                              │        └─ ─ ─ ─ ─ response ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─┘
//	                              └─ ─ ─ ─ ─ ─ ─ cancel (Node, Worker, Call) ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ▶
//
// # Ownership
//
// A [Call] belongs to the worker of the caller's session, and an [Invocation] to the worker of the
// callee's session. The two tables share no state. The frames between them carry Call.ID, which is
// never reused, so a late frame matches no record.
//
// A record ends through Close or Cancel, or when something that it depends on is lost: the local
// session (DropSession), the remote node (DropNode), or the remote session, which its node reports
// in a frame. The code that ends a record also sends its final frame.
//
//	Open ─▶ Active ──── RESULT or ERROR ────────────────────▶ Close
//	          │ └────── Cancel skip, killnowait; Due; Drop… ─▶ the caller gets an error at once
//	          └── Cancel kill ─▶ Killing ── response ────────▶ Close
//
// # Lookup
//
// IDs are sequential, so most records are found without hashing, in a direct-mapped table of a few
// thousand slots (direct.go). If a slot is taken, because many calls are in flight or a client
// chose colliding IDs, the record goes into a hash table (table.go). Calls within one node are not
// added to the per-node lists.
//
// # Attached buffers
//
// The router can attach a buffer to each record with the Note methods. On the caller's side the
// buffer holds the header of a progressive call and the chunks that wait for a callee to accept the
// call. On the callee's side it holds the whole call while the call may still be rerouted to
// another callee. A buffer is freed with its record, and the buffers of a table share one size
// limit.
//
// # Determinism
//
// The package uses no clocks, goroutines, locks or randomness, and no result depends on map
// iteration order. Its only atomic variable is a registration's round-robin counter, which the
// workers of a node share. From kleeblatt it imports only internal/wamp, internal/wamp/pattern and
// internal/base/pagedarray.
//
// # Cases that callees see
//
// The router builds the following rules on this package, and the simulator checks them. A new case
// must fit the description in docs/build/calls.md, or extend it.
//
// A registration's concurrency counts a handler until it has ended, except in these cases:
//
//   - The caller gives up, and the registration lacks x_late_response. kleeblatt's clients send
//     that option if the application sets concurrency without freeOnCancel.
//   - The caller's node is lost, or the call is canceled with the mode kill.
//   - The callee has changed nodes. Each session has its own count.
//
// A key has one owner while the callees do not change and all nodes reach each other. If two
// sessions with the same x_owner register on different sides of a partition, the later one keeps
// the procedure afterwards, even with conflict: standby. The nodes' clocks decide which one is
// later, unless one node already knew of the other registration. With a shared invocation policy,
// x_owner takes the old session's place in the order of callees.
//
// A call counts against a failing callee if its caller timed out, canceled or left before the first
// result reached the callee's node. It also counts if the callee returned wamp.error.runtime_error,
// wamp.error.unavailable or wamp.error.canceled, or wamp.error.timeout with forward_timeout. A
// skipped callee still gets a call that no other takes. Calls by key, first and last never skip a
// callee.
//
// A call's timeout does not run while its slow caller pauses the callee, unless the callee enforces
// it. The router cancels such a call after its queued results, and leaves both sessions open, in
// these cases:
//
//   - The call has paused the callee for 1 s in total while the callee owed results to other
//     callers.
//   - The caller has read nothing for 2 s.
//   - A result does not fit in the caller's send queue, for example because its role has
//     min_read_rate: never.
package dealer
