// Package netlab gives each node of a test its own network namespace. A bridge connects the nodes,
// nftables rules on the bridge partition them, and cables can delay their packets.
//
//	clients ── bridge ──┬── eth0 of node 0     rules on the bridge drop packets
//	(our own namespace) ├── eth0 of node 1     from one node to another: all of
//	                    └── eth0 of node 2     them, only UDP or only TCP
//
// [Enter] runs the program again in its own PID, mount and network namespaces, which end with its
// first process. A test therefore leaves nothing behind, no packet can escape, and several runs can
// share a machine. It needs root, iproute2 and nftables.
package netlab
