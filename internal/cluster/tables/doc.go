// Package tables holds one node's view of the replicated state: the routing index (Tables), the
// cluster's sessions (Directory), the members of topics (Rooms) and the retained events
// (Retention). They receive the changes that local workers propose and those that other nodes have
// made, and publish immutable snapshots of the result.
//
//	workers ── FxPropose ──▶ ┌────────┐  TxPropose / Applied   ┌────────────┐  RemoteAdd, RemoteRemove
//	        ◀─ InProposalResult ─── │ Tables │ ◀────────────────────▶ │ Replicator │ ◀─────────────────────── other nodes' sets
//	        ◀─ Cell ──────── └────────┘                        └────────────┘
//
// The Replicator is the protocol to which package cluster passes the changes: gossip, or Raft in
// the protocol comparison.
//
// All four types belong to the cluster loop. They are state machines without clocks, goroutines,
// locks, logging or randomness, and append their effects to the caller's slice. Workers do not
// import this package, but read its snapshots from a route.Cell.
//
// # Single-owner registrations
//
// The first registration of a procedure is a claim (registration_claims.go): a tentative element
// that receives no calls until every reachable node has acknowledged it or claimTimeoutMillis has
// passed. A node that has precedence refuses the claim before it acknowledges it. After a
// partition, a procedure can still have two owners (registration_conflicts.go). All nodes route to
// the earlier one at once. When the winner has not changed for half a second, the later owner's
// node revokes its registration, or puts it on standby if the realm specifies that or the callee
// would not register again. With x_owner or force_reregister, a new session takes over the
// registration of an earlier one (registration_takeover.go, registration_holders.go). When a
// graceful shutdown removes a procedure's last callee, a second index keeps the procedure for 10 s,
// so that its calls fail as unavailable and not as unknown (registration_vacated.go).
//
// An id is a keyed hash of the realm, match policy and URI, so all nodes agree on it
// (tables_ids.go). In a realm like Crossbar, the hash of a single registration also covers the
// callee's session id and order. The registration then has the id of its first callee, and each
// such callee causes on_create and on_delete. If a takeover changes a callee's order later, its own
// node keeps the id, and calls from the others find the registration by URI. Subscription ids never
// depend on a session, because a node's interest names none.
//
// # Sessions
//
// Each session is an element of its node's set (directory.go). Its worker proposes the element
// after sending WELCOME, and removes it after all of the session's other elements. Each node
// derives join and leave events from these elements for its own subscribers. They are queued with
// the router's other meta events (metaevents_queue.go). NextEvent returns them as frames for the
// workers that Realms.WorkersFor selects, and they never go to another node.
//
//	session   WELCOME ──▶ FxNotifyClusterLoop ─▶ Directory ─▶ TxPropose ─▶ Applied ─▶ visible, on_join    (peers: RemoteAdd)
//	          ends    ──▶ FxNotifyClusterLoop ─▶ Directory ─▶ TxPropose ─▶ Applied ─▶ removed, on_leave   (peers: RemoteRemove)
//	node      hidden: its sessions stay │ Show … Reached: the differences, leaves first │ Gone: all leave
//
// A user is online while it has a session, and for a grace period afterwards (presence_users.go).
//
// # Members of topics
//
// Rooms (rooms.go) derives the users of each topic from the elements of sessions that have
// subscribed with x_presence. It sends their changes in batches to this node's workers
// (rooms_updates.go). A leave marker, the record that a member has left, prevents a client's stale
// session from making its user a member again (rooms_markers.go). A banned user gets no grace
// period (presence_bans.go).
//
// # Meta events
//
// Each node also derives the meta events of registrations and subscriptions from the tables
// (metaevents.go). on_create precedes the event of the first session, and on_delete follows that of
// the last. A node reports its subscribers to the other nodes only while one of them has a listener
// for these events. It does so with notes: elements that it adds to its set and removes at once.
// Without listeners, nothing is stored or sent. A session never receives an event that it caused.
//
//	subscription   SUBSCRIBED ──▶ FxNotifyClusterLoop ─▶ Tables.Subscriber ─▶ on_create, on_subscribe ─▶ TxPropose note
//	registration   its element is added or removed ─▶ on_create, on_register / on_unregister, on_delete
//
// # Testaments and retained events
//
// All nodes know the testaments of all sessions. When a session's node is permanently lost, they
// are orphaned (directory_testaments.go). Package cluster has one survivor publish them, and each
// node queues a copy for those of its own subscribers that the publication does not reach.
//
// A retained event is an element in the set of the node that owns it (retention.go,
// retention_orphans.go). Each node enforces the limits, whichever node an event comes from. An
// event that exceeds them is refused, and hides the older event of its topic. If the two sides of a
// partition exceed a limit together, all nodes drop the same events, chosen by topic. Late
// testaments and repeated publications do not replace newer events (retention_late.go), and neither
// does a publication whose version has been overtaken (retention_overtaken.go). Events
// expire (retention_expiry.go) and can be cleared (retention_tombstones.go). A tombstone then hides
// the older events that other nodes may still have.
//
// A topic's next event replaces its tombstone, unless that is from clear. At the limit, the realm's
// oldest tombstones that are not from clear are dropped. If the budget of all realms is full, clear
// also drops those of deleted realms, as long as they outnumber those of its own.
//
// A wrong clock can change which of two conflicting registrations or retained events wins, but all
// nodes choose the same one. Between two events of one once publisher, the later one wins if its
// node is still running when they meet.
//
// A joining node fetches the retained events and testaments of absent nodes from its peers
// (handoff.go).
//
// All nodes end with the same retained event, but it is not the latest one in these cases:
//
//   - The nodes have exceeded a limit together, and have dropped the event. Only the publisher's
//     node can refuse one with x_retain_required, and in a testament that option acts like retain.
//   - A retry of an x_once publication replaces a newer event if maxRecentPublications others have
//     followed the original.
//   - A testament is discarded if the event is newer than its session's last sign of life: the time
//     when the connection closed, the session stopped responding to pings, or its node was last
//     heard from. It is also discarded if another session with a retained testament for the topic
//     has retained an event that is newer than the old testament.
//   - A partition outlasts cluster.leave_grace, so the other side retains the testament of an open
//     session. That session's node restores the previous event when the partition heals.
//   - A tombstone was dropped at a limit, and a node that was away brings back the event.
//
// # Queries
//
// internal/ops/metaapi implements the meta procedures, and takes the local results from here:
// sessions (query_sessions.go), registrations and subscriptions (query_routes.go), and the
// explanation of a route (query_explain.go). If only a session's own node has the answer, the
// caller's node queries its peers and merges their partial responses. Requests to kill sessions or
// revoke registrations and subscriptions take the same path (directory_kill.go).
package tables
