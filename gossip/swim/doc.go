// Package swim provides cluster membership and failure detection. It wraps serf and memberlist
// (SWIM with Lifeguard), and is the only package that imports them.
//
// This package is not a public API, so its names can change in any release.
//
// SWIM carries only hints: members and their failures, each member's tags (incarnation, link
// address, protocol version), a table digest in each probe response, and table versions as
// coalesced, rate-limited user events. The tables themselves are replicated only over the links
// between nodes.
//
// # Goroutines
//
//	serf ──EventCh──► consumeSerfEvents ──┐
//	memberlist ──delegates────────────────┼──► mailbox ──► deliver ──► OnEvent
//	rejoinLoop ───────────────────────────┘   (coalesced)  (one goroutine)
//
//	rejoinLoop ──► serf.Join (seeds, former members)
//	lookupLoop ──► DNS and seed files (only with Config.SeedsListAll)
//	announceLoop ──► broadcasts of tags and table versions
//	introduceLoop ──► exchanges with the members that do not respond over UDP
//	checkOriginsLoop ──► exchanges with the nodes that may belong to another cluster
//	checkTwinsLoop ──► exchanges with the second process that has a name
//
// The consumeSerfEvents goroutine owns the member list. It never blocks, because serf stalls while
// EventCh is full. Delegates (memberlist's callbacks) run with memberlist's lock held, so they only
// enqueue an event in the mailbox. The mailbox holds at most one probe response and one table
// version per member, so a slow consumer costs memory in proportion to the cluster size and never
// stalls the cluster. The rejoinLoop and announceLoop goroutines do all work that may block on the
// network.
//
// # Convergence and rejoining
//
// Gossip occasionally misses a member, so each probe response also carries a checksum of the
// members that the sender considers alive. A node that repeatedly receives checksums different from
// its own exchanges the full member list with one of the senders.
//
// A node rejoins even after a partition so long that serf has forgotten the other members. For as
// long as the process runs, it retries missing seeds and former members, several at a time,
// starting with those most likely to respond. [Config.Keep] receives the members' addresses
// whenever they change, so the node can also find the cluster after a restart. It gives up an
// address only if its member has left, was replaced, or was forgotten (forget.go).
//
// A starting node that finds only other starting nodes keeps searching for the running cluster
// (newnodes.go). On a network without UDP, a node delivers its tags to each member over TCP
// (introduce.go), and pings over TCP to resolve name conflicts (tcp.go).
//
// # Name conflicts
//
// Two processes with the same name are distinguished by the incarnation with which each started.
// The one that has not yet joined must exit. If both have joined, the younger one must exit. If the
// other process has a different address and does not respond, it is treated as the stale record of
// a crashed process. Every node that sees both processes notifies them (twins.go).
//
// Several conflicting names at once indicate a different cluster. Its gossip is rejected, and both
// clusters keep running (foreign.go). Gossip admits no member whose cluster has not passed that
// check (origin.go), so a node that takes over a member's address does not pass for a restart
// (reusedaddress.go, seedpreference.go).
//
// Clusters with the same key and the same node names therefore stay separate, with these
// exceptions:
//
//   - The node at the reused address has no seed but itself, or reaches none before the last 2 s of
//     cluster.alone_after. It looks like a restart, and joins the crashed node's cluster. Attempts
//     are up to 3.5 s apart, so that setting must exceed an outage of the seeds by 6 s.
//   - No other name has been in use in both clusters for a minute. They merge like the sides of a
//     partition. A node that runs alone counts as a cluster.
//   - A node of either cluster has a link address so long that its metadata nearly fills
//     the limit of 512 bytes.
//   - Release 0.8 or older has saved the address in the data directory of a starting node.
//
// Conversely, the sides of a partition look like two clusters if all nodes of one side have
// restarted without data directories, and a name is in use on both. They merge a minute after one
// of its two nodes has stopped. Two nodes with one name also look like two clusters if they have at
// most one peer in common, and some node first ran alone, or restarted without seeds and a data
// directory. Both then keep running, and the nodes that see both raise name_conflict.
//
// # Joining
//
// A starting node contacts its seeds and saved peers. It joins at once if it finds only itself, or
// a node that has joined a cluster or runs alone. If it finds only other starting nodes, it joins
// when every seed of these nodes has resolved, and has led to a node or refused the connection.
// Otherwise it waits for cluster.alone_after, and reports that it is alone if it has found no node.
// A disposable node whose other addresses all refuse connections waits at most 10 s, and does not
// report that.
//
// A seed with another cluster key prevents the start, unless another address leads to the node's
// cluster. A saved peer with another key only causes a warning.
//
// # Testing
//
// Unlike package gossip, this package uses real time and randomness. Its tests run in
// testing/synctest on an in-memory network, and include random operator histories, without links or
// clients. In those, nodes that can find each other must form one cluster within 30 s, and no
// running node may count as shut down. The later of two nodes with one name must exit. If they look
// like two clusters, a node must report them instead, and merging may take another minute.
//
// The simulator runs no code of this package. Its model of membership joins all nodes that can
// reach each other, and always ends the later of two nodes with one name.
package swim
