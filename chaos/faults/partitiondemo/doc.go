// Partitiondemo starts five nodes from a seed, splits them into two and three, and heals the
// partition. One client has the URLs of all nodes, and moves to the majority. The others have one
// URL, and are served where they are. The program prints what the clients and the admin ports
// report, and fails if an expected observation is missing. "make demo-partition" runs it.
//
// It needs no privileges, because each node advertises the address of a proxy on loopback. During
// the partition, the proxies drop the datagrams and stall the links between the sides. A TCP
// connection of SWIM does not name its dialer, so those stall on each side too, where the datagrams
// are enough.
package main
