// Package swim provides cluster membership and failure detection. It wraps serf and memberlist
// (SWIM with Lifeguard), and is the only package that imports them.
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
// (reusedaddress.go, seedpreference.go). docs/reference/exceptions.md lists the exceptions.
//
// # Testing
//
// Unlike package gossip, this package uses real time and randomness. Its tests run in
// testing/synctest on an in-memory network, and include random operator histories.
package swim
