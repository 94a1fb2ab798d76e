package topics

import "kleeblatt/internal/wamp"

// MaxNodes is the maximum number of nodes in a node's routing table, including the local node (node
// 0).
const MaxNodes = 128

// MaxWorkers is the maximum number of workers in a node.
const MaxWorkers = 64

// NodeSet is a set of peers, identified by the numbers that the local node assigns to them. Number
// 0 is the local node and is never in the set.
type NodeSet [MaxNodes / 64]uint64

// WorkerSet is a set of the local node's workers.
type WorkerSet uint64

// Key identifies a subscription within a realm.
type Key struct {
	Match wamp.Match
	Topic string
}

// Entry is a subscription in an [Index]. It must not be modified once it has been added.
type Entry struct {
	Key
	ID      uint64    // the subscription ID, unique across all realms of this node
	Workers WorkerSet // the local workers that have subscribers
	Nodes   NodeSet   // the peers that have subscribers, except those that are hidden from routing
	// Created is the Unix time in milliseconds at which the entry was added, or 0 if it is unknown.
	// The field costs no memory, because the allocator would round the struct up to this size
	// anyway.
	Created int64
}
