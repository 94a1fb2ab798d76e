// Package sim is the cluster simulator. It runs N complete nodes on one goroutine, driven by one
// seed. The network delays, loses and reorders packets, and is partitioned in one or both
// directions. Membership is slow, inconsistent and sometimes wrong. Checkers compare the
// observations of nodes and clients with the guarantees.
//
//	seed ─▶ runParams ─▶ World: events in virtual time
//	                   │
//	   clients ─▶ loop ┼ loop ─▶ pipes, datagrams ─▶ network (delay, loss, partitions, held packets)
//	                   │   executors of internal/node: the production code
//	                   └ membership: each observer's beliefs, late and sometimes wrong
//	                   ─▶ tables (invariants), traffic (clients' messages) ─▶ violations, counters, digest
//
// This is possible because crdt, gossip, broker, dealer, transport/link, internal/router/worker and
// internal/router/tables are deterministic state machines, and the executors of internal/node get
// their loops, clocks and randomness from outside (chaos/simnode). So the simulator runs all
// production code except sockets and SWIM.
//
// A World is a function of its Options: all randomness comes from the seed, and all ordering from
// one heap of events. Its digest is a hash of everything that happened, so two runs with the same
// digest were identical.
//
// Links are streams that neither lose nor reorder data. Packet loss appears as delay, and a
// partitioned connection holds its data until the partition heals or one end exits. Membership uses
// datagrams.
//
// # Terms
//
//   - A site is a simulated host, and a process is one run of a node on it. Its monotonic clock
//     starts at zero.
//   - A duplicate node is a second process that a fault starts with the name of a running node.
//   - A liveness run ends with a final repair of all faults among some nodes, called the healed
//     nodes.
//   - A mutant is a known bug that is applied to the source code on purpose, to test the simulator.
//
// # Clients and the ledger
//
// Random clients each have one session at a time, on a random node and with one of the three
// serializers. The ledger records all their subscriptions, registrations, publications and calls,
// and checks each message that they receive. A missing or refused message needs an excuse, which
// two sources must confirm: the journal, which records every fault that affected a pair of sites,
// and the health history, which records the states that the two nodes reported.
//
//	session (a client's view) ─▶ ledger ─▶ check_message (on arrival), check_end (missing messages), probe (after the heal)
//	                               ▲
//	             workload: fault journal ∧ health history
//
// The severity of a fault for a pair of nodes is its faultLevel: healthy, degraded (slow, but
// nothing is lost) or lossy.
//
// Clients also use retained events (retained.go, expiry.go), testaments, barriers,
// kleeblatt.cluster.explain (explain.go), and the queries that involve several nodes: the session
// list and event histories (cluster_queries.go). Each has its rule, and a counter of how often that
// rule applied. A watcher on each node subscribes to joins and leaves (watch.go), and to the events
// about nodes, links and conflicts (node_events.go).
//
// # Resuming clients
//
// Resumers are clients that reconnect. They run the Go client's state machines (package resume)
// with kept subscriptions and x_once publications. The delivery checker compares the records of
// their applications with docs/build/recovery.md, given the fault journal:
//
//	resumer ─▶ application (duplicates, order) ─▶ check_loss (missing events), check_notices (needless gap notices)
//	                                                  ▲
//	                                   incidents: the faults by severity, and which node knew which
//
// The order of a replay across publishers has scenes of its own (replays.go).
//
// At the end of a run, an epilogue repairs all faults before check_loss and check_notices run, so
// that they can distinguish a late event from a lost one.
//
// # Other workloads
//
// One workload revokes users and tokens while token clients continue to log in with them
// (revocations.go). Presence clients join and leave a room, and every node's list of members is
// compared with the true one (presence.go). Chat clients renew their tokens with other claims, and
// must never receive an event that their latest token forbids (renewals.go). In swarm runs, an
// application with a slow authorizer removes and rechecks its users (authorizer.go), and a backend
// publishes to viewers on slow lines (viewers.go).
//
// Writers on several nodes share a history without per_topic, whose reads must have the order of
// publication (history_order.go).
//
// Visitors log in, join and leave through one node, and the lists of a near node must show each
// confirmed step at once (lists.go).
//
// Other clients await a response, and then expect its effect on another node (causality.go).
//
// A crashed node's testaments must reach resuming pages and histories once, also after a second
// crash or a partition (orphans.go).
//
// The replicas of a service freeze, slow down, fail and respond late (services.go).
// check_services.go checks their concurrency limits, and that calls skip them only while they fail.
//
// With Options.Durable, a run has none of these clients. It restarts the whole cluster with stale,
// empty and failing disks instead (durable.go), and checks the guarantee of durable realms
// (check_durable.go). With --histories, it checks the guarantee of the histories with per_topic
// under operations and faults of its own (topics.go, check_topics.go). With --disks, it checks the
// histories with disks=2 under lost zones, power losses and failing disks (disks.go,
// check_disks.go). With --single-faults, it checks that a cluster with forget_after repairs one
// fault after the other (single.go), which a swarm run can also do among its other clients
// (storage.go). All of these histories have one workload (history_load.go). Nodes drain and reload
// with their production code (drain_reload.go).
//
// # Swarm runs
//
// A run's plan (plan.go) lists its features (features.go), and the weights of its clients' actions
// and its faults. With --swarm, the seed draws the plan (swarm.go), and the other flags select
// presets. A swarm run also shrinks the nodes' limits (limits.go), aims faults at changes of state
// (aim.go), and checks the nodes' links, requests and timeouts (check_internals.go).
//
// Overlapping faults excuse most losses, so two of five swarm runs inject one fault at a time
// (one_fault.go), and accept only what the manual's table of faults allows (check_table.go). Every
// swarm run has histories, whose followers join the past to the live events (history_follower.go,
// check_join.go). check_copies.go counts an event's copies at its PUBLISHED, and check_traffic.go
// compares the messages between the nodes with the work that they do.
//
// # Testing the simulator
//
// The mutants are stored as data (mutants.go). [Plant] runs the simulator with one mutant at a time
// and checks that a run detects it. The tests check the ledger itself against a toy router with
// selectable flaws.
//
// Each World belongs to one goroutine, and several may run at a time. The package may import every
// package but the commands. Only cmd/kleeblatt-chaos imports it, so it is not linked into the
// product.
package sim
