// Package simnode runs the production executors and cluster loop on simulated event loops, and
// exposes their state to a checker. The simulator (chaos/sim) and deterministic tests use it. It is
// not linked into the product.
//
// This package is not a public API, so its names can change in any release.
//
// A Node belongs to the one goroutine that runs all its loops. The package imports internal/node
// and the packages whose state it exposes.
package simnode
