// Package client is kleeblatt's own WAMP client. The command line tools and the cluster tests use
// it, and it implements transport/client, the package that other programs import.
//
// A [Client] holds its user's subscriptions and registrations, and one current session. A session
// ends with its connection. The client then dials the next URL with backoff and restores both in a
// new session (reconnect.go, restore.go).
//
//	user ── Subscribe, Publish, Call, Register ──▶ Client ── current ──▶ session ──▶ wire ──▶ router
//	                                                 ▲  subscriptions,      request ids,      WebSocket or
//	                                                 │  registrations       pending requests  RawSocket
//	             handlers ◀── dispatcher ◀───────────┴────────── reader
//
// # Goroutines and locks
//
// Each session has one reader, which alone reads the wire and passes responses to their callers.
// The same goroutine reconnects when the session has ended. Each client has one dispatcher, which
// runs the event handlers one at a time in the order of arrival, across reconnects too
// (dispatch.go). So a handler may call the client, but one that never returns blocks the events
// behind it. backlog.go has the one rule by which a reader waits for slow handlers.
// Invocation handlers run concurrently, unless [RegisterOptions].Inline is set. A goroutine whose
// handler has returned takes the next invocation (goroutine_pool.go).
// No goroutine outlives [Client.Close], except one that runs a
// [Config].GetCredentials function which ignores its context.
//
// Client.mu is never held during I/O or a callback. Requests that are decided under it go through
// the session's queue (send.go). Concurrent messages leave in one write (batch.go). The lock order
// is session.writer, Client.mu, session.mu.
//
// # Publications
//
// All publications that request a response share one queue, with or without retries
// (publish_queue.go). It keeps their order across sessions, and records the failures that no caller
// receives. Their callers wait for the response, or only for the write (publish_wait.go). A
// publication that requests no response bypasses the queue if a session can take it at once
// (publish_direct.go).
//
// The queue also remembers the latest acknowledged publications with Once. Each new session asks its
// node which of them it may lack because of a partition, and repeats those (publish_repeat.go).
//
// [Client.Close] has two phases (close.go). It first stops the callbacks and refuses requests, but
// keeps reconnecting until the queue is empty. It then sends GOODBYE, and ends the client's context.
//
// # A lost connection
//
// A call or an acknowledged publication in flight fails with [ErrLost], because it may have
// happened. Only calls with [CallOptions].Idempotent and publications with [PublishOptions].Once
// are repeated. A subscription that the new node refuses is retried if the error is transient, and
// ends with the notice [Revoked] otherwise. A refused registration is always retried. A call of one
// of the client's own procedures waits until the router has responded to its new REGISTER
// (restore.go).
//
// Subscriptions with [SubscribeOptions].Keep are resumed: the router replays the events that the
// client has missed, and reports gaps. The state machines for this and for Once are in
// internal/client/resume; keep.go and publish_queue.go connect them to the sessions.
//
// Requests are validated before they are sent (validate.go). One that still makes the router end
// the session is not repeated (blame.go), and none is sent after the client's user has changed
// (user.go).
//
// A [Room] joins its topic again in each session, and reports only the differences from its earlier
// list (presence.go).
//
// # Moving off a draining node
//
// With [Config].MoveOnDrain the client subscribes to its node's drain notice and joins another node
// while the old session still works (drain.go):
//
//   - Calls use the new session at once. Publications wait until the old session is flushed
//     (publish.go).
//   - Registrations move with x_owner, and testaments are added to the new session and flushed in
//     the old one (testament.go). If that flush fails, the client reports Lost. After a loss, it
//     restores them (testament_restore.go).
//   - Kept subscriptions switch at the resume call.
//   - For ordinary subscriptions, and for kept ones on a router without x_resume, the new session's
//     events are held until the old session has received everything that its node has sent
//     (handover.go).
//   - Retained events are requested again after that, as after a gap (retained_recover.go). Their
//     versions decide whether a handler needs one again (retained.go).
//
// The old session sends GOODBYE when its calls and invocations have ended.
//
// # Leaving a minority
//
// With the same option, the client searches for a better node when its own announces that it has lost
// most of the cluster (minority.go). If one accepts it, the client continues there as after a lost
// connection. The old session stays open as a former session until the partition ends (former.go):
//
//   - Its events and positions are ignored, and so are its responses to publications with Once.
//   - It keeps serving its registrations, and stays in its rooms, for the clients that cannot move.
//   - A call that finds no callee in the current session continues there (fallback.go).
//   - Its testaments are flushed once the new node knows that the session was replaced.
//
// The search fetches a token only for a node that accepts it (search_token.go). Calls that find no
// callee during its first round are held, and retried after that round (search_calls.go).
//
// Code that asks whether an earlier session can still hand something over uses session.isLost, which
// includes former sessions.
//
// # Resumable calls and the outbox
//
// The subpackages stream and outbox build on a Client. As callers they send single attempts of a
// call (attempt.go), and as a callee, stream answers invocations through a queue that is written in
// batches (respond.go). Both take turns within the router's limit of calls, and send no more than
// the measured line transfers in a few seconds (flow.go).
//
// # Other uses
//
// A [BareSession] is a lower-level API for tools that measure or load a router. The caller reads,
// buffers and flushes messages.
//
// A [Relay] forwards the parsed messages of another WAMP client, for package sidecar (relay.go).
//
// Over QUIC the sessions of one Client or BareSessionOpener share connections: each session is a
// stream (quic.go).
//
// The package imports internal/wamp, internal/wamp/codec, internal/wamp/pattern, internal/auth,
// internal/client/resume and quic-go. It implements WebSocket (RFC 6455) and RawSocket itself,
// because the router's transport has only the server side. This also makes the client an
// independent check of that transport.
package client
