// Package cluster is the cluster loop: the part of a node that exists once, and runs on its first
// event loop. It synchronizes the routing tables with the other nodes, and decides which of them
// are routed to.
//
//	workers ── Propose ──▶ tables ──▶ gossip ──▶ mesh ──▶ peers
//	   ▲                     │          ▲          │
//	   └──── snapshots ──────┘    membership       └──▶ frames for the workers
//
// It drives the pure state machines and connects their effects:
//
//	edits.go           internal/cluster/tables: proposals of the workers, claims, entries of peers
//	replication.go     gossip and barriers
//	replicator.go      the Replicator that replaces gossip in experiments
//	tablebudget.go     the charges of all nodes' entries against limits.tables_total
//	membership.go      SWIM events, and a new incarnation of this node
//	seeds*.go          silent seeds, and forgetting the disposable nodes that the seeds no longer list
//	peer*.go           each peer's state, slot, link events, stale entries, traits and health
//	near*.go           the peers for which responses wait
//	majority.go        the ping of the peers before an HTTP publication
//	forward*.go        frames between the workers and the links
//	lostevents.go      the reports of events that a link has lost
//	roster.go          the event store's roster
//	retained*.go       retained events, and the clock by which they expire
//	testaments.go      the publication of a lost node's testaments by one survivor
//	history*.go        event histories, with and without per_topic
//	presence*.go       members of topics, recent users and bans
//	listreads.go       the wait for the near peers' changes before a list is read
//	revocations.go     revoked users and tokens
//	storage*.go        the durable realms on disk, and backups
//	readiness.go       the conditions under which the node serves clients
//	safetostop*.go     the check whether a node can be stopped
//	shutdown*.go       graceful shutdown and its handover
//	report.go          the snapshot for internal/ops/telemetry
//
// Cluster itself connects the tables, gossip and the peers. A feature with state of its own, such
// as storage or quarantine, is a separate type, and parts.go passes it the things that it depends
// on.
//
// Cluster.EndIteration defines the order of the steps within one loop iteration. Table changes are
// sent ahead of the messages that depend on them.
//
// # Large tables
//
// The loop adds and withdraws a peer's elements in batches. Sets consist of copy-on-write pages
// (crdt/table.go), so gossip can serve a joining node from a frozen copy. These cases still visit a
// whole table in one iteration:
//
//   - A peer is gone or returns while a client listens to subscription meta events.
//   - A peer with testaments or Crossbar's session details is gone or returns.
//   - A user is banned, or sessions are killed by user, role or realm.
//   - A running node starts a new incarnation.
//
// # Lost events
//
// A link drops events when it is full, and discards its window after a long outage. Its receiver
// never learns which, so the sender matches each such event, unless it is volatile, against the
// peer's subscriptions. Once the peer is reachable, the sender reports their ids, at most once a
// second and until the peer responds. The peer's workers then close the subscribers of other WAMP
// libraries (broker/subscribe_lost.go). No report crosses a partition, so both sides keep
// serving. A report names the incarnation that the events were for, and a restarted node ignores
// it.
//
//   - The report covers all subscriptions if the sender has discarded the peer's entries, after
//     cluster.retain or because the peer was forgotten.
//   - It can include events that have arrived without an acknowledgement, or that a filter would
//     have withheld, and it also closes sessions that have subscribed since the loss.
//   - There is no report if the sender exits first, or if the sender has
//     not known of the subscription. Later events can arrive before the close.
//
// # Wrong clocks
//
// Events are stamped and expire by the median of the nodes' clocks, without those before 2020. One
// wrong clock of two can delay an expiry, but cannot advance it. The cases are:
//
//   - If a minority of the clocks is wrong, or one of two is in 1970, events expire on time. After
//     a clock was ahead, tombstones stay longer by that amount.
//   - If the known clocks have no majority, events expire late, by up to the difference. Once most
//     clocks agree within a minute, those stamped in the future age from then; retained ones also
//     from each restart of all nodes.
//   - If a single node's clock jumps forward by more than a minute, the node waits 10 minutes
//     before it expires events by the new time.
//   - If one of two nodes whose clocks disagree shuts down, its clock still counts if it is the
//     earlier one, or if a history has disks=2. Otherwise the remaining node dates the events by
//     its own clock.
//   - If a node starts with a wrong clock and reaches no peer, or most clocks are wrong, new events
//     carry the wrong time, and expire early or late once it is corrected. With disks=2, a node
//     that awaits its peers stamps no earlier than its last commit before the start.
//   - If a durable node starts with its clock behind, new events still replace the stored ones.
//     Nothing expires until the clock is set or a peer supplies the time.
//   - If a durable node starts more than 180 days after its last commit, it keeps a copy of its
//     store, raises store_set_aside, and for 10 minutes counts time from that commit. With a
//     smaller jump or an empty store, a lone node follows its clock at once.
//
// # Handover and headroom
//
// A handover has failed if some events have fewer than two copies, or two zones with disks=2,
// although the peers that are not draining allow two. The node's own disk counts as a copy.
//
// The peers may exceed limits.history_bytes until an hour after they were last offered topics, and
// after a node with events was last absent. A starting node loads its store with the same headroom.
// On a nearly full volume, the histories stop growing while about a quarter of the budget is still
// free, plus space for a peer's topics with disks. A full limits.synced_history_bytes does not keep
// a node unready on a healthy disk on which it was ready before, unless that limit was lowered.
//
// # Silent seeds
//
// Rechecks and revocations list a silent seed as unconfirmed (seeds.go) in two cases. On a node
// that is alone, that excludes a seed that no longer resolves and the address of a forgotten node.
// The wait ends after cluster.forget_after, or when an operator forgets the address, until a node
// responds there. On a disposable node, the addresses of the last successful lookup count,
// including those of forgotten nodes. Only an operator ends that wait, and only while the address
// stays listed and silent. Of a dual-stack name, only the addresses of the node's own IP version
// count, unless the name lists more peers in the other version.
//
// # Bypassed nodes
//
// Rechecks and revocations do not wait for a node that was forgotten, is presumed dead, or was
// replaced under its name. If it is still running, its clients keep their access to each other.
// The results name it if it was merely silent for Config.ForgetAfter, which proves nothing.
// When it returns, it fetches the revocations, discards its cached decisions and rechecks all
// sessions (quarantine.go). Until a grant is allowed again, it gets nothing from other nodes:
//
//   - A subscription misses their events, which count as dropped with the reason
//     event_awaiting_recheck. Those of a kept one wait for up to 5 s, and are then skipped with the
//     notice "dropped".
//   - Retained events and the members of topics arrive afterwards.
//   - Their calls go to another callee, or fail with wamp.error.unavailable.
//   - History reads fail with that error. So do meta calls and calls to other nodes, until the
//     revocations have arrived.
//
// If the node was bypassed for longer than revocations are stored, at least 10 minutes, it closes
// the equally old sessions of configured users and authenticators. Anonymous sessions whose role
// has neither rules nor an authorizer are not interrupted, and neither is a node that was presumed
// dead while no access was withdrawn.
//
// Behind a firewall that refuses connections, each side presumes the other dead. A recheck on the
// smaller side then bypasses all nodes of the larger one, which also withhold each other's events
// when the partition ends.
//
// Owner: the first event loop. The package has no goroutines, locks or clocks of its own: it
// reaches the workers and the process through the Workers and Host interfaces.
//
// # Minorities
//
// A node that has lost more nodes than it reaches tells its workers (minority.go), which tell the
// clients that can move. No node decides for another.
//
// An HTTP backend has no session that could be told, so it asks before each publication
// (majority.go). The node declines in a minority, or if it cannot hear from half of the cluster
// within a second. An event that it accepts can still arrive after the backend's later ones:
//
//   - The partition begins between the peers' responses and the event's delivery.
//   - The node needs far peers for its half. They are not awaited until a ping is overdue.
//   - The partition is one-way, and new bytes of the peers keep arriving, as on a congested link.
//
// Before a node accepts a client that leaves a minority, it redials its lost peers
// (minority_redial.go), so that the end of a site's outage moves nobody.
package cluster
