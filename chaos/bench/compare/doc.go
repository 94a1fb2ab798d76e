// Package compare benchmarks kleeblatt against other routers on the same machine, and a cluster
// against a single node. It implements `kleeblatt-chaos compare`, which generates the tables of
// docs/internals/performance.md.
//
// This package is not a public API, so its names can change in any release.
//
//	table: programs × rows, alternating in each round
//	                 │
//	        first CPU│                      last CPU
//	  program ◀──────┴── load, payloads ─── generator ─▶ Result ─▶ median of the rounds' ratios
//
// The metric is messages per CPU second of the router, because background load affects that less
// than wall-clock throughput. The programs run each workload back to back, and ratios are computed
// within a round. The generator is a process of kleeblatt-chaos that runs internal/ops/bench
// ([Generate]).
//
// The measurements are divided into parts, which parts.go lists. A part has its tables, and one
// file of raw results from which it resumes. Some parts consist of experiments, which
// experiments.go lists. Each round of an experiment is a trial with its own nodes. A trial uses the
// generator for throughput, and a stream where it needs single events or fixed batches. Both check
// that every message arrives once and in order.
//
// With Options.Against, each part runs its contests instead, which compare two kleeblatt binaries
// with their default workers (contest.go).
//
// testdata/results has the raw results behind the manual. TestPagesMatchResults checks the manual's
// generated tables against them, and updates the tables with -rewrite.
//
// Owner: [Run] owns the processes that it starts, runs one measurement at a time, and stops them by
// process id. It requires Linux.
//
// Imports: internal/testing/systems starts the programs, chaos/eval/scenario detects a complete
// cluster and describes the machine, internal/ops/bench generates the load, and chaos/bench/nats
// is its client for nats-server and JetStream. The parts rooms and connections have their own
// generator, chaos/bench/rooms, and the part app has chaos/bench/app, whose lower bound is
// chaos/bench/floor. The part capacity runs simulated clusters, with chaos/bench/lockstep.
package compare
