// Package roll lists the nodes that may hold events of per-topic histories. A read is complete only if it has queried
// all of them.
//
// Cluster membership cannot provide that list: it forgets a partitioned node, and a restarted cluster does not know
// which disks are missing.
//
// # Entries
//
// The roll has one entry for each name (entry.go). Copies merge by taking the entry with the higher epoch, and then the later state:
//
//	mayHoldEvents ──▶ dead ──▶ holdsNoEvents    other nodes decide these (review.go)
//	   └─────────────────────▶ handedOver       the node itself decides this
//
// A node raises its own epoch whenever its entry is outdated or wrong, so a node that was forgotten or presumed dead is
// back on the roll as soon as it receives that entry. Other nodes raise it only to forget the node.
//
// # Exchange
//
// Two nodes exchange their rolls when they connect, and when one of them has changed an entry or seen a peer leave
// (exchange.go). Reads include a hash of the roll, so they also find the nodes that only some peer knows. A node with a
// disk stores the entries of the other nodes that have one.
//
// Entries are encoded with their age instead of a time, so the roll does not depend on wall clocks.
//
// The roll also detects that two nodes were lost before their topics were copied again (losses.go).
//
// Owner: the cluster loop.
package roll
