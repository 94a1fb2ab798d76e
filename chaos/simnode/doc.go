// Package simnode runs the production executors and cluster loop on simulated event loops, and shows their state to a
// checker. The simulator (chaos/sim) and deterministic tests use it. It is not linked into the product.
//
// Owner: the one goroutine that plays all loops. Imports: internal/node and the packages whose state it shows.
package simnode
