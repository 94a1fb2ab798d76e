// Package scenario runs workloads and faults against the systems under test,
// and records the results. Each run is one [Cell]: a scenario with one system,
// one set of [Parameters] and one seed.
//
// This package is not a public API, so its names can change in any release.
//
//	Cell ─▶ Run ─▶ systems.Cluster (real processes)        seeded faults: kill -9, SIGTERM, SIGSTOP, partitions
//	           ├─▶ clients over sockets, the same for all     │
//	           └─▶ raw file ◀── attempts, faults, samples, figures
//
// These rules keep the comparison fair:
//
//   - All systems get the same clients, load and duration.
//   - Measurement starts only when the cluster is complete: every node is
//     ready, Raft has all of its voters, and each node has received an event
//     from every other. The time until then is reported as the cold start.
//     A warm-up follows, so that the figures are those of the steady state.
//   - Every scheduled operation that does not happen is a failure. If a client
//     cannot connect, all of its planned operations fail.
//   - Events are counted at the subscriber.
//   - A run is void if a client does not report its results, or if the machine
//     is saturated.
//   - Any node may be killed, and the node that bootstrapped the cluster is
//     killed first.
//
// [All] has the runs behind docs/internals/evaluation.md, and [Spec.Plan] varies them.
//
// Clients pick nodes as a load balancer would: they try them in random order,
// so a closed port costs only one attempt. They use WAMP, except against
// nats-server (client.go).
//
// One goroutine owns a run, and each client has its own. All of them have
// exited when [Run] returns.
//
// Imports: internal/testing/systems, chaos/faults/netlab (network partitions), chaos/lab/raw,
// chaos/bench/nats, internal/client and internal/ops/bench with their codecs,
// internal/release (image sizes).
package scenario
