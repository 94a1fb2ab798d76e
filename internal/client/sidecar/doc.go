// Package sidecar implements the command kleeblatt sidecar. It holds the WAMP sessions of programs
// on the same machine, and follows the cluster for each with a [client.Relay]. The user's guide is
// docs/clients/sidecar.md.
//
//	          event loop              program.run                    sessions
//	program ─▶ connection.input ─────▶ handle ─▶ client.Relay ──────▶ nodes
//	program ◀─ connection.output ◀──── the client's dispatcher ◀───── nodes
//
// One event loop of package transport serves all programs (loop.go). It copies their messages
// (connection.go), and records each call on its arrival, so that a timer can end the call while it
// waits (calls.go). Each program has a goroutine that logs in (login.go) and then forwards its
// requests in order (pubsub.go, calls.go, rpc.go). All output after WELCOME passes the client's
// dispatcher, so results and events keep their order. Payloads and details stay encoded.
//
// # Ids
//
// A program keeps the ids that its session, subscriptions and registrations had first, although the
// cluster sees a new session after each move. The sidecar translates the program's own ids in its
// requests (ids.go), and numbers the invocations itself.
//
// # Backpressure
//
// The program's goroutine waits while the relay has too many unacknowledged publications, while a
// call has no session, and while too many responses are outstanding. Its input then fills up, and
// the loop stops reading. In the other direction, full output blocks the dispatcher, the client's
// backlog fills up, and the client stops reading from its node. No acknowledgement arrives then,
// so the relay takes up to 128 MiB of further publications. Otherwise a program that publishes for
// each event would block itself.
//
// Besides these limits per program, both directions of all programs share one budget (budget.go).
//
// # The end of a session
//
// A gap notice ends the session unless its events may still arrive. The relay announces
// x_final_gaps, so the node sends a further notice when an unreachable node has ended.
//
// program.end sends the reason, and nothing after it. The publications that the program has sent
// before its connection closes are still forwarded, and the relay ends when they are acknowledged.
// It gives up after Config.OutageTimeout without an acknowledgement, or in a shutdown after
// Config.ShutdownPatience.
package sidecar
