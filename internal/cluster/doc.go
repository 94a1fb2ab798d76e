// Package cluster is the cluster loop: the part of a node that exists once, and runs on its first
// event loop. It synchronizes the routing tables with the other nodes, and decides which of them
// are routed to.
//
//	workers ── Propose ──▶ tables ──▶ gossip ──▶ mesh ──▶ peers
//	   ▲                     │          ▲          │
//	   └──── snapshots ──────┘    membership       └──▶ frames for the workers
//
// It drives the pure state machines and connects their effects:
//
//	edits.go           internal/router/tables: proposals of the workers, claims, entries of peers
//	replication.go     gossip and barriers
//	replicator.go      the Replicator that replaces gossip in experiments
//	tablebudget.go     the charges of all nodes' entries against limits.tables_total
//	membership.go      SWIM events, and a new incarnation of this node
//	seeds*.go          silent seeds, and forgetting the disposable nodes that the seeds no longer list
//	peer*.go           each peer's state, slot, link events, stale entries, traits and health
//	near.go            the peers for which responses wait
//	forward*.go        frames between the workers and the links
//	roster.go          the event store's roster
//	retained*.go       retained events, and the clock by which they expire
//	testaments.go      the publication of a lost node's testaments by one survivor
//	history*.go        event histories, with and without per_topic
//	presence*.go       members of topics, recent users and bans
//	listreads.go       the wait for the near peers' changes before a list is read
//	revocations.go     revoked users and tokens
//	storage*.go        the durable realms on disk, and backups
//	readiness.go       the conditions under which the node serves clients
//	safetostop*.go     the check whether a node can be stopped
//	shutdown*.go       graceful shutdown and its handover
//	report.go          the snapshot for internal/ops/telemetry
//
// Cluster itself connects the tables, gossip and the peers. A feature with state of its own, such
// as storage or quarantine, is a separate type, and parts.go passes it the things that it depends
// on.
//
// Cluster.Turn defines the order of the steps within one loop iteration. Table changes are sent
// ahead of the messages that depend on them.
//
// Owner: the first event loop. The package has no goroutines, locks or clocks of its own: it
// reaches the workers and the process through the Workers and Host interfaces.
package cluster
