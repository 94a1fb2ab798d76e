// Package safety decides whether any one node can be stopped now. That is safe if it loses nothing
// that a [Store] holds, and makes no other node evict or refuse events for lack of capacity.
//
// One node collects a [Report] from all nodes in each of three steps, and passes them to
// [Evaluate]:
//
//	inspect   the obstacles that are known already; kleeblatt status and the status page stop here
//	verify    each store compares its copies with those of the peers, and repairs them
//	commit    each disk commits, which includes the repairs that it has received from other nodes
//
// Clients keep publishing meanwhile, so a check covers the changes before its start, and never
// waits for equal copies.
//
// Each node must have capacity for its share of a peer's topics, plus a sixteenth. They must fit in
// limits.history_bytes without the headroom, because the peer may never return, and in three
// quarters of limits.synced_history_bytes. A node's limits.history_bytes is exempt if its reads can
// already get the notice "evicted", or those of a node whose limit is at least as high. That lasts
// until the evicted events would have expired or been displaced, even if the limit is raised. The
// space on volumes is not checked.
//
// Owner: the cluster loop. The package has no clocks or goroutines.
package safety
