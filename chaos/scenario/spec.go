package scenario

import (
	"context"
	"slices"
	"time"
)

// Spec describes a scenario. Without a Short duration, its short runs last as
// long as full ones, and [Plan] leaves them out.
type Spec struct {
	ID      string
	Title   string
	Asks    string   // the question that it answers
	Offered string   // a description of the load
	Note    string   // optional notes on interpreting the figures
	Systems []string // the systems that it runs with
	Nodes   []int    // the cluster sizes of a full run, for systems without a fixed size
	Few     []int    // the cluster sizes of a short run; nil means Nodes
	Only    string   // a system that runs only with the first cluster size
	Short   time.Duration
	Full    time.Duration
	Repeats int      // repetitions in a full run
	Pinned  bool     // each node gets its own CPU if there are enough, or else all share one; clients get the rest
	Network bool     // runs in a partitionable network
	Beside  []string // systems that run concurrently, because their clients mostly idle and their nodes start quickly
	Memory  bool     // its report shows memory over time
	Sweeps  []string // figures that its report plots against the cluster size
	run     func(context.Context, *lab) error

	Options []string      // extra command-line arguments for the nodes
	Apart   time.Duration // the round-trip delay added between nodes, if any
}

// All lists the scenarios in report order.
var All = withDistances([]*Spec{
	{
		ID: "L1", Title: "Connection availability (2019 paper)",
		Asks:    "How many connection attempts succeed while nodes are killed one at a time?",
		Offered: "10 clients, each of which opens and closes a session once per second, with a 1 s timeout",
		Note:    "The draft paper (June 2019, different hardware, first node never killed) reports 100 % for Emitter, 88.44 % for Crossbar and 1.22 % for Autobahnkreuz. Autobahnkreuz failed 6 s after the clients started, long before the first kill.",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-paper", "nats", "single", "crossbar"}, Nodes: []int{5},
		Short: 20 * time.Second, Full: 150 * time.Second, Repeats: 1, run: literalAvailability,
		Beside: []string{"gossip", "raft", "raft-lan", "raft-paper", "nats", "single"},
	},
	{
		ID: "A1", Title: "Availability of all operations",
		Asks:    "How many requests succeed while nodes are killed one at a time, starting with the first? Does the cluster recover after each kill?",
		Offered: "10 clients, each of which opens a session, subscribes and registers every 250 ms. Each node also gets 10 events and 10 calls per second from its neighbor. The timeout is 1 s. After each kill, dedicated clients send an event from each node to every other node",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-paper", "single"}, Nodes: []int{3, 7}, Few: []int{3}, Only: "raft-paper",
		Short: 14 * time.Second, Full: 28 * time.Second, Repeats: 1, run: strictAvailability,
	},
	{
		ID: "A2", Title: "Partitions and a suspended node",
		Asks:    "Which requests succeed on each side of a partition? The faults are a 2/3 split, a 2/2/1 split, a one-way partition in which two nodes cannot hear a third, and a suspended node. With Raft, the last two faults hit the leader.",
		Offered: "every 500 ms, each running node gets a SUBSCRIBE, an UNSUBSCRIBE, a REGISTER and an event from another node on its side, with a 1 s timeout. One client on each side registers the same procedure",
		Note:    "NATS has no registrations or single-owner procedures, so only the other operations are measured. A PING follows each request, and the PONG counts as its confirmation.",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-etcd", "nats"}, Nodes: []int{5}, Short: 24 * time.Second, Full: 36 * time.Second, Repeats: 1, Network: true, run: partitions,
	},
	{
		ID: "A3", Title: "Rolling restart and startup under load",
		Asks:    "Which requests fail during a rolling restart? Can a cluster form during a connection storm?",
		Offered: "the clients of A1, while each node is restarted (SIGTERM) as soon as the previous one has rejoined. Then all nodes start at once as a new cluster, while session churn rises from 10 to 1,000 per second",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-paper", "single"}, Nodes: []int{5}, Short: 12 * time.Second, Full: 24 * time.Second, Repeats: 1, run: restarts,
	},
	{
		ID: "R1", Title: "Convergence after a partition",
		Asks:    "How much time and traffic do the routing tables need to converge after a partition with many changes?",
		Offered: "50,000 subscriptions, then a 1/2 split and a burst of 100,000 changes: 50,000 new subscriptions and 50,000 removals, on the nodes that accept them. The cluster then idles until the partition heals. The tables have converged when all nodes report the same digest, and events from each side reach 100 old and new subscriptions on each node of the other side",
		Note:    "The partition is as short as the changes allow, because idle time does not change the tables. For a one-hour partition, run `kleeblatt-chaos run --scenario R1 --system gossip --duration 1h --out DIR`. Both protocols then transfer full state instead of changes: gossip drops the other side's entries after 10 minutes, and the Raft library compacts its log after 2 to 4 minutes.",
		Systems: []string{"gossip", "raft-lan"}, Nodes: []int{3}, Short: 10 * time.Second, Full: 15 * time.Second, Repeats: 1, Network: true, run: apart,
	},
	{
		ID: "G1", Title: "Adding nodes under load",
		Asks:    "Which requests fail while a 3-node cluster grows by 4 nodes, one at a time? How soon does a new node serve clients?",
		Offered: "the clients of A1 on the first 3 nodes. A new node counts as serving when it has accepted a client and exchanged events with every other node in both directions",
		Note:    "With Raft, the first 3 nodes remain the voters and the new nodes do not vote.",
		Systems: []string{"gossip", "raft-lan"}, Nodes: []int{3}, Short: 6 * time.Second, Full: 12 * time.Second, Repeats: 1, run: grow,
	},
	{
		ID: "M2", Title: "Idle clients",
		Asks:    "What do 10,000 idle clients with a subscription cost?",
		Offered: "10,000 sessions spread over all nodes, each subscribed to a different topic, and one final event for each. The file descriptor limit can lower that number (see `idle sessions`)",
		Note:    "A node pings a client after 30 s of silence, which is longer than these runs. Use `--duration 1m` to include pings.",
		Systems: []string{"gossip", "raft-lan", "single", "crossbar"}, Nodes: []int{3}, Short: 3 * time.Second, Full: 6 * time.Second, Repeats: 1, run: idlers,
	},
	{
		ID: "L2", Title: "Binary and image size",
		Asks:    "How large are the binary and the image, and what does the slim build contain? The paper reports uncompressed images of 9,040,624 bytes for Autobahnkreuz, 35,327,837 for Emitter and 483,266,625 for Crossbar.",
		Offered: "none", Systems: []string{"kleeblatt"}, Nodes: []int{1}, Short: time.Second, Full: time.Second, Repeats: 1, run: sizes,
	},
	{
		ID: "L3", Title: "Memory use (2019 paper)", Memory: true,
		Asks:    "How much memory does the cluster use while 10 clients publish to 10 subscribers?",
		Offered: "10 publishers and 10 separate subscribers on one topic, with a total of 100 publications (1,000 events) per second",
		Systems: []string{"kleeblatt", "gossip", "raft-lan", "raft-paper", "single", "crossbar"}, Nodes: []int{5}, Short: 4 * time.Second, Full: 10 * time.Second, Repeats: 1, run: literalMemory,
	},
	{
		ID: "L4", Title: "Open-loop load (2019 paper)",
		Asks:    "How many events arrive when 10 clients publish every millisecond without waiting? The paper counted timer ticks instead, in clients that were also subscribers.",
		Offered: "10 publishers and 10 separate subscribers on one topic, with 1,000 publications per publisher and second (100,000 events per second). Then 10 clients both publish and subscribe, to measure the time per publication, first without and then with acknowledgements. Each of the three phases takes a third of the run",
		Systems: []string{"gossip", "raft-lan", "raft-paper", "single"}, Nodes: []int{5}, Short: 3 * time.Second, Full: 12 * time.Second, Repeats: 1, run: literalLoad,
	},
	{
		ID: "L5", Title: "Scaling out (2019 paper)", Pinned: true, Sweeps: []string{"events per second", "events per CPU second"},
		Asks:    "How does throughput scale with 2 publishers and 2 subscribers per node? The paper used 2 clients with both roles. When nodes share a CPU, constant throughput is the best possible result.",
		Offered: "2 publishers and 2 separate subscribers per node, one topic, 64-byte payloads, and 16 publications in flight per publisher",
		Systems: []string{"gossip", "raft-lan"}, Nodes: []int{1, 3, 5}, Few: []int{1, 3}, Short: 3 * time.Second, Full: 4 * time.Second, Repeats: 1, run: literalScaling,
	},
	{
		ID: "H1", Title: "Event throughput", Pinned: true,
		Asks:    "How many events does a router handle per CPU second, and at what latency? In clusters, publishers and subscribers are on different nodes.",
		Offered: "four closed-loop workloads with 64-byte payloads. `all to all` has 10 publishers and 10 subscribers on one topic, with 1 publication per publisher in flight until all subscribers have it. `acknowledged` is the same, but waits only for the acknowledgement. `pairs` has 10 publisher/subscriber pairs with 16 in flight each. `fan-out` has 1 publisher and 100 subscribers with 16 in flight",
		Note:    "A cluster acknowledges a publication before it reaches other nodes, so more events are in flight than on a single node. Compare the `acknowledged` rows only between clusters. `null` shows the limit of the clients, but is not an upper bound per CPU second, because a slower router batches more messages per write. For NATS, a PING follows each publication, and the PONG counts as its acknowledgement.",
		Systems: []string{"gossip", "raft-lan", "nats", "single", "crossbar", "null"}, Nodes: []int{3}, Short: 4 * time.Second, Full: 8 * time.Second, Repeats: 3, run: highLoad,
	},
	{
		ID: "H2", Title: "Call throughput", Pinned: true,
		Asks:    "How many calls does a router handle per CPU second, and at what latency? In clusters, callers and callees are on different nodes.",
		Offered: "echo calls with 64-byte payloads. `one` has 1 caller, 1 callee and 1 call in flight. `many` has 10 callers with 32 calls in flight each, and 4 callees",
		Note:    "For NATS, a call is a request to a subject with a reply inbox. In this setup, nothing ensures that only one callee responds or tells the caller that there is none.",
		Systems: []string{"gossip", "raft-lan", "nats", "single", "crossbar", "null"}, Nodes: []int{3}, Short: 4 * time.Second, Full: 4 * time.Second, Repeats: 3, run: calls,
	},
	{
		ID: "S1", Title: "Cluster overhead", Pinned: true, Sweeps: []string{"even: events per CPU second", "even: events per second"},
		Asks:    "How does throughput per CPU second change when the same clients use more nodes? How much link traffic does an event cause?",
		Offered: "`even` has 10 publishers and 10 subscribers on one topic, spread over all nodes, with 16 publications in flight. `one node with subscribers` has 1 publisher on one node and 5 subscribers on the next",
		Systems: []string{"gossip", "raft-lan", "raft-paper"}, Nodes: []int{1, 3, 7}, Few: []int{1, 3}, Short: 3 * time.Second, Full: 3 * time.Second, Repeats: 3, run: scaling,
	},
	{
		ID: "C1", Title: "Session churn", Pinned: true,
		Sweeps:  []string{"32 clients: sessions per CPU second", "2048 clients: sessions per CPU second", "32 clients: SUBSCRIBED p50"},
		Asks:    "How many sessions can connect, subscribe to a new topic and leave, and what is the SUBSCRIBE latency? What does it cost to wait for all nodes with `x_barrier`?",
		Offered: "32 clients that connect, subscribe and leave as fast as they can, rotating through the nodes, followed by 128, 512 and 2,048 clients. All steps are then repeated with `x_barrier`",
		Note:    "Each client waits for its responses. When SUBSCRIBE is slow, fewer clients connect at the same time, which lowers the WELCOME latency. With Raft, `x_barrier` waits until all nodes have applied the log entry.",
		Systems: []string{"gossip", "raft-lan", "raft-etcd"}, Nodes: []int{1, 3, 7}, Few: []int{3}, Short: 6 * time.Second, Full: 8 * time.Second, Repeats: 3, run: storm(crowds),
	},
	{
		ID: "C2", Title: "Subscription propagation",
		Asks:    "For how long after SUBSCRIBED does a subscriber miss events from another node? This is measured on idle nodes, with `x_barrier`, and under session churn.",
		Offered: "24 pairs of a subscriber on one node and a publisher on the next. Each pair subscribes, waits and publishes, then publishes a marker to a long-established topic. An event that has not arrived before its marker counts as missed. This is repeated with `x_barrier`, and without it while 32 clients connect, subscribe and leave as fast as they can",
		Note:    "With Raft, `x_barrier` waits until all nodes have applied the log entry.",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-paper"}, Nodes: []int{5}, Few: []int{3}, Short: 6 * time.Second, Full: 9 * time.Second, Repeats: 2, run: staleness(32),
	},
	{
		ID: "M1", Title: "Memory after churn", Pinned: true, Options: []string{"--limit-rate", "0"},
		Asks:    "How much memory do ended subscriptions leave behind? The figure compares the second half of the run with the first.",
		Offered: "one client per node subscribes and unsubscribes, with 64 requests in flight and the per-session rate limit disabled",
		Note:    "The Raft library first considers compacting its log after 2 to 4 minutes. The log grows until then, so a run of this length does not show Raft's long-term memory use.",
		Systems: []string{"gossip", "raft-lan", "single"}, Nodes: []int{3}, Short: 6 * time.Second, Full: 24 * time.Second, Repeats: 1, run: churn,
	},
	{
		ID: "Q", Title: "Links", Pinned: true,
		Asks:    "How many connections does a pair of nodes use, and what does an event cost on a link, with 1 realm and with 1,000?",
		Offered: "10 pairs of a publisher on one node and a subscriber on the next, with 16 events in flight each. Then 1,000 more realms each get a session on two nodes, which exchange one event and stay connected. Finally the first load is repeated",
		Systems: []string{"links-unix", "links-tcp"}, Nodes: []int{3}, Short: 4 * time.Second, Full: 8 * time.Second, Repeats: 1, run: links,
	},
	{
		ID: "A4", Title: "The owner of a procedure is in the minority",
		Asks:    "When does the majority grant the procedure again, and for how long do both owners answer calls? What do clients of the minority get?",
		Offered: "a 2/3 split, with the owner in the minority. With odd seeds the leader is in the minority too. " + sidesOffered,
		Systems: []string{"gossip", "gossip-control", "raft-etcd", "raft-lease", "raft-lan"}, Nodes: []int{5}, Full: 14 * time.Second, Repeats: 5, Network: true, run: twoSides(ownerInMinority),
	},
	{
		ID: "A5", Title: "No majority",
		Asks:    "What still works when no side has a majority, and what does a lease cost then?",
		Offered: "a 2/2/1 split, with clients on the two larger sides. " + sidesOffered,
		Systems: []string{"gossip", "raft-etcd", "raft-lease"}, Nodes: []int{5}, Full: 14 * time.Second, Repeats: 5, Network: true, run: twoSides(noMajority),
	},
	{
		ID: "A6", Title: "The leader is isolated",
		Asks:    "What does the loss of the leader cost the clients of the other nodes, with and without a lease?",
		Offered: "the leader (with gossip, the first node) is isolated. The two sides are pairs of the other nodes, and stay connected. " + sidesOffered,
		Systems: []string{"gossip", "raft-etcd", "raft-lease"}, Nodes: []int{5}, Full: 11 * time.Second, Repeats: 5, Network: true, run: twoSides(leaderLost),
	},
	{
		ID: "A7", Title: "The leader is frozen",
		Asks:    "How long does SUBSCRIBE take beside a node that does not respond, with and without keep?",
		Offered: "the leader (with gossip, the first node) is suspended. Another node gets 4 plain and 4 kept subscriptions to new topics per second, with a 6 s timeout",
		Systems: []string{"gossip", "raft-etcd"}, Nodes: []int{5}, Full: 5 * time.Second, Repeats: 5, run: frozenLeader,
	},
	{
		ID: "C3", Title: "SUBSCRIBE latency, 80 ms RTT between nodes",
		Asks:    "How long does SUBSCRIBE take with each protocol's own acknowledgement, and when both wait for all nodes?",
		Offered: "one client per node subscribes to one new topic after the other, first without and then with `x_barrier`. Right after SUBSCRIBED, a client of each other node publishes to the topic",
		Note:    "A proxy in front of each node delays the traffic between nodes, but not that of clients.",
		Systems: []string{"gossip", "raft-etcd-1s"}, Nodes: []int{3}, Full: 10 * time.Second, Repeats: 3, Apart: 80 * time.Millisecond, run: subscribeLatency,
	},
	{
		ID: "C4", Title: "Capacity for session churn", Pinned: true, Sweeps: []string{loopBound, processBound},
		Asks:    "How many sessions per second could the cluster serve before its busiest loop, or its busiest process, fills a CPU?",
		Offered: "512 clients that connect, subscribe to a new topic and leave as fast as they can, with the same number of sessions for each node",
		Note:    "A bound is the number of sessions divided by the CPU time of the busiest loop or process. It is an extrapolation, because the nodes share a CPU.",
		Systems: []string{"gossip", "gossip-control", "raft-etcd-1s"}, Nodes: []int{1, 2, 4, 8, 16}, Full: 5 * time.Second, Repeats: 3, run: churnBound,
		Options: []string{"--admin-token-file", "{dir}/../" + adminTokenFile},
	},
})

// Find returns the scenario with the given ID, or nil.
func Find(id string) *Spec {
	i := slices.IndexFunc(All, func(s *Spec) bool { return s.ID == id })
	if i < 0 {
		return nil
	}
	return All[i]
}
