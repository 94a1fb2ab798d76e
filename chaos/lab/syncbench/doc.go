// Syncbench counts the synced clients that load again while real nodes restart and crash. make
// sync-bench runs it.
//
// It starts three nodes on loopback. The clients, the backends and their database are in this
// process. The backends keep writing while each node in turn is restarted, and then one is killed.
// The command fails if more than 1 % of the clients have loaded again, or if a client does not end
// equal to the database. A run is shorter than the period of the periodic loads.
//
//	main.go     the flags, the nodes and the sequence of faults
//	backend.go  the database, and the writers that publish its changes
//	viewers.go  the synced clients
package main
