// Package roll lists the nodes of a cluster, including the absent ones. Every result about all nodes takes its absent nodes from
// this list (absent.go).
//
// Cluster membership cannot provide that list: a starting node is not notified of the members that have already failed, and a
// restarted cluster does not know which disks are missing.
//
// # Content
//
// The roll records two facts about each name. Each has an epoch, and copies merge by taking the higher epoch, and then the later state.
//
// A process record specifies whether the node may serve sessions (process.go). Every cluster has these records:
//
//	running ──▶ crashed ──▶ bypassed ──▶ stopped ──▶ released ──▶ forgotten
//
// An entry specifies whether the node may hold events of per-topic histories (entry.go). A read is complete only if it has queried
// all such nodes (census.go). Releases 0.4 and 0.5 know only the entries:
//
//	mayHoldEvents ──▶ processEnded ──▶ holdsNoEvents    other nodes decide these (review.go)
//	   └─────────────────────────────▶ handedOver       the node itself decides this
//
// A node raises its own epoch whenever the roll is wrong about it, so a node that was forgotten or presumed dead is back on the
// roll as soon as it receives it. A failed handover leaves an entry of its own (stranded.go).
//
// # Exchange
//
// Two nodes exchange their rolls when they connect, and when one of them has changed it or seen a peer leave
// (exchange.go). Reads include a hash of the entries, so they also find the nodes that only some peer knows. A node stores the
// process records in its data directory. The entries of the nodes with a disk are in its store, in the same commits as the events.
//
// Ages are encoded instead of times, so the roll does not depend on wall clocks.
//
// # Losses
//
// When the set of connected processes changes, a node polls its peers until they have copied their topics again (view.go). That
// shows whether two nodes were lost together (losses.go), and when the copies of an absent node are replaced, so that it may be
// forgotten (replaced.go).
//
// Owner: the cluster loop.
package roll
