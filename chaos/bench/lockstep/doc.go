// Package lockstep estimates the capacity of a cluster whose nodes are all busy, on a machine that
// has too few CPUs to run one.
//
// Real nodes that share a CPU are woken for single operations, which a busy node is not. Here the
// production executors and cluster loops run on the loops of internal/testing/simnode/simtest, in
// simulated time and without a kernel. In each round, a batch of operations begins on each worker,
// and every loop has one iteration. A [Cluster] measures the CPU time of those iterations and
// counts their writes. [Capacity] adds an allowance for the kernel.
//
// Owner: one goroutine owns a Cluster. It measures the CPU time and the heap of its process, which
// it needs to itself.
package lockstep
