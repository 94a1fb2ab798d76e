// Package session is the core that a worker shares with its broker and its dealer.
//
// A [Core] owns the table of sessions with their credentials and quotas, their output, the pauses
// of backpressure, the timers, the pending changes of the routing tables, and the counters. It
// routes nothing. It may call internal/route and the packages below it, the worker only through
// [Host], and the event store only through [Confirmer]. It is a pure state machine.
//
// # Terms
//
//   - A slot is the index of a session in its worker's [Table].
//   - The arena is the buffer that holds the encoded messages and frames of one step.
//   - A proposal is a change of the tables that the worker has sent to the cluster loop, and that
//     is not applied yet.
//   - A grant is a subscription, registration or testament that a session was allowed to make.
//   - The reserve is the part of a pool that only realms and users with little usage may take
//     (package reserve).
//
// # Output
//
// A handler encodes a message into the arena, and emits an [Effect] for it (output.go). Output
// waits in three places, one after the other: behind a conversion, behind a gate
// (near_responses.go) and in the connection's outbox. Replays and corrections ask
// [Core.IsBackedUp] about all three.
//
// A payload is converted for receivers with another serializer (transcode.go). Large ones are
// converted outside the event loop (transcode_background.go), while the later output for their
// receivers waits (transcode_heldoutput.go).
//
// A full outbox or link pauses the sessions that send to it (backpressure.go). Roles and realms
// limit a session's resources and message rate (limits_quota.go).
//
// # Near peers
//
// A response waits until the near peers that it concerns have applied the request, for at most
// NearWaitLimit (near.go). A table change waits for gossip's acknowledgements, which the
// cluster loop collects. A publication or GOODBYE waits for a sync request of the event store, to
// which all workers of the peer respond. A worker marks a peer whose response is overdue, and the
// cluster loop decides when to skip that peer. Without a near peer, nothing waits.
//
// PUBLISHED waits in the session's queue of acknowledgements (broker/recovery_acks.go). The other
// responses wait in the connection's output, with everything that follows them (near_responses.go).
// A PUBLISH or CALL waits for its session's earlier SUBSCRIBEs
// (internal/worker/inbox_subscriptions.go).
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
// # Diagnostics
//
// Denied requests, skipped receivers and ended sessions leave bounded records, which explain why a
// client missed an event (diagnostics.go). A traffic.Meter counts by procedure, topic and session.
package session
