// Package plain is the workload of the partition test: WAMP clients that use no recovery, and the
// checks of what they see. Package partition starts the nodes and injects the faults.
//
// Publishers, subscribers, callers and callees run on every node throughout (clients.go). A ledger
// checks their traffic for reordering, duplicates, losses and missing replies (ledger.go). Every
// lost event must be covered by a loss that the nodes report in their metrics (metrics.go).
//
// Before each fault, [Workload.Play] measures how long a table change takes to reach all nodes, and
// starts calls that the callees hold open. During the fault it changes subscriptions and
// registrations on every side (scene.go). Afterwards it measures the time until all nodes have
// equal tables and every route works from every node (heal.go).
package plain
