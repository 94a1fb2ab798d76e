// Package worker is the state machine of one event loop. A [Worker] takes the messages of the
// loop's clients and the frames of other workers, passes them to its broker or its dealer, and
// returns effects. It does no I/O.
//
//	Input ──▶ Worker.Step ──▶ inbox ──▶ dispatch.go ──▶ broker.Broker ─┐
//	                                         └────────▶ dealer.Dealer ─┤
//	Effects ◀──────────────────────────────────────────  session.Core ◀┘
//
// The worker owns what involves both or neither of them: logins, access control, hooks, the
// inboxes, the meta procedures, and the order in which a session or a node ends. It may call the
// broker, the dealer, internal/session and the packages below them. Their calls back to it are all
// in host.go. It shares only the immutable snapshots and settings of internal/route with the
// cluster loop, so nothing is locked.
//
// A worker uses no clock, goroutine, lock, logger or global randomness. Effects are appended to the
// caller's slice, alias the worker's memory and are valid until its next Step. Workers exchange
// frames (package wire), whose bytes are the same within a node and between nodes.
//
// # The path of a message
//
// Step looks up the connection's session. If the session waits, the message waits in its inbox
// (inbox.go). At its turn, the worker parses it and calls the handler of its type (dispatch.go).
// The handler has a request with a URI authorized first (auth_rules.go). The rules are evaluated
// once per URI in use, and not at all for a role without rules. The tables have a node-wide memory
// budget, and entries that do not fit are refused (limits_tables.go).
//
// # Authentication and authorization
//
// A role may name an authorizer, a procedure that decides the requests that no rule covers
// (auth_authorizer.go). A realm may name an authenticator, which decides about logins
// (auth_authenticator.go). The worker calls both from an internal session without a connection.
// During such an auth callout (auth_callout.go), the client's messages wait in order. Only pings
// and renewals overtake a slow decision (auth_readahead.go).
//
// A reload replaces the route.Policy, and each worker checks its sessions against the new one
// (auth_review.go). A session stores the claims and the expiry of its token,
// and is checked in the same way when it renews the token (auth_renew.go). Revoked tokens are
// refused at WELCOME, and a sweep ends the sessions that a new revocation covers
// (auth_revocation.go).
//
// Hooks validate the messages themselves. They are functions of an embedding program, or plugins. A
// worker without hooks spends one comparison on them.
//
// # Meta procedures
//
// When a CALL names a URI in a reserved namespace, the worker looks it up in the table
// metaProcedures (meta.go). It parses the arguments and queries the cluster loop (FxQuery),
// which responds in the caller's serializer (InQueryResponse). Until then the call is pending like
// any other. A new meta procedure needs an entry in that table, a route.QueryKind and a handler for
// that kind. The cluster loop lists and clears retained events with the permissions that the
// worker has checked (meta_retained.go).
//
// # The end of a session
//
// terminateSession releases what a session holds, in an order that clients can observe
// (session_terminate.go). A draining node closes its sessions gradually, and lets calls in flight
// finish (session_drain.go).
//
// # Tests
//
// The tests of this package cover the broker and the dealer too. Data-driven tests (testdata,
// scenario_test.go) run whole clusters of workers and tables with package routertest. They are
// therefore in package worker_test, and export_test.go exposes the internals that they check.
package worker
