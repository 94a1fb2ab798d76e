// Package worker is the session side of the router. A Worker owns the sessions of one event loop.
// Its inputs are their clients' messages and the frames of other workers, and it returns effects.
// It does no I/O.
//
//	 connections                      one node                                other nodes
//	                 ┌────────┐ FxPostToWorker / InFrame ┌────────┐
//	InMessage ─────▶ │ Worker │ ◀──────────────────────▶ │ Worker │ ── FxForward / InFrame ──▶ their Workers
//	  FxSend  ◀───── │   0    │                          │   1    │
//	  FxFanout       └─┬────▲─┘                          └─┬────▲─┘
//	                   │    │ one atomic load              │    │
//	         FxPropose │  ┌─┴──────────────────────────────┼────┴─┐
//	  InProposalResult │  │ Cell: *Snapshot (per realm)    │      │
//	                   ▼  └─▲──────────────────────────────▼──────┘
//	                 ┌──────┴────────────────┐
//	                 │ tables (cluster loop) │
//	                 └───────────────────────┘
//
// # Ownership
//
// A session, its pending calls and its invocations belong to exactly one Worker. The replicated
// state belongs to package tables. The two share only the types of package route, such as the
// realms with their settings and immutable snapshots, so nothing is locked. A per-realm rule is
// declared in package route and enforced by the worker.
//
// A worker is a state machine: it uses no clock, goroutine, lock, logger or global randomness.
// Effects are appended to the caller's slice, alias the worker's memory and are valid until its
// next Step.
//
// Worker groups its state into types such as sessionTable, logins, peerStates, fanout and
// transcoding, each of which states its invariants. New state belongs in one of them, because a
// lint test limits Worker to 40 fields. A feature type, such as presenceRooms or calloutState, also
// has the methods for its state, and a pointer to its worker.
//
// # Files
//
//	api.go, worker.go, frames.go  inputs, effects and their dispatch
//	inbox*.go                     the messages of a session that wait for their turn
//	session*.go                   handshake, session table, shutdown and cleanup
//	auth_*.go                     authentication, authorization, tokens and reloads
//	publish*.go, subscribe*.go    publish and subscribe
//	call*.go, register.go         remote procedure calls
//	meta*.go                      the procedures that the router implements
//	retained_*.go, history*.go    retained events and event histories
//	recovery*.go                  kept subscriptions and resumption
//	near*.go                      waits for near peers, and for a session's subscriptions
//	presence*.go                  members of a topic
//	transcode*.go                 conversion between serializers
//	backpressure*.go, limits*.go  flow control, rates and budgets
//	proposals*.go                 changes that wait for the tables
//	errors*.go                    the error texts that clients get
//	hook*.go, testament*.go       message hooks and testaments
//	diagnostics*.go, metrics*.go  records and counters for operators
//
// # Terms
//
//   - A slot is the index of a session in its worker's sessionTable.
//   - The arena is the buffer that holds the encoded messages and frames of one step.
//   - A proposal is a change of the tables that the worker has sent to the cluster loop, and that
//     is not applied yet.
//   - A grant is a subscription, registration or testament that a session was allowed to make.
//   - A note is the data that package dealer stores with a call or an invocation.
//   - The reserve is the part of a pool that only realms and users with little usage may take
//     (package reserve).
//
// # The path of a message
//
// Worker.Step looks up the connection's session (session.go). If the session waits, the message
// waits in its inbox (inbox.go). At its turn, the worker parses the message (package codec)
// and calls the handler of its type: subscribe.go, publish.go and publish_deliver.go, register.go,
// call.go (the caller's side) or call_invoke.go (the callee's side). A request with a URI is
// authorized first (auth_rules.go). The rules are evaluated once per URI in use, and not at all for
// a role without rules. Workers exchange frames (package wire), whose bytes are the same within a
// node and between nodes. Consecutive publications to one topic are authorized and matched once
// (publish_batch.go).
//
// Progressive calls (call_progressive.go), rerouted calls (call_reroute.go) and opaque payloads
// (passthru.go) take the same paths. A procedure that a URL serves takes precedence over
// registrations (call_http.go). The pages of an embedding program prefer its callees
// (call_local.go).
//
// Output waits in three places, one after the other: behind a conversion, behind a gate
// (near_responses.go) and in the connection's outbox. Replays and corrections ask
// Worker.isBackedUp about all three.
//
// A payload is converted for receivers with another serializer (transcode.go). Large ones are
// converted outside the event loop (transcode_background.go, FxConvertPayload), while the later
// output for their receivers waits (transcode_heldoutput.go). If an event of a kept subscription is
// dropped after its conversion, the gap notice is sent with the client's next position
// (transcode_heldgaps.go).
//
// # Testaments, retained events and histories
//
// A session's worker stores its testaments and publishes them in its own lane when the session
// ends. Worker 0 also publishes those of lost nodes (testament_orphans.go), and every worker drops
// duplicates by id (testament_copies.go). New subscribers get retained events after SUBSCRIBED
// (retained_replay.go). The worker stores no events itself: worker 0 subscribes for the configured
// histories and passes their events to a history.Store (history.go). Publications to a topic with a
// history of its own go to the cluster loop, and history_last.go joins that history to a
// subscriber's live events.
//
// # Corrections
//
// A retained publication reaches a worker twice, as a live event and as a change of the tables. The
// live events of different sessions can arrive in another order than the one in which the tables
// store them, and a subscriber can miss one: while it subscribes, or in a partition. One rule
// repairs all of that. When a topic is quiet, and a subscriber's last value is not the stored one,
// the subscriber gets the stored one.
//
// The rule applies to followers, which are the subscribers with get_retained or x_corrections. If
// either value is a testament, it applies to all subscribers. A live event or a table change begins
// a check of its topic, which records the subscribers' values (retained_values.go). A version
// (route.NextVersion) shows which value is newer, but not whether an older event is still in
// transit, or whether the tables will ever store a newer one. A round of confirmations therefore
// precedes each correction (retained_corrections.go).
// A kept follower takes its last values to its next session, in its position and its list of seen
// events (retained_resume.go). A follower with x_stored_value also gets its own publications as
// corrections, and a cleared event if nothing is stored (retained_cleared.go). An outbox never
// drops a value without the worker's knowledge (retained_overflow.go).
//
// A follower whose SUBSCRIBE has created the subscription skips the live events that are older than
// its retained one (retained_replay.go). The router drops no other event for its version, because a
// client's handlers share a subscription. Clients with x_corrections get the versions, and take a
// value that they have had before unless their last one is newer.
//
// Fault model: publications may race, clients may reconnect, and nodes may crash or be partitioned.
// A follower ends with the stored value, except in these cases:
//
//   - A follower changes its session, and the next node does not know its last value. That node can
//     only send the stored event, which a client discards if it has had it before a value with a
//     higher or unknown version: one that a crash or a restore has lost, a late retry, or one from
//     a node before release 0.12. Clients of 0.11 discard every id that they have had.
//   - A position exceeds maxContestedPerPosition, or its space for values, and the resume has no
//     gap.
//   - A follower publishes with exclude_me while another value is on its way to it. The worker
//     gets the same input if the client has received that value first, and has then replaced it. A
//     correction would repeat the client's own value in that case, and WAMP has no acknowledgement
//     of events that would tell the two apart. So the own value counts as the last one.
//   - The last value is from an unreachable node, and is not known to have lost (awaitsTable). The
//     check waits for that node, or the topic's next value.
//   - The topic is never quiet for quietPeriod, or its check exceeds the budget.
//   - The stored event is deleted, or has expired. No event reports that.
//
// A correction can repeat a value if the client's next node cannot know that it has that value:
// the connection has ended before the position that follows a correction or an own value, or the
// value has reached that node's table only after the resume.
//
// # Presence
//
// A subscription with x_presence is a membership of a topic (presence.go). It is not routed: the
// cluster loop sends the list of members and its changes (InPresenceUpdate), and the worker fans
// them out (presence_updates.go).
//
// # Resumable delivery
//
// The worker hosts an eventstore.Store (recovery.go). It marks subscriptions as kept
// (recovery_keep.go), starts them (recovery_start.go, recovery_early.go), holds a session's events
// back until it resumes (recovery_resume.go), delays PUBLISHED until a replica has the event
// (recovery_acks.go) and tracks publisher sequences (publish_once.go, publish_late.go).
//
// # Near peers
//
// A response waits until the near peers that it concerns have applied the request, for at most
// NearWaitLimit (near.go). A table change waits for gossip's acknowledgements, which the cluster
// loop collects. A publication or GOODBYE waits for a sync request of the event store, to which all
// workers of the peer respond. A worker marks a peer whose response is overdue, and the cluster
// loop decides when to skip that peer. Without a near peer, nothing waits.
//
// PUBLISHED waits in the session's queue of acknowledgements (recovery_acks.go). The other
// responses wait in the connection's output, with everything that follows them (near_responses.go).
// A PUBLISH or CALL waits for its session's earlier SUBSCRIBEs (near_requests.go).
//
// WELCOME and the responses to a join or a leave wait for no other node. Instead, the read of a
// list first fetches the changes of the near nodes, which takes one round trip, or up to two while
// other reads are waiting. A busy node can take 5 ms longer to announce a new session to its peers,
// which delays their on_join. A node that has too many pending barriers skips a realm's barrier.
//
// On a far or skipped node, a first event does not prove that a subscription has taken effect. If
// another subscriber of the topic has just left the same node, an event can still arrive on that
// subscriber's route, and the next ones can be missing until the publisher's node has learned of
// the new subscription.
//
// # Budgets
//
// The tables and the retained events have node-wide memory budgets (route.Budget). Workers refuse
// table entries that do not fit (limits_tables.go). The cluster loop decides about retained events,
// and a publication with x_retain_required waits for that decision (retained_required.go). The
// cluster loop also clears and lists them, with the permissions that the worker has checked
// (retained_meta.go).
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
// (auth_review.go). A session stores the claims and the expiry of its token (auth_credentials.go),
// and is checked in the same way when it renews the token (auth_renew.go). Revoked tokens are
// refused at WELCOME, and a sweep ends the sessions that a new revocation covers
// (auth_revocation.go). Roles and realms also limit a session's resources and message rate
// (limits_quota.go).
//
// Hooks validate the messages themselves. They are functions of an embedding program, or plugins. A
// worker without hooks spends one comparison on them.
//
// # Meta procedures
//
// When a CALL names a URI in a reserved namespace, the worker looks it up in the table
// metaProcedures (meta.go). It parses the arguments and queries the cluster loop (FxQuery), which
// responds in the caller's serializer (InQueryResponse). Until then the call is pending like any
// other. A new meta procedure needs an entry in that table, a route.QueryKind and a handler for
// that kind. Calls that read past events first pass through the readScheduler
// (history_schedule.go).
//
// # Diagnostics
//
// The worker reports why each session ends (session_end.go, FxLogSessionEnd), measures calls,
// logins and realms, and can list its open sessions (session_list.go). Denied requests, skipped
// receivers and ended sessions leave bounded records, which explain why a client missed an event. A
// traffic.Meter counts by procedure, topic and session.
//
// # Shutdown
//
// A draining node closes its sessions gradually, and lets calls in flight finish
// (session_drain.go).
//
// # Tests
//
// Data-driven tests (testdata, scenario_test.go) run whole clusters of workers and tables with
// package routertest. They are therefore in package worker_test, and export_test.go exposes the
// internals that they check.
package worker
