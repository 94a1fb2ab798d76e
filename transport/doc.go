// Package transport moves WAMP messages and link frames between sockets and workers. It implements
// framing, handshakes, resource limits and timeouts, and passes each message to a [Handler] without
// interpreting it. Applications that need a WAMP client should use [kleeblatt/transport/client]
// instead. For operating a node, see docs/operate/transports.md in the repository.
//
// This package is not a public API, so its names can change in any release.
//
//	           one Server                        one goroutine per loop
//	┌──────────┐  least    ┌──────────────────────────────────────────────────────┐
//	│ acceptor ├─ loaded ──▶ wait ─▶ read ─▶ scan ─▶ Handler.Received ─▶ Send     │
//	└──────────┘           │  ▲      rbuf     in place                    │ arena  │
//	  commands + wake ─────▶  └───── flush: one write per connection ◀────┘        │
//	                       └──────────────────────────────────────────────────────┘
//
// # Event loops
//
// A [Server] runs several event loops. In each iteration, a loop waits for events, reads its
// mailbox, resumes work left from the previous iteration, reads each ready socket once (up to
// [Limits.ReadBytesPerIteration]), fires timers, calls Handler.EndIteration and flushes its output.
// The whole iteration uses a single timestamp. On amd64, WebSocket frames are unmasked with AVX2 if
// the CPU has it; the build tag purego turns that off.
//
// The loop calls Handler methods between these steps and never from within a [Loop] method, except
// for Pressure(Full), which is called from within Send and Fanout. Closed, DialFailed and the other
// backpressure levels are queued, and delivered after the current Handler call returns.
//
// After several short waits in a row, a loop keeps its CPU for up to half a millisecond while it
// waits for events, unless one of its connections is served by goroutines. A timer in its epoll set
// ends that wait (loop_poll_linux.go).
//
// # Ownership and memory
//
// A loop's connections, buffers, timers and Handler have one owner at a time, so they need no locks
// of their own. Other goroutines reach a loop through its mailbox (loop_mailbox.go) and through
// Wake.
//
// The owner is the goroutine that holds the loop's mutex. That is the loop's own goroutine, with
// one exception: it releases the mutex while it waits for events, if [SetLendable] has marked the
// loop. Another loop may then take the mutex and run whole iterations, which saves a thread's
// wakeup (loop_borrow.go). A borrower never waits for the mutex, and tries it only after its own
// Handler.EndIteration has returned, so no Handler holds a lock at that time.
//
// A connection is a struct in a paged table (conn_table.go). While idle it has no goroutine and no
// buffer. Input is read into the loop's shared buffer and unmasked in place. Only a partial frame
// is copied to a per-connection buffer, which grows with the bytes received and never with an
// announced length.
//
// Output is written once to the loop's arena (outbox_arena.go). Each connection queues ranges of
// the arena and merges adjacent ones, so a fan-out shares one copy. The flush makes one system call
// per connection. Data that the kernel does not accept is copied to the connection's backlog, whose
// reference-counted blocks let the receivers of a large message share that copy too
// (outbox_backlog.go).
//
// # Saturation
//
// An iteration that cannot handle all ready sockets serves the links first (link_input.go). A flush
// that cannot reach all connections leaves their events in the arena for the next one
// (outbox_flush.go). If those events accumulate, the loop asks its handler to pause the heaviest
// publishers (outbox_overload.go). An overloaded loop measures the time that each client uses
// (input_turn.go), and reads the light ones first (input_fair.go).
//
// # Connection types
//
// On Linux, plain TCP and Unix sockets are served by level-triggered epoll. QUIC streams (quic.go)
// and all connections on other systems each have a reader and a writer goroutine (stream.go), which
// exchange buffers with the loop through its mailbox. TLS connections start with goroutines and
// move to the loop after the handshake (tls.go). An in-process pipe has only the writer (pipe.go).
// All code above the socket is shared.
//
// Plain HTTP requests are served by net/http (http_server.go). On Linux their sockets use raw
// system calls, and a guard keeps the handlers preemptible (http_socket_linux.go).
//
// Link connections are accepted on loop 0, whose handler can pass them on (see [Mover]).
//
// The TLS handshakes of clients compute on at most half of the CPUs, and the others wait in a queue
// (tls_handshake.go, tls_handshake_queue.go). After the handshake, the connections of a loop
// decrypt in one shared buffer (tls_input.go).
//
// # Slow, dead and greedy clients
//
// A slow client continues to read from its backlog, which is reported to the handler as [Draining],
// whereas a stuck client reads nothing. To make the difference visible, the kernel is configured to
// buffer little beyond the client's receive window (socket_tcp_linux.go), and a writer goroutine
// reports each chunk that it writes and when the socket is full (stream.go). On a slow network even
// that takes too long, so the loop also polls the kernel (outbox_readmeter.go). A client whose
// machine has died is detected by missing TCP acknowledgments (conn_liveness.go).
//
// A proxy's buffers hide a slow client from all of that. For output that can be skipped,
// [WindowBytes] therefore measures the whole path to a WebSocket client with pings
// (window_estimate.go).
//
// Backlogs share one memory budget (outbox_budget.go), and partially received messages another
// (input_budget.go). When one is exhausted, the loops close connections of the realm and user that
// hold the most (memory_ledger.go). Some file descriptors are reserved for uses other than clients
// (server_admission.go), and some connections for the requests of long polling sessions
// (server_polling.go).
//
// The budget for backlogs acts in stages on the realms and users that hold the most. Above one
// half, their publishers are paused. Above three quarters, they lose events if the policy is to
// drop. Above 15/16, their largest client is disconnected, until the rest fits. In the budget for
// input, the anonymous sessions of a realm count as one user, and the clients that have not logged
// in as one realm. It always allows one message of the maximum size.
//
// A paused client is not read, so its pings are not answered. Instead, it gets a sign of life every
// second: kleeblatt.session.on_large with the size 0 if it has subscribed to that, and otherwise an
// unsolicited pong. A RawSocket client gets the pong only if it has sent a PING before.
//
// # Framing
//
// There are three framings:
//
//   - WebSocket (RFC 6455), with the subprotocols wamp.2.{json,msgpack,cbor} and their .batched
//     variants, and wamp.2.msgpack.x_batched.
//   - RawSocket (WAMP advanced profile, transport_rawsocket).
//   - Link, a 4-byte big-endian length followed by the frame.
//
// A universal client port detects the protocol from the first byte: 0x7F starts RawSocket, and
// anything else must be an HTTP request. The loop handles WebSocket handshakes itself
// (conn_handshake.go). It passes any other request to a net/http server, along with the bytes
// already read, and takes the connection back if a handshake arrives on it later (http_routes.go).
// Package transport/cors decides which web origins may connect.
//
// # Compression
//
// WebSocket connections can negotiate permessage-deflate (RFC 7692); see [Server.OfferCompression]
// and [SetCompression]. A loop has one decompressor and one compressor per window size for all its
// connections. Only a connection in the mode [CompressContext] owns a compressor
// (compress_pool.go).
//
// Messages from 16 KiB are always compressed without a context. If a role uses one, the node keeps
// up to 4 KiB for each client that offers client_max_window_bits. It honors
// server_no_context_takeover and server_max_window_bits. For a session's rate limit, a message
// counts once more for every 64 KiB by which inflation enlarges it. The limit of an outbox counts
// compressed bytes.
//
// # Dependencies
//
// The package imports internal/wamp for serializer numbers, internal/base/logsample to aggregate
// log lines, internal/base/deflate, internal/base/reserve, transport/cors, transport/js,
// gobwas/ws and quic-go.
package transport
