package scenario

import (
	"slices"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
)

// Duration returns the duration of the load for the given run length.
func (s *Spec) Duration(length string) time.Duration {
	if length == raw.Full || s.Short == 0 {
		return s.Full
	}
	return s.Short
}

// nodes returns the cluster sizes for the given run length.
func (s *Spec) nodes(length string) []int {
	if length == raw.Short && s.Few != nil {
		return s.Few
	}
	return s.Nodes
}

// fullOnly lists the Raft variants that a short evaluation omits unless they
// run concurrently with other systems. It keeps the variant with the shortest
// timeouts.
var fullOnly = []string{"raft", "raft-paper"}

// Plan returns the runs of an evaluation. Each round covers all scenarios,
// systems and cluster sizes before the next round starts, so that drift in the
// machine's state affects all of them alike. A system with a fixed node count
// runs only with that count. The round number is the seed.
func Plan(length, commit string, repeats int) (cells []Cell, err error) {
	rounds := 1
	for _, s := range All {
		rounds = max(rounds, s.repeats(length, repeats))
	}
	for round := 1; round <= rounds; round++ {
		for _, s := range All {
			if round > s.repeats(length, repeats) || (length == raw.Short && s.Short == 0) {
				continue
			}
			for _, name := range s.Systems {
				if length == raw.Short && slices.Contains(fullOnly, name) && !slices.Contains(s.Beside, name) {
					continue
				}
				y, err := systems.Load(name)
				if err != nil {
					return nil, err
				}
				counts := s.nodes(length)
				if name == s.Only {
					counts = counts[:1]
				}
				if y.Nodes > 0 {
					counts = []int{y.Nodes}
				}
				for _, n := range counts {
					cells = append(cells, Cell{
						Spec: s, System: name, Nodes: n, Seed: uint64(round), Repeat: round, Length: length,
						For: s.Duration(length), Commit: commit,
					})
				}
			}
		}
	}
	return cells, nil
}

// Alone reports whether a system is always a single process, which reports show
// next to the clusters. It also returns true for a system that it cannot load,
// so that a user's own system counts as one if it ran with one node.
func Alone(system string) bool {
	y, err := systems.Load(system)
	return err != nil || y.Nodes == 1
}

// repeats returns how often each cell runs. If wanted is 0, the scenario's
// default applies.
func (s *Spec) repeats(length string, wanted int) int {
	switch {
	case wanted > 0:
		return wanted
	case length == raw.Full:
		return s.Repeats
	}
	return 1
}

// Stagger is the delay between the starts of concurrent cells, so that their
// nodes are not killed and started at the same moment.
const Stagger = 3 * time.Second

// StartDelay returns how long the cell starts after the previous one, if the
// two run concurrently.
func (c *Cell) StartDelay() time.Duration {
	if c.Part != "" {
		return publishedStagger
	}
	return Stagger
}

// Takes estimates the total duration of the cells, allowing for those that run
// concurrently.
func Takes(cells []Cell) (sum time.Duration) {
	for i := range cells {
		if i > 0 && cells[i-1].RunsBeside(&cells[i]) {
			sum += cells[i].StartDelay()
		} else {
			sum += cells[i].Takes()
		}
	}
	return sum
}
