// Package dealer routes remote procedure calls. Each worker has one [Dealer], which handles CALL,
// CANCEL, YIELD, ERROR, REGISTER and UNREGISTER, and the frames of calls from other workers.
//
// A Dealer owns the registrations of the worker's sessions, and the calls and invocations in flight
// (package inflight). It reads the cluster's registrations from a realm's snapshot. It may call
// internal/session and the packages below it, and the worker only through [Host]. It does not know
// the broker. It is a pure state machine, and not a public API.
//
//	 caller's worker (call.go)                         callee's worker (call_invoke.go)
//	CALL ──▶ OnCall ── routeCall ──── Invoke frame ──▶ invokeLocalCallee ──▶ INVOCATION
//	RESULT ◀── onReplyFrame ◀───────── Reply frame ─── OnYield ◀──────────── YIELD
//
// A call within one worker takes the same path, without encoding its frames. Progressive calls
// (call_progressive.go), rerouted calls (call_reroute.go) and opaque payloads do too. A procedure
// that a URL serves takes precedence over registrations (call_http.go). The pages of an embedding
// program prefer its callees (call_local.go).
//
// The router itself can be the callee, of a meta procedure (call_router.go), or the caller, of an
// authenticator or authorizer (call_callout.go). The dealer holds those calls like any other.
//
// # Cases that callees see
//
// The simulator checks the following rules. A new case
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
