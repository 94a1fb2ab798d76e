// Package cluster is the cluster loop: the part of a node that exists once, and runs on its first event loop. It keeps
// the routing tables in step with the other nodes, and decides which of them are routed to.
//
//	workers ── Propose ──▶ tables ──▶ gossip ──▶ mesh ──▶ peers
//	   ▲                     │          ▲          │
//	   └──── snapshots ──────┘    membership       └──▶ frames for the workers
//
// It drives the pure state machines and connects their effects:
//
//	edits.go        internal/tables: proposals of the workers, claims, entries of peers
//	replication.go  gossip, barriers, and the Replicator that can take its place in experiments
//	membership.go   SWIM events, slots for peers, a new incarnation of this node
//	member.go       what the link and gossip report about one peer; hiding.go: its entries while it is not routed to
//	forward.go      frames between the workers and the links
//	roster.go       the event store's roster; retained.go and histories.go: the other stored events
//	readiness.go    when the node may serve clients; shutdown.go: how it leaves
//	report.go       the snapshot for internal/telemetry; health.go and drift.go: what is tracked only for alarms
//
// The order within one loop iteration is in Turn. Table changes leave ahead of the messages that depend on them.
//
// Owner: the first event loop. The package has no goroutines, locks or clocks of its own: it reaches the workers and
// the process through the Workers and Host interfaces. Imports: gossip, crdt, broker, transport/link, internal/mesh,
// internal/tables, internal/eventstore, and the types of internal/worker and gossip/swim.
package cluster
