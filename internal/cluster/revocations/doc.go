// Package revocations keeps the revocations of all nodes equal.
//
// The node that accepts a revocation pushes it to every peer, and counts the confirmations
// (revoke.go). In a durable realm, each node confirms after its commit. A node that restores a
// backup pushes its revocations too. Anti-entropy repairs missed pushes
// (exchange.go): two nodes compare the digests of their sets, and swap the shards that differ. A
// node starts such an exchange
//
//   - with a peer that has become reachable, which covers joins, restarts and healed partitions;
//   - with all peers shortly after its set has grown, because the source of the change may die
//     before it has reached them;
//   - with all peers once a minute, which covers entries that a wrong clock has expired early.
//
// A joining node serves clients only after an exchange with every reachable peer. After that, a
// node without revocations starts one only for the horizon, and has no other timer.
//
// The requests have kinds of their own. Revocations cannot be items of the handover response,
// because an older node stops parsing that at the first unknown item and would lose the retained
// events and testaments after it.
//
// # The horizon
//
// A node's [revocation.Horizon] begins as the time of its start, and only moves back (horizon.go):
//
//   - An intact store moves it back for the realms that were durable in the last run and still are.
//     A backup does not, and neither does a store that the last run has not written to.
//   - A completed exchange moves it back to the peer's. Two processes swap their horizons when they
//     first meet, and again when either has moved, so the earliest one reaches all nodes.
//   - It never stays ahead of the node's clock.
//
// Fault model: nodes may crash, and restart with an intact disk, a damaged one or none. The network
// may partition. The clocks of the nodes and the issuer agree.
//
//  1. No node admits a token whose revocation it has confirmed, even after all copies are lost.
//     Exceptions: a token without iat, or whose iat is the whole second of the start; and a horizon
//     from a disk or peer that is intact but has missed the revocation.
//  2. A token that is not revoked is admitted by every node that has reached a peer or disk whose
//     horizon precedes it. A rolling restart therefore refuses none.
//
// Releases before 0.13 have no horizon, and admit every token that their revocations do not cover.
// Their stores therefore count as having the horizon 0, so that an upgrade refuses no valid token.
//
// Both rules are checked by horizon.go in package chaos/sim.
//
// Owner: the cluster loop. It is a state machine without clocks or goroutines.
package revocations
