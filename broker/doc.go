// Package broker routes publications. Each worker has one [Broker], which handles PUBLISH,
// SUBSCRIBE and UNSUBSCRIBE, and the publications of other workers.
//
// A Broker owns the subscriptions, memberships and testaments of the worker's sessions, its replay
// buffers (package eventstore) and its histories (package history). It reads the cluster's
// subscriptions and retained events from a realm's snapshot. It may call internal/session and the
// packages below it, the worker only through [Host], and the dealer only through [Calls]. It is a
// pure state machine, and not a public API.
//
//	PUBLISH ──▶ OnPublish (publish.go)
//	                │
//	 topics.Index ──┴─ Match ──▶ Entry{ID, Workers, Nodes}, Entry, ...
//	                                   │      │       └─▶ other nodes: one forward frame each
//	                                   │      └─▶ other workers: one frame each ──▶ OnPublishFrame
//	                                   ▼
//	        Local ── Subscribers(ID) ──▶ slots ──▶ EVENT (publish_deliver.go)
//
// Consecutive publications to one topic are authorized and matched once, also with acknowledge and
// x_once (publish_batch.go). Those of one loop iteration share a receipt (recovery_acks.go). If an
// event of a kept subscription is dropped after its background conversion, the gap notice is sent
// with the client's next position (publish_conversions.go).
//
// # Testaments, retained events and histories
//
// The broker stores a session's testaments and publishes them in its worker's lane when the session
// ends. Worker 0 also publishes those of lost nodes (testament_orphans.go), and every worker drops
// duplicates by id (testament_copies.go). New subscribers get retained events after SUBSCRIBED
// (retained_replay.go). Worker 0 subscribes for the configured
// histories and passes their events to a history.Store (history.go). Publications to a topic with a
// history of its own go to the cluster loop, and history_last.go joins that history to a
// subscriber's live events. Calls that read past events first pass through the readScheduler
// (history_schedule.go).
//
// The cluster loop decides whether a retained event fits in its budget, and a publication with
// x_retain_required waits for that decision, unless it replaces a value while the limits are far
// (retained_required.go). On a node without a peer, the
// acknowledgement of a durable change waits for its commit (recovery_commits.go).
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
// A follower with x_stored_value also gets its own publications as corrections, and a cleared event
// if nothing is stored (retained_cleared.go). An outbox never drops a value without the worker's
// knowledge (retained_overflow.go).
//
// A worker knows only the values of the current session. After a reconnect, the client requests the
// retained events again, and compares their versions with those of its values. If the node is
// behind, the client skips the older stored value, and lists the topic in x_missing. The check then
// waits for all nodes, at most for maxWaitForDownNodes.
//
// A follower whose SUBSCRIBE has created the subscription skips the live events that are older than
// its retained one (retained_replay.go). The router drops no other event for its version, because a
// client's handlers share a subscription. Clients with x_corrections get the versions. With
// x_stored_value they skip every live event that is older than their value, so the check also
// covers a stored event that they may have skipped (retained_skipped.go).
//
// A retry can have a higher version than its publisher's later values, if its node has missed them.
// The follower's worker lowers that version if it has sent such a value (retained_retries.go), and
// a client that has come from another node recognizes the ids that it has had.
//
// Fault model: publications may race, clients may reconnect, and nodes may crash or be partitioned.
// A follower ends with the stored value, except in these cases:
//
//   - A follower changes its session, and its last value has an unknown version, because a node
//     before release 0.12 has stored it. The client discards the stored event if it has had that
//     before.
//   - A follower publishes with exclude_me while another value is on its way to it. The worker
//     gets the same input if the client has received that value first, and has then replaced it. A
//     correction would repeat the client's own value in that case, and WAMP has no acknowledgement
//     of events that would tell the two apart. So the own value counts as the last one.
//   - The last value is from an unreachable node, and is not known to have lost (awaitsTable). The
//     check waits for that node, or the topic's next value.
//   - The topic is never quiet for quietPeriod, or its check exceeds the budget.
//   - The stored event is deleted or has expired, and the follower lacks x_stored_value.
//
// A correction can repeat a value that the client has got in an earlier session, if that value has
// reached the node's table only after the resume.
//
// # Presence
//
// A subscription with x_presence is a membership of a topic (presence.go). It is not routed: the
// cluster loop sends the list of members and its changes, and the broker fans
// them out (presence_updates.go).
//
// # Resumable delivery
//
// The broker hosts an eventstore.Store (recovery.go). It marks subscriptions as kept
// (recovery_keep.go), starts them (recovery_start.go, recovery_early.go), holds a session's events
// back until it resumes (recovery_resume.go), delays PUBLISHED until a replica has the event
// (recovery_acks.go) and tracks publisher sequences (publish_once.go, publish_late.go).
package broker
