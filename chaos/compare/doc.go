// Package compare benchmarks kleeblatt against other routers on the same machine, and a cluster against a single node.
// It implements `kleeblatt-chaos compare`, which generates the tables of docs/performance.md.
//
//	table: programs × rows, alternating in each round
//	                 │
//	        first CPU│                      last CPU
//	  program ◀──────┴── load, payloads ─── kleeblatt bench ─▶ Result ─▶ median of the rounds' ratios
//
// The metric is messages per CPU second of the router, because background load affects that less than wall-clock
// throughput. The programs run each workload back to back, and ratios are computed within a round.
//
// Owner: [Run] owns the processes that it starts, drives them from one goroutine, and stops them by process id. It
// requires Linux.
//
// Imports: chaos/systems starts the programs, chaos/scenario detects a complete cluster and describes the machine, and
// internal/bench defines the report format.
package compare
