// Package baseline provides the Raft-based routers that kleeblatt's gossip
// replication is compared with. A baseline node has the same sessions, broker,
// dealer, transport, links and failure detector as a kleeblatt node, but
// replicates subscriptions and registrations with Raft. It plugs into
// internal/node as a Replicator. The kleeblatt binary links none of this
// package, and no other package imports the Raft libraries.
//
// This package is not a public API, so its names can change in any release.
//
//	SUBSCRIBE ─ Tables ─ Propose ─▶ batch ─▶ leader ─▶ log ─▶ each node's cluster loop ─▶ table ─▶ Applied (own), Add and Remove (others')
//
// # Proposals
//
// The log holds interests (a node's subscriptions), registrations, node
// incarnations and purges. One entry carries a batch of up to 4,096 changes
// from one node. A node proposes a change immediately if it has no entry in
// flight. Otherwise it waits until that entry is committed, but for at most
// 5 ms. Followers forward entries to the leader over the Raft port and resend
// them when the leader changes. The state machine ignores duplicates.
//
// SUBSCRIBED and REGISTERED are sent when the entry is applied on the client's
// node. A change that is not committed within 5 s fails with
// wamp.error.unavailable, which is what clients on the minority side of a
// partition see. UNSUBSCRIBE and UNREGISTER are acknowledged immediately, as in
// kleeblatt, and replicated in the background. If a change is committed after
// it timed out, or a live node's rows were purged, the node proposes a
// correction as soon as it can.
//
// # Library behaviour
//
// hashicorp/raft sends the commit index to followers only with the next entry,
// or when a timer expires. To avoid that delay, the leader sends the same
// message immediately over the library's transport (see notice.go). A new
// cluster elects its first leader after a heartbeat timeout: 150 to 300 ms with
// raft-lan, and 1 to 2 s with raft. The leader sends ten heartbeats per
// timeout, even when it is idle.
//
// # Omissions
//
// Reads are not linearizable. Checking with the leader, or checking a lease,
// before routing each message would pay for a guarantee that WAMP does not
// give. The log is not persisted either: the library's disk store is a separate
// module, and every entry would wait for the disk. The Raft results are
// therefore those of an in-memory log, and better than they would be with a
// disk.
//
// # Conflicts
//
// Log order resolves conflicts. Every node rejects the second registration of a
// single-owner procedure, so there are no claims, verdicts or standbys. The log
// alone does not guarantee a single owner, though: a partitioned node keeps
// serving its callees while the majority frees their procedures and grants them
// again. The node revokes them only when it rejoins. raft-lease closes that gap
// (see lease.go).
//
// With options.x_barrier, the node queries every peer that it routes to until
// the peer has applied the entry. The reply to the client waits for these
// peers, as it does with gossip replication.
//
// # Routing
//
// As in kleeblatt, each node routes by its own view of membership: it ignores a
// peer's rows while gossip hides the peer, and restores them when the peer
// returns. In all baselines, retained events, histories and the session
// directory use gossip with kleeblatt's defaults. Only raft-paper also writes
// sessions to the log.
//
// # Clients of a minority
//
// A node serves its sessions whether or not it has a leader. With
// --require-leader, it treats them as etcd treats the streams of a client that
// sets WithRequireLeader: it refuses new ones while it has no leader, and ends
// the others after three election timeouts without one (see front.go). Their
// clients then try the next node.
//
// The log has no takeover. A callee that has moved gets its single-owner
// procedure back only when the leader has freed it.
//
// # Cluster membership
//
// The node started without --join bootstraps the cluster. If it has already
// discovered peers, it first queries whether they belong to a cluster, and if
// so waits to be added to that one. The leader adds each node that gossip
// reports as a non-voter. A new node can apply its own first entry only after
// all earlier entries, so that entry shows that it has caught up. It then
// accepts clients, and is promoted if there are fewer than --voters (3 or 5)
// voters.
//
// A dead non-voter is removed immediately, and a dead voter when another node
// can replace it. When the failure detector, which is the same as kleeblatt's,
// declares a node dead, the leader frees its single-owner procedures, and
// purges its other rows 30 s later. Because the log is in memory, a restarted
// node joins as a new Raft server.
//
// # Variants
//
// raft and raft-lan use hashicorp/raft, with default and LAN timeouts
// respectively.
//
// raft-paper re-implements the 2019 design of Autobahnkreuz from its paper and
// code. It is not that code. Sessions are in the log too, with one entry for
// each join and leave, and a client is admitted only after an entry for its
// connection has been committed (see gate.go; the original waited for four).
// All proposals pass through node 0, and messages are flooded to all nodes as
// soon as any node has a subscriber. A node serves clients before it has caught
// up, and node 0 bootstraps a cluster whenever it starts.
//
// raft-etcd is raft-lan with go.etcd.io/raft instead of hashicorp/raft.
// Comparing the two separates the effects of Raft from those of one library. A
// single goroutine drives the library, and each pair of nodes has one
// connection in each direction. PreVote and CheckQuorum are enabled.
// raft-etcd-1s is the same with election timeouts of 1 to 2 s, for long round
// trips and saturated CPUs.
//
// raft-lease is raft-etcd with a 2 s lease for each node, which the node renews
// through the log. A node without a lease revokes its single-owner
// registrations, and rejects new subscriptions and registrations at once. The
// leader frees those procedures 250 ms later. A timer enforces the lease, so a
// node that stalls for longer than that margin can still deliver a call too
// late; preventing that takes fencing tokens in the application.
//
// hybrid is raft-lease with only the single-owner registrations in the log.
// Subscriptions and shared registrations use gossip, with kleeblatt's waits for
// near nodes, and need neither a leader nor a lease. If a single-owner and a
// shared registration of one procedure race, the earlier one wins afterwards, as
// in kleeblatt.
//
// This package is for experiments only: the Raft port has no authentication or
// encryption.
//
// Imports: internal/node (the Replicator interface), internal/cluster/tables and
// internal/route/wire (element encoding), internal/node/config; hashicorp/raft
// and its logger; go.etcd.io/raft and protobuf for its messages.
package baseline
