// Package longpoll implements WAMP over HTTP long polling (advanced/transport_http_longpoll.md),
// for clients behind proxies that block WebSocket:
//
//	POST /longpoll/open        {"protocols": ["wamp.2.json"]} ─▶ {"protocol": "wamp.2.json", "transport": ID}
//	POST /longpoll/ID/receive  waits for a message ─▶ 200 with one message, or with all queued ones (.batched)
//	POST /longpoll/ID/send     one message, or several (.batched) ─▶ 204
//	POST /longpoll/ID/close    ─▶ 204
//	POST /longpoll/probe       ─▶ 200 if the node is ready; an extension that opens no transport
//
// A transport is an in-process RawSocket connection, so its session logs in, is limited and is
// counted like any other. The package resolves the cases that the specification leaves open as
// follows:
//
//   - A receive that gets no message ends with 204 after pollTimeout, and the client polls again.
//   - Of two concurrent receives the later one wins, because the earlier may belong to a broken
//     connection. The earlier one ends with 204.
//   - A transport is closed if its client makes no request for idleTimeout, or does not collect its
//     queued messages.
//   - An unknown ID gets 404, and so does that of a transport that has ended, once the router's
//     last message (ABORT or GOODBYE) has been received. Closing such a transport is not an error,
//     because clients do that after GOODBYE.
//   - An invalid message gets 400, and the router ends the session, as on other transports.
//   - The specification's "202, no content" is 204, which autobahn-js expects.
//     Config.UseStatusAccepted makes it 202.
//
// The ID has a secret of 144 random bits, which ties the requests together. Client certificates and
// channel bindings are not available, because the requests may use different connections.
//
// Transports and queued messages are charged to pools (admission.go), by the user that WELCOME
// names. Each transport also reserves the connections for its requests (Config.Admit), so that a
// full node refuses only new ones.
//
// # Numbered requests
//
// Proxies and links may drop, repeat or delay any request or response. With the parameter ?at=N,
// every message still arrives once and in order, or the transport ends:
//
//   - In a send, N counts the messages that the client has sent before. The transport skips those
//     that it already has, and refuses a gap with 409.
//   - In a receive, N counts the messages that the client has received. A message stays queued
//     until such a count includes it. An outdated count gets 409, and has no effect.
//
// The responses to open and probe announce this with "numbered", and the size limit of a send
// with "max_body". With ?heartbeat=1, an idle receive ends after heartbeatTimeout.
//
// A page that is unloading cannot wait for responses, so its close may overtake its last sends.
// With ?linger=1, a close therefore takes effect after lingerTimeout.
//
// # Forwarding
//
// An ID begins with the [NodeTag] of its node. Any other node passes a request on to that one
// (forward.go, forward_serve.go), and keeps only capacity for the next one (forward_admission.go).
// Load balancers therefore need no sticky sessions, and a draining node stays reachable after it
// has closed its ports.
//
// # Concurrency
//
// A Server is safe for concurrent use. Each transport has one goroutine, which reads from the
// router. Request handlers write to the router, one at a time.
package longpoll
