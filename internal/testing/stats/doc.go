// Package stats summarizes the samples of the fault tests and benchmarks.
package stats
