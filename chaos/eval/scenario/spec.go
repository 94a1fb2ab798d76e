package scenario

import (
	"context"
	"slices"
	"time"

	"kleeblatt/internal/testing/systems"
)

// Spec describes a scenario.
type Spec struct {
	Name      string
	Summary   string     // one sentence, for the help text and the report
	Offered   string     // a description of the load
	Headlines []Headline // the figures that summaries and charts show

	// The published runs are all combinations of these values. Delays may be nil.
	Systems   []string
	Nodes     []int
	Delays    []time.Duration
	Durations []time.Duration
	Repeats   int

	Pinned   bool // each node gets its own CPU if there are enough, or else all share one; clients get the rest
	Network  bool // runs in a partitionable network
	Memory   bool // its report shows memory over time
	IsStatic bool // measures no running cluster, so it takes no parameters and needs no idle machine

	run          func(context.Context, *lab) error
	options      []string              // extra command-line arguments for the nodes
	defaultSplit func(nodes int) Split // nil if the scenario takes no split
	takesDelay   bool
	takesNATS    bool
	saturates    bool // its own load fills the CPUs
	minNodes     int
	minDuration  time.Duration
	overhead     time.Duration // the usual duration of a run in addition to its load
	// concurrentNodes is how many nodes may run at a time, if the runs mostly wait. With 0, each
	// run is alone.
	concurrentNodes int
	// requiresLeader makes a Raft node without a leader send its clients away.
	requiresLeader bool
}

// optionsFor returns the extra command-line arguments for the nodes of a system.
func (s *Spec) optionsFor(system *systems.System) []string {
	if s.requiresLeader && system.Settled != "" {
		return slices.Concat(s.options, []string{"--require-leader"})
	}
	return s.options
}

// Headline is one of a scenario's main figures.
type Headline struct {
	Label  string
	Figure string // the name in the raw results
}

// The built-in systems that the published runs use most.
const (
	gossip       = "gossip"
	gossipNoWait = "gossip-barrier-off"
	hybrid       = "hybrid"
	raft         = "raft-etcd"
	raftPatient  = "raft-etcd-1s"
	raftLease    = "raft-lease"
)

// waitingNodes is the number of nodes that leave a third of two CPUs idle, if their clients mostly
// wait.
const waitingNodes = 30

func seconds(values ...int) (durations []time.Duration) {
	for _, v := range values {
		durations = append(durations, time.Duration(v)*time.Second)
	}
	return durations
}

var slowHeadlines = []Headline{
	{"plain SUBSCRIBE, median", "SUBSCRIBE p50"},
	{"SUBSCRIBE with keep, median", "SUBSCRIBE with keep p50"},
	{"REGISTER, median", "REGISTER p50"},
	{"plain: events missed from a healthy node", "events from a healthy node missed"},
	{"plain: events missed from the slow node", "events from the slow node missed"},
}

// All lists the scenarios in report order.
var All = []*Spec{
	{
		Name:    "two-owners",
		Summary: "A partition separates a procedure's owner from the majority, where another callee wants it.",
		Offered: sidesOffered,
		Headlines: []Headline{
			{"both owners answer calls for", "both owners answer"},
			{"calls on the owner's side fail for", "owner side: call outage"},
			{"calls on the other side fail for", "other side: call outage"},
			{"SUBSCRIBE accepted on the owner's side", "owner side: SUBSCRIBE accepted"},
		},
		Systems: []string{gossip, hybrid, raft, raftLease, "raft-lan"},
		Nodes:   []int{5}, Durations: seconds(14), Repeats: 5,
		Network: true, run: twoSides(ownerOnFirstSide), defaultSplit: minorityAndMajority, takesDelay: true,
		minNodes: 2, minDuration: minSidesDuration, overhead: sidesOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:      "callee-in-majority",
		Summary:   "The nodes are split, clients reach all of them, and the only callee starts on the larger side.",
		Offered:   movingOffered,
		Headlines: movingHeadlines,
		Systems:   []string{gossip, hybrid, raft},
		Nodes:     []int{3, 5}, Durations: seconds(10), Repeats: 3,
		Network: true, run: movingClients(majoritySide), defaultSplit: minorityAndMajority, requiresLeader: true,
		minNodes: 3, minDuration: time.Second, overhead: movingOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:      "callee-in-minority",
		Summary:   "The nodes are split, clients reach all of them, and the only callee starts on the smaller side.",
		Offered:   movingOffered,
		Headlines: movingHeadlines,
		Systems:   []string{gossip, hybrid, raft},
		Nodes:     []int{3, 5}, Durations: seconds(10), Repeats: 3,
		Network: true, run: movingClients(minoritySide), defaultSplit: minorityAndMajority, requiresLeader: true,
		minNodes: 3, minDuration: time.Second, overhead: movingOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:    "long-partition",
		Summary: "Partitions of several lengths show whether the other side's events arrive afterwards.",
		Offered: sidesOffered,
		Headlines: []Headline{
			{"plain: the other side's events arrive", "owner side: events across, by the end"},
			{"with keep: the other side's events arrive", "owner side: kept events across, by the end"},
			{"with keep: gap notices", "owner side: gap notices"},
			{"new events cross again after", "owner side: events cross again after"},
		},
		Systems: []string{gossip, hybrid, raft},
		Nodes:   []int{3}, Durations: seconds(14, 25, 35, 50), Repeats: 3,
		Network: true, run: twoSides(ownerOnFirstSide), defaultSplit: minorityAndMajority, takesDelay: true,
		minNodes: 2, minDuration: minSidesDuration, overhead: sidesOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:    "no-majority",
		Summary: "A partition leaves three sides, none of which has a majority.",
		Offered: sidesOffered,
		Headlines: []Headline{
			{"SUBSCRIBE accepted", "owner side: SUBSCRIBE accepted"},
			{"calls on the owner's side fail for", "owner side: call outage"},
			{"calls on the other side fail for", "other side: call outage"},
			{"both owners answer calls for", "both owners answer"},
		},
		Systems: []string{gossip, hybrid, raft, raftLease},
		Nodes:   []int{5}, Durations: seconds(14), Repeats: 3,
		Network: true, run: twoSides(ownerOnFirstSide), defaultSplit: threeMinorities, takesDelay: true,
		minNodes: 3, minDuration: minSidesDuration, overhead: sidesOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:    "convergence",
		Summary: "The routing tables change during a partition, and converge after it.",
		Offered: convergenceOffered,
		Headlines: []Headline{
			{"time to converge", "convergence time"},
			{"traffic between nodes to converge", "traffic to converge"},
		},
		Systems: []string{gossip, raftPatient},
		Nodes:   []int{3, 5, 9, 15}, Durations: seconds(10), Repeats: 3,
		Network: true, run: converge, defaultSplit: minorityAndMajority, takesDelay: true,
		minNodes: 3, minDuration: time.Second, overhead: 9 * time.Second, concurrentNodes: waitingNodes,
	},
	{
		Name:    "isolated-leader",
		Summary: "The leader, or gossip's first node, is cut off from all others.",
		Offered: "the other nodes stay connected, and are divided into two sides for the clients: " + sidesOffered,
		Headlines: []Headline{
			{"SUBSCRIBE accepted", "other side: SUBSCRIBE accepted"},
			{"slowest plain SUBSCRIBE", "other side: SUBSCRIBE accepted max"},
			{"slowest REGISTER", "other side: REGISTER accepted max"},
			{"calls fail for", "other side: call outage"},
		},
		Systems: []string{gossip, hybrid, raft, raftLease},
		Nodes:   []int{5}, Durations: seconds(11), Repeats: 3,
		Network: true, run: twoSides(leaderAlone), takesDelay: true,
		minNodes: 3, minDuration: minSidesDuration, overhead: sidesOverhead, concurrentNodes: waitingNodes,
	},
	{
		Name:    "frozen-leader",
		Summary: "The leader, or gossip's first node, is suspended.",
		Offered: "another node gets 4 plain and 4 kept subscriptions to new topics per second, with a 6 s timeout",
		Headlines: []Headline{
			{"slowest plain SUBSCRIBE", "SUBSCRIBE accepted max"},
			{"slowest SUBSCRIBE with keep", "SUBSCRIBE with keep accepted max"},
		},
		Systems: []string{gossip, gossipNoWait, hybrid, raft},
		Nodes:   []int{5}, Durations: seconds(5), Repeats: 3,
		run: frozenLeader, takesDelay: true,
		minNodes: 3, minDuration: time.Second, overhead: 6 * time.Second, concurrentNodes: waitingNodes,
	},
	{
		Name:      "slow-follower",
		Summary:   "A follower, or any node with gossip, runs for only a tenth of the time.",
		Offered:   slowOffered,
		Headlines: slowHeadlines,
		Systems:   []string{gossip, gossipNoWait, hybrid, raft},
		Nodes:     []int{3}, Durations: seconds(8), Repeats: 5,
		run: slowNode(false), takesDelay: true,
		minNodes: 3, minDuration: time.Second, overhead: 6 * time.Second, concurrentNodes: 15,
	},
	{
		Name:      "slow-leader",
		Summary:   "The leader runs for only a tenth of the time.",
		Offered:   slowOffered,
		Headlines: append([]Headline{{"the leader is deposed after", "leader deposed after"}}, slowHeadlines...),
		Systems:   []string{hybrid, raft, raftPatient},
		Nodes:     []int{3}, Durations: seconds(8), Repeats: 5,
		run: slowNode(true), takesDelay: true,
		minNodes: 3, minDuration: time.Second, overhead: 6 * time.Second, concurrentNodes: 15,
	},
	{
		Name:      "latency",
		Summary:   "Distant nodes delay SUBSCRIBED and REGISTERED, or miss what follows them.",
		Offered:   latencyOffered,
		Headlines: latencyHeadlines(),
		Systems:   []string{gossip, gossipNoWait, hybrid, raft},
		Nodes:     []int{3}, Durations: seconds(20), Repeats: 5,
		Delays: []time.Duration{10 * time.Millisecond, 80 * time.Millisecond},
		run:    requestLatency, takesDelay: true,
		minNodes: 2, minDuration: time.Second, overhead: 9 * time.Second, concurrentNodes: 24,
	},
	{
		Name:    "churn",
		Summary: "Clients connect, subscribe and leave as fast as they can.",
		Offered: "512 clients, each with a new topic per session, and the same number of sessions for each node. " +
			"A bound is the number of sessions divided by the CPU time of the busiest loop or process",
		Headlines: []Headline{
			{"sessions per second", "sessions per second"},
			{"sessions per CPU second of the busiest process", processBound},
		},
		Systems: []string{gossip, raftPatient},
		Nodes:   []int{1, 4, 16}, Durations: seconds(5), Repeats: 3,
		Pinned: true, run: churnBound, saturates: true,
		options:  []string{"--admin-token-file", "{dir}/../" + adminTokenFile},
		minNodes: 1, minDuration: time.Second, overhead: 5500 * time.Millisecond,
	},
	{
		Name:      "paper-availability",
		Summary:   "Clients connect while the nodes are killed one at a time.",
		Offered:   "10 clients, each of which opens and closes a session once per second, with a 1 s timeout",
		Headlines: []Headline{{"successful connections", "connect ok"}, {"connection time, p99", "connect p99"}},
		Systems:   []string{gossip, raft},
		Nodes:     []int{5}, Durations: seconds(30), Repeats: 3,
		run: literalAvailability, takesNATS: true,
		minNodes: 1, minDuration: 6 * time.Second, overhead: 6 * time.Second, concurrentNodes: waitingNodes,
	},
	{
		Name:    "paper-size",
		Summary: "The binary and the container image are measured.",
		Offered: "none",
		Headlines: []Headline{
			{"binary", "binary"}, {"uncompressed image of the slim build", "slim image, uncompressed"},
		},
		Systems: []string{"kleeblatt-tcp"},
		Nodes:   []int{1}, Durations: seconds(1), Repeats: 1,
		run: sizes, IsStatic: true, overhead: 3 * time.Second,
	},
	{
		Name:    "paper-memory",
		Summary: "Ten clients publish to ten subscribers, and the nodes' memory is sampled.",
		Offered: "one topic, with a total of 100 publications (1,000 events) per second. The figures cover the last third of the run",
		Headlines: []Headline{
			{"RSS of all nodes", "resident, all nodes, median"},
			{"PSS of all nodes", "proportional, all nodes, median"},
		},
		Systems:     []string{"kleeblatt-tcp", gossip, raft},
		Nodes:       []int{5},
		Durations:   seconds(15),
		Repeats:     1,
		Memory:      true,
		run:         literalMemory,
		minNodes:    1,
		minDuration: 3 * time.Second,
		overhead:    4 * time.Second,
	},
	{
		Name:    "paper-latency",
		Summary: "Ten clients publish every millisecond.",
		Offered: "10 publishers and 10 separate subscribers on one topic (100,000 events per second). Then 10 clients both " +
			"publish and subscribe, first without and then with acknowledgements. Each phase takes a third of the run",
		Headlines: []Headline{
			{"time to send a publication", "milliseconds per publication, sent"},
			{"time until it is acknowledged", "milliseconds per publication, acknowledged"},
		},
		Systems:     []string{gossip, raft},
		Nodes:       []int{1}, // more nodes saturate two CPUs
		Durations:   seconds(9),
		Repeats:     3,
		run:         literalLoad,
		minNodes:    1,
		minDuration: 3 * time.Second,
		overhead:    4 * time.Second,
	},
	{
		Name:    "paper-scaling",
		Summary: "Two publishers and two subscribers per node saturate the cluster.",
		Offered: "one topic, 64-byte payloads, and 16 publications in flight per publisher",
		Headlines: []Headline{
			{"events per second", "events per second"},
			{"events per CPU second", "events per CPU second"},
		},
		Systems: []string{gossip, raft},
		Nodes:   []int{1, 5}, Durations: seconds(4), Repeats: 3,
		Pinned: true, run: literalScaling, saturates: true,
		minNodes: 1, minDuration: time.Second, overhead: 4 * time.Second,
	},
}

// Find returns the scenario with the given name, or nil.
func Find(name string) *Spec {
	i := slices.IndexFunc(All, func(s *Spec) bool { return s.Name == name })
	if i < 0 {
		return nil
	}
	return All[i]
}
