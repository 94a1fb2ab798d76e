// Package inflight holds the dealer's tables of calls in flight: [Calls] on the caller's side, and
// [Invocations] on the callee's. It calls only internal/wamp and internal/base. It is not a public
// API.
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
package inflight
