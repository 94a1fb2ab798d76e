// Package bridge lets programs without a WAMP library publish, call and subscribe over HTTP:
//
//	curl -u joe:secret -H 'Content-Type: application/json' -d '{"topic": "com.app.news", "args": ["hello"]}' http://HOST:PORT/publish
//	curl -H 'Authorization: Bearer TOKEN' -H 'Content-Type: application/json' -d '{"topic": "com.app.news"}' http://HOST:PORT/publish
//	curl -H 'Content-Type: application/json' -d '{"procedure": "com.app.add2", "args": [1, 2]}' http://HOST:PORT/call?realm=REALM
//	curl -N 'http://HOST:PORT/subscribe?topic=com.app.&match=prefix'
//
// Each request runs in an ordinary WAMP session, which logs in with the credentials of the
// request's Authorization header. Roles, limits, disclosure and metrics therefore apply as usual,
// and there is no other way to authenticate. Sessions are cached for a while and reused by requests
// with the same credentials:
//
//	POST ─▶ method, origin, type ─▶ session of (realm, credentials) ─▶ body ─▶ PUBLISH or CALL ─▶ {"id"} or {"args", "kwargs"}
//	             │                      │ not cached: open an in-process connection, send HELLO
//	             └──────────────────────┴──────▶ status and {"error": URI, "args", "kwargs"}
//
// Cryptosign is not supported, because a single request cannot include a challenge. Neither are
// client certificates, because they do not reach the session's connection. Crossbar's signed
// requests (key and signature in the query) are rejected with 401.
//
// A body is read only after its sender has authenticated, and other requests can use the session
// while it arrives. Requests, sessions, bytes and time are limited. A client that abandons its
// request cancels the call. A page from another site is rejected unless its Origin is allowed, as
// for WebSocket.
//
// A publication with the query parameter majority waits for Config.DeclinesAsCutOff after its body
// has been read, and before it takes a request slot.
//
// An array of publications is pipelined through one session and gets an array of results
// (batch.go). A valid traceparent header becomes the option x_traceparent (trace.go).
//
// GET /subscribe streams server-sent events (subscribe.go, subscriber.go, stream.go). Each stream
// has its own session and no queue: the handler reads a chunk of a message from the router and
// writes it to the response. The router therefore handles slow clients, token expiry, reloads and
// drains as it does for any subscriber, and the stream's last event reports why the stream ended.
//
// With keep=true, the bridge also resumes subscriptions, reads histories and joins topics for the
// client (kept.go). The state that this needs travels in the event ids (eventid.go), so any node
// can serve the next request.
//
// That is the default for a request with Accept: text/event-stream. If its role may not resume,
// such a request gets an ordinary stream, and a gap notice at each reconnect.
//
// An id must fit the 8 KiB that nginx allows for a header. It records only the 16 publishers that
// have most recently used x_once, and the router recalls the others from its replay buffers. For
// histories, it records the 16 latest pairs of a publisher and a topic.
// An id that would still exceed 6 KiB is sent as 0, which causes the gap not_resumed at the next
// reconnect.
//
// A request with Accept: text/event-stream gets a transient failure as an end event with status
// 200, because an EventSource stops at any other status. That replaces the statuses 429, 502, 503
// and 504, the refusal at limits.realms, and those after an exception in an authorizer or in an
// authenticator of tickets.
//
// The resources that a request holds are charged to a [pool.Pool]: to the client's IP network
// during the login (login.go), and then to the realm and user. The pools and the cache of sessions
// (sessions.go) are the only shared state. A Bridge is safe for concurrent use.
package bridge
