// Package metaapi handles the queries that concern the whole cluster: the wamp.session,
// wamp.subscription and wamp.registration procedures, event histories, the kleeblatt.cluster
// procedures, retained events, and the operators' session search.
//
// A node responds from its own tables if the data is replicated. For data that only a session's
// node has, it requests a partial result from each peer (gather.go). If a peer that may have
// sessions does not respond, the result is marked incomplete. Before a node reads a replicated
// list, it waits for the changes that its near peers have confirmed (currentlists.go).
//
// Operators can also request the details of a session (sessiondetail.go) or a topic
// (topicdetail.go), a history (historyadmin.go), the reason that a client misses events or cannot
// make a call (verdicts.go), and a reload of every node (reloadall.go).
//
// To add a meta procedure:
//
//  1. Add its URI to internal/wamp, and parse its arguments into a route.Query in
//     internal/worker/meta.go.
//  2. Handle the new query in Service.Call. A query on the local tables alone belongs in
//     internal/cluster/tables. If it reads a replicated list, add it to Service.ReadsListsOfPeers.
//  3. If the query needs results from peers, compute each result in Service.runQueryLocally. No new
//     request kind is needed.
//  4. Run make docs.
//
// Meta events are not here: internal/cluster/tables produces them, and internal/cluster publishes
// them.
//
// Owner: the cluster loop. The package has no goroutines or clocks, and reaches the cluster and the
// workers through the Cluster and Executor interfaces.
package metaapi
