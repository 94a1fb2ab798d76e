package scenario

import (
	"context"
	"slices"
	"time"
)

// Spec describes a scenario. Without a Short duration, its short runs last as
// long as full ones.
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
var All = []*Spec{
	{
		ID:      "L1",
		Title:   "Connection availability (2019 paper)",
		Asks:    "How many connection attempts succeed while nodes are killed one at a time?",
		Offered: "10 clients, each of which opens and closes a session once per second, with a 1 s timeout",
		Note:    "The draft paper (June 2019, different hardware, first node never killed) reports 100 % for Emitter, 88.44 % for Crossbar and 1.22 % for Autobahnkreuz. Autobahnkreuz failed 6 s after the clients started, long before the first kill.",
		Systems: []string{"gossip", "raft", "raft-lan", "raft-paper", "nats", "single"},
		Nodes:   []int{5},
		Short:   20 * time.Second,
		Full:    150 * time.Second,
		Repeats: 1,
		run:     literalAvailability,
		Beside:  []string{"gossip", "raft", "raft-lan", "raft-paper", "nats", "single"},
	},
	{
		ID:      "R1",
		Title:   "Convergence after a partition",
		Asks:    "How much time and traffic do the routing tables need to converge after a partition with many changes?",
		Offered: "50,000 subscriptions, then a 1/2 split and a burst of 100,000 changes: 50,000 new subscriptions and 50,000 removals, on the nodes that accept them. The cluster then idles until the partition heals. The tables have converged when all nodes report the same digest, and events from each side reach 100 old and new subscriptions on each node of the other side",
		Note:    "The partition is as short as the changes allow, because idle time does not change the tables. For a one-hour partition, run `kleeblatt-chaos run --scenario R1 --system gossip --duration 1h --out DIR`. Both protocols then transfer full state instead of changes: gossip drops the other side's entries after 10 minutes, and the Raft library compacts its log after 2 to 4 minutes.",
		Systems: []string{"gossip", "raft-lan"},
		Nodes:   []int{3},
		Short:   10 * time.Second,
		Full:    15 * time.Second,
		Repeats: 1,
		Network: true,
		run:     apart,
	},
	{
		ID:      "L2",
		Title:   "Binary and image size",
		Asks:    "How large are the binary and the image, and what does the slim build contain? The paper reports uncompressed images of 9,040,624 bytes for Autobahnkreuz, 35,327,837 for Emitter and 483,266,625 for Crossbar.",
		Offered: "none",
		Systems: []string{"kleeblatt"},
		Nodes:   []int{1},
		Short:   time.Second,
		Full:    time.Second,
		Repeats: 1,
		run:     sizes,
	},
	{
		ID:      "L3",
		Title:   "Memory use (2019 paper)",
		Memory:  true,
		Asks:    "How much memory does the cluster use while 10 clients publish to 10 subscribers?",
		Offered: "10 publishers and 10 separate subscribers on one topic, with a total of 100 publications (1,000 events) per second",
		Systems: []string{"kleeblatt", "gossip", "raft-lan", "raft-paper", "single"},
		Nodes:   []int{5},
		Short:   4 * time.Second,
		Full:    10 * time.Second,
		Repeats: 1,
		run:     literalMemory,
	},
	{
		ID:      "L4",
		Title:   "Open-loop load (2019 paper)",
		Asks:    "How many events arrive when 10 clients publish every millisecond without waiting? The paper counted timer ticks instead, in clients that were also subscribers.",
		Offered: "10 publishers and 10 separate subscribers on one topic, with 1,000 publications per publisher and second (100,000 events per second). Then 10 clients both publish and subscribe, to measure the time per publication, first without and then with acknowledgements. Each of the three phases takes a third of the run",
		Systems: []string{"gossip", "raft-lan", "raft-paper", "single"},
		Nodes:   []int{5},
		Short:   3 * time.Second,
		Full:    12 * time.Second,
		Repeats: 1,
		run:     literalLoad,
	},
	{
		ID:      "L5",
		Title:   "Scaling out (2019 paper)",
		Pinned:  true,
		Sweeps:  []string{"events per second", "events per CPU second"},
		Asks:    "How does throughput scale with 2 publishers and 2 subscribers per node? The paper used 2 clients with both roles. When nodes share a CPU, constant throughput is the best possible result.",
		Offered: "2 publishers and 2 separate subscribers per node, one topic, 64-byte payloads, and 16 publications in flight per publisher",
		Systems: []string{"gossip", "raft-lan"},
		Nodes:   []int{1, 3, 5},
		Few:     []int{1, 3},
		Short:   3 * time.Second,
		Full:    4 * time.Second,
		Repeats: 1,
		run:     literalScaling,
	},
	{
		ID:    "A4",
		Title: "The owner of a procedure is in the minority",
		Asks:  "When does the majority grant the procedure again, and for how long do both owners answer calls? What do clients of the minority get?",
		Offered: "a 2/3 split, with the owner in the minority. With odd seeds the leader is in the minority too. " +
			sidesOffered,
		Systems: []string{"gossip", controlSystem, noWaitSystem, "raft-etcd", "raft-lease", "raft-lan"},
		Nodes:   []int{5},
		Full:    14 * time.Second,
		Repeats: 5,
		Network: true,
		run:     twoSides(ownerInMinority),
	},
	{
		ID: "A5", Title: "No majority",
		Asks:    "What still works when no side has a majority, and what does a lease cost then?",
		Offered: "a 2/2/1 split, with clients on the two larger sides. " + sidesOffered,
		Systems: []string{"gossip", "raft-etcd", "raft-lease"}, Nodes: []int{5}, Full: 14 * time.Second, Repeats: 5,
		Network: true, run: twoSides(noMajority),
	},
	{
		ID:      "A6",
		Title:   "The leader is isolated",
		Asks:    "What does the loss of the leader cost the clients of the other nodes, with and without a lease?",
		Offered: "the leader (with gossip, the first node) is isolated. The two sides are pairs of the other nodes, and stay connected. " + sidesOffered,
		Systems: []string{"gossip", noWaitSystem, "raft-etcd", "raft-lease"},
		Nodes:   []int{5},
		Full:    11 * time.Second,
		Repeats: 5,
		Network: true,
		run:     twoSides(leaderLost),
	},
	{
		ID:      "A7",
		Title:   "The leader is frozen",
		Asks:    "How long does SUBSCRIBE take beside a node that does not respond, with and without keep?",
		Offered: "the leader (with gossip, the first node) is suspended. Another node gets 4 plain and 4 kept subscriptions to new topics per second, with a 6 s timeout",
		Systems: []string{"gossip", noWaitSystem, "raft-etcd"},
		Nodes:   []int{5},
		Full:    5 * time.Second,
		Repeats: 5,
		run:     frozenLeader,
	},
	{
		ID:      "A8",
		Title:   "A follower is slow",
		Asks:    "What does a node under a CPU limit cost the clients of the others, in time and in missed events?",
		Offered: "a follower (with gossip, any node but the first) is slow: " + slowOffered,
		Systems: []string{"gossip", noWaitSystem, "raft-etcd", "raft-etcd-1s", "raft-lease", "raft-lan"},
		Nodes:   []int{3},
		Full:    8 * time.Second,
		Repeats: 1,
		run:     slowNode(false),
	},
	{
		ID:      "A9",
		Title:   "The leader is slow",
		Asks:    "Is a leader under a CPU limit deposed, and what do the clients of the other nodes get before and after that?",
		Offered: "the leader is slow: " + slowOffered,
		Systems: []string{"raft-etcd", "raft-etcd-1s", "raft-lease", "raft-lan"},
		Nodes:   []int{3},
		Full:    8 * time.Second,
		Repeats: 1,
		run:     slowNode(true),
	},
	{
		ID:      "C3",
		Title:   "SUBSCRIBE latency, 80 ms RTT between nodes",
		Asks:    "How long does SUBSCRIBE take with each protocol's own acknowledgement, and when both wait for all nodes?",
		Offered: "one client per node subscribes to one new topic after the other, first without and then with `x_barrier`. Right after SUBSCRIBED, a client of each other node publishes to the topic",
		Note:    "A proxy in front of each node delays the traffic between nodes, but not that of clients.",
		Systems: []string{"gossip", "raft-etcd-1s"},
		Nodes:   []int{3},
		Full:    10 * time.Second,
		Repeats: 3,
		Apart:   80 * time.Millisecond,
		run:     subscribeLatency,
	},
	{
		ID:      "C4",
		Title:   "Capacity for session churn",
		Pinned:  true,
		Sweeps:  []string{loopBound, processBound},
		Asks:    "How many sessions per second could the cluster serve before its busiest loop, or its busiest process, fills a CPU?",
		Offered: "512 clients that connect, subscribe to a new topic and leave as fast as they can, with the same number of sessions for each node",
		Note:    "A bound is the number of sessions divided by the CPU time of the busiest loop or process. It is an extrapolation, because the nodes share a CPU.",
		Systems: []string{"gossip", controlSystem, noWaitSystem, "raft-etcd-1s"},
		Nodes:   []int{1, 2, 4, 8, 16},
		Full:    5 * time.Second,
		Repeats: 3,
		run:     churnBound,
		Options: []string{"--admin-token-file", "{dir}/../" + adminTokenFile},
	},
	{
		ID:      "C5",
		Title:   "SUBSCRIBE latency, 10 ms RTT between nodes",
		Asks:    "What does the wait for near nodes cost, and which events does a new subscriber miss without it?",
		Offered: "as in C3",
		Note:    "A proxy in front of each node delays the traffic between nodes, but not that of clients.",
		Systems: []string{"gossip", noWaitSystem, "raft-etcd"},
		Nodes:   []int{3},
		Full:    3 * time.Second,
		Repeats: 3,
		Apart:   10 * time.Millisecond,
		run:     subscribeLatency,
	},
}

// Find returns the scenario with the given ID, or nil.
func Find(id string) *Spec {
	i := slices.IndexFunc(All, func(s *Spec) bool { return s.ID == id })
	if i < 0 {
		return nil
	}
	return All[i]
}
