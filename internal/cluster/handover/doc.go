// Package handover compares the handoff state between nodes: the retained events, and the
// testaments of absent nodes. Gossip replicates those only while they have a running owner.
//
// A joining node fetches that state from its peers, one after the other, and serves clients once
// all have responded (handover.go). A leaving node makes its peers fetch it (leave.go), and for
// kleeblatt wait every node fetches it from all others. Each fetch reads the buckets whose digests
// differ once, so it ends although clients keep publishing (exchange.go).
//
// Owner: the cluster loop. The package is a state machine without clocks or goroutines.
package handover
