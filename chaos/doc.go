// Package chaos tests the router under faults, benchmarks it, and compares it with Raft. The
// kleeblatt-chaos command runs its subpackages. None of them is linked into the product. See
// docs/internals/testing.md for usage.
//
// This package and those below it are not a public API, so their names can change in any release.
//
//	sim        deterministic simulation of whole clusters, with faults and checkers for the guarantees
//	simnode    runs the production event loops in virtual time, for sim and for deterministic tests
//	netlab     real nodes in network namespaces, with partitions between them
//	continuity the delivery guarantee, with real nodes and clients under faults
//	durability durable realms, with real nodes that are killed or get damaged files; also their benchmarks
//	fleet      the outbox, with devices that lose network and power; it is written in Python, and "make fleet-test" runs it
//	degrade    a user-space proxy that emulates a bad network link
//	systems    starts, kills and measures the processes of a system that a YAML file describes
//	baseline   a variant of the router that replicates its routing table with Raft
//	nats       a NATS client, for comparisons with nats-server if that is installed
//	null       a minimal router that only forwards messages, as a performance baseline
//	compare    benchmarks against the null router, and of clusters, serializers and transports
//	price      counts the CPU instructions per message
//	scenario   the workloads and faults of the evaluation
//	raw        the file format of scenario results
//	report     tables, plots and verdicts from those results
//
// They share the packages bare, blocks, jsonl and receipt in chaos/lab, and child, procfs,
// scrape, stats, task and testbed in internal/testing. The second group is outside chaos because
// cmd/kleeblatt-chaos cannot import chaos/lab.
//
// chaos/lab also has separate programs, such as partitiondemo, backendbench, jetstream and
// syncbench. The package comment of each names its make target.
package chaos
