package scenario

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/chaos/lab/raw"
)

const (
	// publishedSeeds is how often each cell of the published matrix runs.
	publishedSeeds = 5
	// controlSystem is the gossip system under another name.
	controlSystem = "gossip-control"
	// noWaitSystem is the gossip system without the waits for near nodes.
	noWaitSystem = "gossip-barrier-off"
	// concurrentRuns is how many wait-bound runs of the published matrix share the machine.
	concurrentRuns = 5
	// publishedStagger separates their starts, because starting a cluster takes more CPU time than
	// the rest of a run.
	publishedStagger = 700 * time.Millisecond
)

// selection is a scenario's share of the published matrix. Fields that are zero
// take the scenario's own values.
type selection struct {
	part     string
	id       string
	systems  []string
	nodes    []int
	duration time.Duration
	// the minimum duration per node, so that nodes that share a CPU get enough profile samples
	perNode    time.Duration
	onlyAt     map[string][]int // the cluster sizes at which a system runs, if not at all of them
	repeats    int              // 0: publishedSeeds
	overhead   time.Duration    // the duration of a run in addition to its load
	concurrent bool             // the runs mostly wait, so several run at a time
}

// published is the matrix behind docs/internals/evaluation.md.
var published = []selection{
	{part: "owner", id: "A4", overhead: 12500 * time.Millisecond, concurrent: true},
	{part: "faults", id: "A5", overhead: 12500 * time.Millisecond, concurrent: true},
	{part: "faults", id: "A6", overhead: 12500 * time.Millisecond, concurrent: true},
	{part: "faults", id: "A7", overhead: 5500 * time.Millisecond, concurrent: true},
	{part: "slow", id: "A8", overhead: 6 * time.Second, concurrent: true},
	{part: "slow", id: "A9", overhead: 6 * time.Second, concurrent: true},
	{part: "latency", id: "C3", duration: 4 * time.Second, overhead: 3 * time.Second},
	{part: "latency", id: "C5", overhead: 3 * time.Second},
	{
		part:     "capacity",
		id:       "C4",
		nodes:    []int{1, 4, 8, 16},
		onlyAt:   map[string][]int{controlSystem: {1, 16}, noWaitSystem: {4}},
		perNode:  625 * time.Millisecond,
		overhead: 2500 * time.Millisecond,
	},
	{part: "paper", id: "L1", systems: []string{"gossip", "raft-etcd"}, duration: 30 * time.Second, concurrent: true},
	{part: "paper", id: "L2", systems: []string{"kleeblatt-tcp"}, repeats: 1},
	{
		part:     "paper",
		id:       "L3",
		systems:  []string{"kleeblatt-tcp", "gossip", "raft-etcd"},
		duration: 5 * time.Second,
		overhead: 2 * time.Second,
	},
	{part: "paper", id: "L4", systems: []string{"gossip", "raft-etcd"}, overhead: 2 * time.Second},
	{
		part:     "paper",
		id:       "L5",
		systems:  []string{"gossip", "raft-etcd"},
		nodes:    []int{1, 5},
		duration: 5 * time.Second,
		overhead: 2 * time.Second,
	},
}

// Parts returns the names of the parts of the published matrix, in order.
func Parts() (names []string) {
	for _, s := range published {
		names = append(names, s.part)
	}
	return slices.Compact(names)
}

// Published returns the runs behind the published evaluation, part by part. Within a scenario,
// every system runs with one seed before any runs with the next. If repeats is 0, each has the
// published number of seeds.
func Published(commit string, repeats int) (cells []Cell) {
	group := 0
	for _, s := range published {
		for i, c := range s.cells(commit, repeats) {
			if i%concurrentRuns == 0 {
				group++
			}
			if s.concurrent {
				c.group = group
			}
			cells = append(cells, c)
		}
	}
	return cells
}

func (s *selection) cells(commit string, repeats int) (cells []Cell) {
	spec := Find(s.id)
	names := s.systems
	sizes := s.nodes
	if names == nil {
		names = spec.Systems
	}
	if sizes == nil {
		sizes = spec.Nodes
	}
	for round := 1; round <= cmp.Or(repeats, s.repeats, publishedSeeds); round++ {
		for _, nodes := range sizes {
			for i := range names {
				system := names[(i+round-1)%len(names)] // no system always runs first
				if only, ok := s.onlyAt[system]; ok && !slices.Contains(only, nodes) {
					continue
				}
				cells = append(cells, Cell{
					Spec: spec, Part: s.part, Nodes: nodes, Seed: uint64(round), Repeat: round, Length: raw.Full,
					Commit: commit,
					System: system, For: max(cmp.Or(s.duration, spec.Full), time.Duration(nodes)*s.perNode),
					overhead: s.overhead,
				})
			}
		}
	}
	return cells
}
