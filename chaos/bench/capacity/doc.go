// Package capacity measures the cost of large numbers of nodes and sessions on real node processes.
//
//	Mesh      many nodes start at once, and link to each other
//	Tables    one node joins generated peers with millions of sessions, and one of them is partitioned, returns and dies
//	Failover  sessions with kept subscriptions are spread over four nodes, and one node is killed
//
// A generated peer (peer.go) has no clients and holds no other node's table. It runs the production
// code of membership, links and gossip for a set of imitated sessions (population.go), so that one
// machine can imitate fifteen nodes.
//
// Owner: the calling goroutine. Each generated peer has a goroutine that owns its state machines.
package capacity
