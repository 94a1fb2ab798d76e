// Package strangers protects sessions from a process that has relayed from their PostgreSQL
// database without being their node's peer. Such a stranger deletes events that the sessions never
// get, and completes rechecks that never reach them. Their node is then exposed.
//
// # Invariants
//
// Fault model: nodes may crash, stall and be partitioned, and any process may take the lease. Nodes
// do not lie, wall clocks may be wrong, and the database keeps its list of the latest 100 holders.
// A peer that relays for up to separationTolerance after its link has gone down does not count as a
// stranger.
//
//  1. An exposed node authorizes its sessions again before they get a later event from the
//     database.
//  2. Their kept subscriptions get a gap notice, and so do clients that resume from a position
//     which that node has issued.
//  3. A holder of the lease exposes no node that it met before it began to relay, or before the
//     node began to serve, while their link lasts.
//
// Checked by TestWhichHoldersExposeANode, TestOnlyOlderReleasesAreExemptFromReports and the
// simulator's feature strangers.
//
// # Protocol
//
// The database lists the processes that have completed rows. A new holder sends that list to all
// nodes as a report (announce.go). Each node compares it with the processes that it has met
// (guard.go), so it needs no access to the database. Events can reach an exposed node in three
// ways, each of which preserves the first invariant:
//
//   - The node is reachable when the holder begins. The holder publishes nothing until the node has
//     decided about every grant, or has ended the sessions with undecided ones.
//   - The node is an unreachable peer. If a stranger may have relayed, the holder and the reachable
//     nodes quarantine it instead of waiting. A link delivers that notice ahead of any further
//     data.
//   - The node joins later. Every node that has a report quarantines a process on their first link,
//     unless the report lists it as the holder's peer. A process that does not serve yet ignores
//     the notice, so an ordinary start is unaffected.
//
// The holder repeats its report until each peer has acted on it, and adds the exposed nodes to it,
// which gives the second invariant.
//
// Times travel as ages, so the nodes' clocks need not agree. A delay makes a stranger's work appear
// later, which is the safe direction.
//
// Owner: the cluster loop. The state machine has no timers, because the holder's polls drive it.
package strangers
