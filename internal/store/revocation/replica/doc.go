// Package replica keeps the revocations of all nodes equal.
//
// The node that accepts a revocation pushes it to every peer, and counts the confirmations
// (revoke.go). So does a node that restores a backup. Anti-entropy repairs missed pushes
// (exchange.go): two nodes compare the digests of their sets, and swap the shards that differ. A
// node starts such an exchange
//
//   - with a peer that has become reachable, which covers joins, restarts and healed partitions;
//   - with all peers shortly after its set has grown, because the source of the change may die
//     before it has reached them;
//   - with all peers once a minute, which covers entries that a wrong clock has expired early.
//
// A joining node serves clients only after an exchange with every reachable peer. After that, a
// node without revocations sends nothing and has no timer.
//
// The requests have kinds of their own. Revocations cannot be items of the handover response,
// because an older node stops parsing that at the first unknown item and would lose the retained
// events and testaments after it.
//
// Owner: the cluster loop. It is a state machine without clocks or goroutines.
package replica
