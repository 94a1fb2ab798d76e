// Package baseline is what the product's tables are measured against: the same node, with the same sessions,
// broker, dealer, transport, links and failure detector, whose subscriptions and registrations are replicated by
// Raft (hashicorp/raft) in gossip's place. It stands behind the seam that internal/node calls a Replicator.
// Nothing of it is linked into the product, and nothing else imports the library.
//
//	SUBSCRIBE ─ Tables ─ Propose ─▶ batch ─▶ leader ─▶ log ─▶ each node's cluster loop ─▶ table ─▶ Applied (own), Add and Remove (others')
//
// What is in the log. Interests and registrations, a node's lives, and purges. One entry takes what has gathered
// on one node, up to 4,096 changes. A change leaves at once when no entry of its node is under way. Otherwise it
// waits until that entry is back, or for 5 ms at most. Followers send entries to the leader over the port that the
// log itself uses, and send them again as soon as somebody else leads; what comes twice counts once. SUBSCRIBED and
// REGISTERED are sent when the entry is applied on the client's node. A change that is not in the log within 5 s is
// refused with wamp.error.unavailable: that is what a minority's clients are told. UNSUBSCRIBE and UNREGISTER are
// answered at once, as in the product, and reach the log when they can. What counts after it was refused, or was
// purged although its node lives, is set right by the node itself as soon as it can propose.
//
// What the library forces. It tells followers that an entry counts with the next entry, or when a timer is over. The
// leader here sends the same message at once, by the library's own transport (see notice.go). A new cluster's first
// leader is elected when a heartbeat has been missing: after 150 to 300 ms with raft-lan, 1 to 2 s with raft. The
// leader sends heartbeats ten times in that time, whether there is something to do or not.
//
// What is not run. Linearizable reads: a router that asked the leader, or a lease, before each message would pay for
// a promise that WAMP does not make. A log on disk: the library's store for it is another module, and each entry
// would wait for the disk. Raft's figures are those of a log in memory, and so better than with a disk.
//
// Conflicts. The log decides: the second registration of a procedure with one owner is refused on all nodes alike,
// so there are no claims, verdicts or standbys. The log alone does not guarantee a single owner, though: a node that
// is cut off keeps serving its callees while the majority frees their procedures and grants them again. It
// revokes them only when it comes back. raft-lease closes that gap (see lease.go).
//
// options.x_barrier. All nodes that messages go to are asked whether they have applied the entry. The answer to the
// client waits for them, as it waits for gossip's tables.
//
// Whom messages go to is a node's own view, as in the product: rows of a node that gossip hides are not routed by,
// and come back with it. Retained events, histories and the session directory use gossip in all baselines, with the
// product's defaults. Only raft-paper also has sessions in its log.
//
// The cluster. The node without --join founds it. When it has met others it first asks whether they are in a
// cluster, which then takes it in. The leader adds each member that membership tells of as a non-voter. Its first
// entry, which it can write and apply only with all that came before, makes it ready for clients and, as long as
// there are fewer than --voters (3 or 5), a voter. A dead voter loses its vote when another can have it, a dead
// non-voter at once. When membership, which the product uses too, reports a node as dead, the leader frees its
// single-owner procedures, and purges its other rows 30 s later. The log
// is in memory: a server is a life of a node, and who comes back is another server.
//
// raft-paper is a re-implementation of the 2019 design of Autobahnkreuz, as its paper and code describe it, not that
// code: who is connected is in the log as well (one entry for each join and leave), and nobody is let in before an
// entry for the connect has come back (gate; the original's accept waited for four). All proposals go by way of node
// 0, messages go to all nodes as soon as any has a subscriber, clients are served before the tables are known, and
// node 0 founds a cluster whenever it starts.
//
// raft-etcd does what raft-lan does, with etcd's library (go.etcd.io/raft) in the place of hashicorp's. What both
// show belongs to Raft; what one of them shows belongs to its library. One goroutine drives it, and messages go
// over one connection in each direction between two nodes. It has pre-votes, and a leader that hears no majority
// steps down. raft-etcd-1s is the same with elections after 1 to 2 s, for long round trips and saturated CPUs.
//
// raft-lease is raft-etcd with a 2 s lease for each node, which the node renews through the log. A node without a
// lease revokes its single-owner registrations, and rejects new subscriptions and registrations at once. The leader
// frees those procedures 250 ms later. A timer enforces the lease, so a node that stalls for longer than that margin
// can still deliver a call too late; preventing that takes fencing tokens in the application.
//
// It is a laboratory's: the log's port knows neither keys nor certificates.
//
// Imports: internal/node (the seam), internal/router/tables and internal/router/wire (what an element says), internal/node/config;
// hashicorp/raft and its logger; go.etcd.io/raft and the protobuf of its messages.
package baseline
