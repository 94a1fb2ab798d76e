// Package transport moves WAMP messages and link frames between sockets and workers. It knows framings,
// handshakes, bounds and timers. It does not know what a message means, but calls the Handler that it was
// given.
//
//	           one Server                        one goroutine per loop
//	┌──────────┐  least    ┌──────────────────────────────────────────────────────┐
//	│ acceptor ├─ loaded ──▶ wait ─▶ read ─▶ scan ─▶ Handler.Received ─▶ Send     │
//	└──────────┘           │  ▲      rbuf     in place                    │ arena  │
//	  mail + wake ─────────▶  └───── flush: one write per connection ◀────┘        │
//	                       └──────────────────────────────────────────────────────┘
//
// A turn of a loop has these steps: wait for events, take the mail, go on with what the last turn left, read
// each ready socket once (at most Limits.ReadBytesPerTurn), expire timers, call Handler.Turn, flush. The
// whole turn uses one reading of the clock.
//
// # Owners
//
// The loop's goroutine owns its connections, buffers, timers and its Handler, so they need no lock. Other
// goroutines reach a loop through its mail (a mutex around a slice) and Wake. A connection is a struct in a
// table of pages; while it is idle it has no goroutine and no buffer. Input is read into the loop's one
// buffer and unmasked there. Only a partial frame is copied to a buffer of the connection, which grows with
// the bytes that have arrived, never with an announced length. Output is written once into the loop's arena.
// A connection keeps ranges of the arena, merged if they touch, so a fan-out shares one copy. The flush
// writes each connection's ranges with one system call. What the kernel does not take is copied to a buffer
// of the connection, and freed when it has drained.
//
// A loop that has run dry keeps its processor for up to half a millisecond while it waits, unless a goroutine
// serves one of its connections. A timer in its epoll set ends that (poll_linux.go).
//
// The loop calls Handler methods between two of its steps, never from inside a Loop method. The one exception
// is Pressure(Full), which comes from inside Send and Fanout. Closed, DialFailed and the other levels are
// queued as notes, and delivered when the current handler call has returned.
//
// # Two kinds of connection
//
// epoll serves plain TCP and Unix sockets on Linux, level-triggered. The streams of QUIC connections (quic.go),
// links that this node has dialled over TLS, and all connections of other systems have a reader and a writer
// goroutine (stream.go), which exchange buffers with the loop by mail. Everything above the socket is the same
// code. Other connections over TLS begin with goroutines, and the loop takes them over when the client is in
// (sealed.go).
//
// # Clients that are slow, gone, or take too much
//
// A client that reads slowly takes a part of its backlog again and again, and the handler is told (Draining).
// A client that is stuck takes nothing. To make the difference visible, the kernel takes little ahead of a
// client's window (kernel_linux.go). The goroutine that writes reports each piece, and when the socket is full
// (stream.go). A client whose machine is gone acknowledges nothing (alive.go). Unfinished messages have one
// common budget (intake.go), and some file descriptors are kept from clients (admission.go).
//
// # Framings
//
// There are three: WebSocket (RFC 6455) with the subprotocols wamp.2.{json,msgpack,cbor} and their .batched
// variants; RawSocket (WAMP advanced profile, transport_rawsocket); and Link, four octets of big-endian
// length and then the frame. A client port is universal: the first octet 0x7F begins RawSocket, and anything
// else has to be an HTTP request. The loop itself answers the handshake of a WebSocket (greeting.go). Any
// other request goes to a net/http server, together with the bytes that were read. The connection comes back
// if it carries a handshake later (front.go). internal/web/cors decides which pages of browsers may connect.
// docs/transports.md describes the listeners for operators.
//
// The package imports internal/wamp (serializer numbers), internal/gather (lines of the log) and
// internal/web/cors of ours, gobwas/ws and quic-go.
package transport
