// Package task polls, retries and runs work in parallel, for the fault tests and benchmarks.
package task
