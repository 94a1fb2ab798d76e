// Servicebench counts the calls that fail while a replica of a service is sick, with kleeblatt and
// with a queue group of nats-server. make service-bench runs it.
//
// It starts a cluster of three nodes on loopback for each column of its table. Each cell has its
// own procedure, a caller in this process, and one replica process per node. The handlers only
// sleep, so all cells run at the same time. The command fails if kleeblatt misses a goal.
//
// A replica's handlers share four database connections, and ignore cancellation. Behind NATS, a
// replica enforces its concurrency by refusing further requests. With -slow-nodes, a room join in
// NATS creates a consumer of a stream with three replicas, so its time depends on which node leads.
//
//	main.go       the flags, the clusters and the table
//	scenarios.go  the faults, and the caller
//	replica.go    the replica processes and their database
//	systems.go    how a replica registers and a caller calls, in both systems
//	nodes_*.go    with -slow-nodes: the delays of the healthy nodes' clients, in network namespaces
package main
