// Package sim is the cluster simulator. It runs N complete nodes on one goroutine, driven by one
// seed. The network delays, loses and reorders packets, and is partitioned in one or both
// directions. Membership is slow, inconsistent and sometimes wrong. Checkers compare the
// observations of nodes and clients with the guarantees.
//
// This package is not a public API, so its names can change in any release.
//
//	seed ─▶ runParams ─▶ World: events in virtual time
//	                   │
//	   clients ─▶ loop ┼ loop ─▶ pipes, datagrams ─▶ network (delay, loss, partitions, held packets)
//	                   │   executors of internal/node: the production code
//	                   └ membership: each observer's beliefs, late and sometimes wrong
//	                   ─▶ tables (invariants), traffic (clients' messages) ─▶ violations, counters, digest
//
// This is possible because crdt, gossip, broker, dealer, transport/link, internal/worker and
// internal/cluster/tables are deterministic state machines, and the executors of internal/node get
// their loops, clocks and randomness from outside (internal/testing/simnode). So the simulator runs
// all production code except sockets and SWIM.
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
// Resumers repeat acknowledged publications when their new node demands that, and two of three leave
// a minority (resumer_minority.go). check_discards.go accepts out_of_order only for an event that no
// repeat could have saved. Without --swarm, one of four repeats nothing, so that the notice occurs.
// No repeat may reach a subscription that is younger than its original (check_repeats.go).
//
// The order of a replay across publishers has scenes of its own (replays.go).
//
// At the end of a run, an epilogue repairs all faults before check_loss and check_notices run, so
// that they can distinguish a late event from a lost one.
//
// # Other workloads
//
// One workload revokes users and tokens while token clients continue to log in with them
// (revocations.go). horizon.go checks that a ban outlasts the loss of all its copies, and that
// other restarts refuse no valid token. Presence clients join and leave a room, and every node's
// list of members is compared with the true one (presence.go). Chat clients renew their tokens with
// other claims, and must never receive an event that their latest token forbids (renewals.go). In
// swarm runs, an application with a slow authorizer removes and rechecks its users (authorizer.go),
// and a backend publishes to viewers on slow lines (viewers.go).
//
// Writers on several nodes share a history without per_topic, whose reads must have the order of
// publication (history_order.go).
//
// A page resumes in a room with many writers, and must get neither a retry nor a volatile event
// that it has missed (rooms.go).
//
// Visitors log in, join and leave through one node, and the lists of a near node must show each
// confirmed step at once (lists.go).
//
// Other clients await a response, and then expect its effect on another node (causality.go).
// Beside far nodes, they call a procedure without awaiting the subscription to its events
// (early.go). paused_peer.go checks that rare pauses keep that rule, and that frequent ones cost
// little.
//
// Devices send bursts of requests, in which waits meet limits and pauses (bursts.go). The workers
// count those pairs (crossings.go).
//
// Followers start with retained values while a worker's lane stalls, and must neither go back nor
// lose a later event (followers.go). Other runs have that fault among theirs (faults_lanes.go).
// Pages in the same world must end with the stored value or with none (followers_pages.go).
//
// A crashed node's testaments must reach resuming pages and histories once, also after a second
// crash or a partition (orphans.go).
//
// Users that can move, and others that cannot, reach all nodes during a full, partial, one-way or
// flapping partition, in which a side may die (minority.go). They must lose no acknowledged event,
// keep calling each other, and never show as gone after a move (check_minority.go).
//
// HTTP backends ask the nodes for a majority before each publication, and their events must stay in
// order across brief and flapping partitions (backends.go).
//
// Subscribers of other libraries that miss events in a partition or behind a stalled peer
// must be closed afterwards, and all others must stay (lost_events.go).
//
// A world with the default limits has large and fast events, and up to 10,000 subscriptions. A kept
// subscriber must get at least what its twin without x_keep gets (load.go).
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
// (one_fault.go), and accept only what the manual's table of faults allows (check_table.go). They
// draw every feature whose row gives no reason against that, and end with the checks of a repaired
// cluster. With forget-after, a crash usually outlasts that setting, but no partition does. Some of
// them end with a slow node (slow_nodes.go), beside which the scenes of causality must still pass.
//
// Every swarm run has histories, whose followers join the past to the live events
// (history_follower.go, check_join.go). check_copies.go counts an event's copies at its PUBLISHED,
// and check_traffic.go compares the messages between the nodes with the work that they do.
//
// # Time limits
//
// The manual promises times only with the default limits and one fault at a time, so only such runs
// check how long a response, an event or a notice takes. PUBLISHED also needs near nodes. In the
// other runs, they are due after the final repair. The nodes' own timeouts may expire without a
// fault only in runs with backlogs (backlog.go). All runs check duplicates, order, the causes of
// notices and the traffic.
//
// # Allowances
//
// Besides the cases that the product's packages list in their doc.go, the checkers allow the
// following. --stats prints how often each has applied. A new allowance must fit one of the
// situations in which the manual says that a guarantee does not hold, or else the manual needs
// another situation.
//
//   - Delivery. An event or its notice may take 15 s, or 45 s with a fault. A short partition may
//     cause a notice if a subscription starts or a client reconnects during it. A node without
//     peers may lose the events of the second before a crash. While it drains, it may also refuse
//     calls that have no callee. A crash counts as a failed machine if a node of another cluster
//     takes the address before any peer's dial has been refused.
//   - Repeats. out_of_order may replace an event whose publisher cannot repeat it. It may also
//     replace one that was not due for a repeat, if a fault is severe or faults overlap, the
//     subscriber's grace period has ended, or the subscriber has reconnected during a partition. An
//     ordinary subscriber may get a repeat after later events, like a late original.
//   - Minorities. A side on which a moved user has no session may see it as gone, and publish its
//     testament for all sides. While a split flaps or nodes die in it, calls may fail until 12 s
//     after its end. If a whole side restarts, events may be lost.
//   - HTTP backends. An event may follow newer ones if it was in flight when a partition began. One
//     that all nodes have declined has no order.
//   - Responses. The rule is not checked for 10 s after a fault, or if a node has counted a
//     timeout during the scene. No node may count one in a run with no fault or one at a time,
//     apart from held packets, large events and slow starts.
//   - Load. A crash may cause evicted for a large event that its node had not acknowledged,
//     although its retry arrives.
//   - Replays. Two publishers' events may be swapped if they are closer than the page's wait for
//     its first event, or if its node has counted a limit of a replay. The rule is not checked
//     after a gap notice, or for 10 s after a fault. A batch prints how often the replays have
//     reached each limit.
//   - Order of histories. The result of last has the events that arrive during the call in the
//     order and with the time of their arrival, also if an outage has delayed them. Other events of
//     different sessions may be swapped within 2 ms, or 50 ms with per_topic. Without it, the order
//     is not checked once a clock has been wrong.
//   - Copies. A second copy or zone is due only once the node has had such a peer for 10 s, except
//     with disks=2. A repair may take 20 s, or 80 s after a disk fault.
//   - Presence and tokens. A list of members may be wrong while its node recovers from a fault with
//     theirs. A session may get events for 2 s after its token has expired.
//   - Authorizers. On a draining node, a ping may wait another 2 s for each earlier publication
//     whose acknowledgement is still withheld.
//   - Durable realms. The clocks are correct. A history may lose events that more than one disk
//     lacks, and have the notice evicted if a lost event has displaced an earlier one.
//   - Histories. While a whole cluster without disks stops, reads may lack the events of the exited
//     nodes. A handover may report a failure on a slow link. unreachable may follow a fault for 20
//     s, a handover during a fault, or a durable node's handover that no running node knows of.
//     evicted may follow an eviction, retry or fault until new events have filled the topic.
//     Without x_keep, a handler may miss a crashed node's event that another handler has got in its
//     past.
//   - Two disks. The clocks are correct, and no history is cleared. A read may lack an event if it
//     has the notice evicted and retries or unacknowledged events may have displaced that event, or
//     if its node may not have met any node that holds it. A node at its budget need not confirm or
//     repair anything.
//   - Self-repair. A repair may take forget_after plus a minute, and critical alarms another
//     minute. After a power cut, reads may lack events that neither wait nor disks covered. --with
//     storage usually overlaps its faults, and excuses data that two losses may have destroyed.
//   - Disposable nodes. A node that crashes before it is ready may cause any gap notice. These runs
//     omit the features that need a fixed set of hosts.
//   - Slow nodes. The clients of healthy nodes may be delayed for the first 10 s, and the final
//     reads wait up to 12 s until no peer is late. Disposable nodes count as recovered only then,
//     within their usual deadline. If single faults have made a peer late, reads under auto and
//     drop may have the notice unreachable for 12 s after wait has succeeded.
//
// In runs with one fault at a time, the options roaming and latecomers inject only kills and
// rolling restarts. With the first, clients reconnect more often. With the second, a client
// subscribes during the fault, and may get one no_start per subscription and session about a killed
// node. After a kill, out_of_order may also replace a retried event from before the subscription.
// With alternating, a once publisher changes its node with each event, and repeats nothing. Only
// its events from the other side of a partition, or from a failed machine, may be replaced by
// out_of_order.
//
// # Testing the simulator
//
// Package mutants runs the simulator with one mutant at a time, and checks that a run detects it.
// The tests check the ledger itself against a toy router with selectable flaws.
//
// Each World belongs to one goroutine, and several may run at a time. The package may import every
// package but the commands. Only cmd/kleeblatt-chaos imports it, so it is not linked into the
// product.
package sim
