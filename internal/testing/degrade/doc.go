// Package degrade simulates a bad network in user space. It is a TCP and UDP
// proxy in front of a node's ports that delays, stalls, drops, duplicates and
// reorders traffic. It needs no privileges, so it works with any cluster.
//
// This package is not a public API, so its names can change in any release.
//
//	profile, seed ─▶ schedule (outages, clogs) ─▶ line, one per direction: bottleneck, delay ─▶ flow: jitter, loss, …
//	                                                                                             │ release times
//	peer ──TCP──▶ pump: read, wait, write ──▶ node            peer ──UDP──▶ courier: a heap of datagrams ──▶ node
//
// A proxy models one link: all connections and datagrams in one direction share
// its bottleneck and its schedule of outages and clogs. TCP streams are never
// truncated or reordered. A lost segment instead arrives late, as after a
// retransmission, and delays the data behind it. During an outage, datagrams
// are lost and streams stall. During a clog, both stall in one direction.
//
// The schedule depends only on the profile and the seed, and [Plan] returns it
// in advance. Given the arrival times, they also determine the outcome for the
// n-th chunk or datagram of a port's n-th flow. Everything else depends on the
// traffic.
//
// The schedule, line and flow types are pure: they take the time as an argument
// and their randomness from the seed. The proxy's mutex guards them. Each
// connection has two goroutines per direction, as does each UDP peer. The
// constants in pump.go and courier.go bound the memory use.
package degrade
