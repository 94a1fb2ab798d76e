// Package datadir manages a node's data directory (--data), which holds the state that survives a
// restart:
//
//	life   the identity file: the node's name and the epoch of its latest incarnation
//	peers  the gossip addresses of the other nodes, used to rejoin the cluster
//	members the names that belong to those addresses, and the nodes that an operator has forgotten
//	roll   the nodes of the cluster, and whether each may still serve sessions
//	kept   the kept topics and patterns of a node without peers
//	jwks-* the last keys fetched from each URL of a token issuer, see keysets.go
//	lock   an empty file that the running process locks with flock
//
// All but the last start with a versioned header, and are replaced atomically.
// Their formats are released: later versions must be able to read them.
//
// Package boltstore owns the files whose names begin with store.db.
//
// The directory is optional. Without it, only the wall clock makes epochs increase across restarts.
// A directory that is unusable therefore causes warnings ([Dir.Warnings]) instead of a failed
// start, as long as the clock is correct. A node with durable realms also checks [Dir.WriteError].
//
// The package imports gossip/swim to validate node names.
package datadir
