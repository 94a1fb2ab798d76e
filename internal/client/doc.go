// Package client is kleeblatt's own WAMP client: what the command line tools and the tests of the cluster talk with, and what
// works behind transport/client, the package that other programs import.
//
// A [Client] is what its user wants (subscriptions, registrations) together with at most one living session that carries it.
// A session ends with its connection. The wishes stay: the client dials the next URL, says them again and goes on.
//
//	user ── Subscribe, Publish, Call, Register ──▶ Client ── at most one ──▶ session ──▶ wire ──▶ router
//	                                                 ▲  wishes: subscriptions,   request ids,     WebSocket or
//	                                                 │  registrations            pending answers  RawSocket
//	             handlers ◀── dispatcher ◀───────────┴────────── reader
//
// Owners and goroutines. Each session has one reader: it alone reads the wire and moves answers to those who wait for them.
// The reader's goroutine, the carrier, also dials again when its session has ended. Each client has one dispatcher: it runs the
// event handlers one after the other, in the order of arrival, across reconnects too (queue.go). So a handler may call the
// client, but one that never returns stops the events behind it. Invocation handlers run on a goroutine of their own unless
// [RegisterOptions].Inline asks for the dispatcher. Nothing outlives [Client.Close].
//
// What a lost connection means: a call or an acknowledged publish that waits for its answer fails with [ErrLost], because it
// may have happened. Nothing is silently sent twice, but calls whose caller allows it ([CallOptions].Idempotent). Subscriptions
// and registrations are said again. A repetition that a router refuses (a `single` registration whose old session the cluster
// still holds) is retried until it is granted. The application hears of that one only if it lasts.
//
// # Events while the client changes its node
//
// With [SubscribeOptions].Keep nothing is lost meanwhile. Each subscription has a flow (keep.go), which knows whose events go to
// the application and whose have to wait:
//
//	old session   1 2 3 ✂                                 ✂ the connection breaks, or all that it had has been read
//	new session            SUBSCRIBED  6 7 8 …            these wait
//	the router                  get_events: 2 3 4 5 6     what was published since the old session's last sign of life
//	application   1 2 3                     4 5 6 7 8 …   the memory skips what it has had
//
// The way of all wishes to a new session is a passage (switch.go). When it is over, the application is told whether events may be
// missing ([Continued]).
//
// With [Config].Continue the client hears when its node is about to leave, and goes to another one while the old session still
// delivers (follow.go). Then all subscriptions have flows, and the new session's events wait until the old one has been read out:
// until a ping has been answered that left behind SUBSCRIBED (life.go). New requests go to the new session at once, and the old one
// says GOODBYE when its calls have ended.
//
// A [Bare] session is the other way to use the package, for tools that measure or strain a router: its user reads, gathers and writes himself.
//
// Over QUIC the sessions of one client or opener share connections: each is a stream (quic.go).
//
// Imports: the package imports internal/wamp, internal/codec and quic-go, and speaks WebSocket (RFC 6455) and RawSocket itself: the
// router's transport is built for thousands of sessions on one loop and knows the server's half only, so a client of its own
// is also an independent check of it.
package client
