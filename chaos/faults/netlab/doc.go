// Package netlab tests real node processes under network faults. Each node runs
// in its own network namespace, a bridge connects the nodes, and nftables rules
// on the bridge partition them. Real clients check the router's delivery
// guarantees.
//
// This package is not a public API, so its names can change in any release.
//
//	clients ── bridge ──┬── eth0 n1: kleeblatt serve     rules on the bridge drop packets
//	(our own namespace) ├── eth0 n2: kleeblatt serve     from one node to another: all of
//	                    └── eth0 n5: kleeblatt serve     them, only UDP or only TCP
//
// A run generates its faults from a seed (plan.go). Before each fault it
// measures how long a table change takes to reach all nodes, and starts calls
// that the callees hold open. During the fault it changes subscriptions and
// registrations on every side. Afterwards it measures the time until all nodes
// have equal tables and every route works from every node (faults.go, heal.go).
//
// Publishers, subscribers, callers and callees run on every node throughout
// (clients.go). A ledger checks their traffic for reordering, duplicates,
// losses and missing replies (ledger.go). Every lost event must be covered by a
// loss that the nodes report in their metrics.
//
// The test runs in its own PID, mount and network namespaces, which end with
// its first process (enter_linux.go). It therefore leaves nothing behind, no
// packet can escape, and several runs can share a machine. It needs root,
// iproute2 and nftables.
//
// The plan, ledger, figures and metrics code uses no clock or network and has
// unit tests.
//
// Imports: internal/client, internal/testing/systems for the nodes, and golang.org/x/sys for
// namespaces.
package netlab
