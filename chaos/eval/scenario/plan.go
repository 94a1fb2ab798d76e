package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
)

// maxDelay lets a commit and its response arrive within the clients' timeout of 1 s.
const maxDelay = 400 * time.Millisecond

// Parameters are the settings of a run that a user can choose. Results of different parameters are
// never pooled.
type Parameters struct {
	Nodes    int
	Split    Split
	Delay    time.Duration // the round trip that is added between the nodes
	Duration time.Duration // of the fault, or of the load if there is none
}

// ParametersOf returns the parameters of a recorded run.
func ParametersOf(h *raw.Header) Parameters {
	return Parameters{
		Nodes:    h.Nodes,
		Split:    Split(h.Split),
		Delay:    time.Duration(h.DelayMs * float64(time.Millisecond)).Round(time.Microsecond),
		Duration: time.Duration(h.Seconds * float64(time.Second)).Round(time.Microsecond),
	}
}

// String describes the parameters, as in "5 nodes, split 2/3, 14s".
func (p Parameters) String() string {
	words := []string{fmt.Sprintf("%d nodes", p.Nodes)}
	if p.Nodes == 1 {
		words[0] = "1 node"
	}
	if p.Split != "" {
		words = append(words, "split "+string(p.Split))
	}
	if p.Delay > 0 {
		words = append(words, "delay "+p.Delay.String())
	}
	return strings.Join(append(words, p.Duration.String()), ", ")
}

// Selection chooses the runs of a scenario: all combinations of its values. A field that is zero
// selects the published values.
type Selection struct {
	Systems   []string
	Nodes     []int
	Splits    []Split
	Delays    []time.Duration
	Durations []time.Duration
	Repeats   int
}

func orDefault[T any](chosen, published []T) []T {
	if len(chosen) > 0 {
		return chosen
	}
	return published
}

// Plan returns the selected runs. Every system runs with one seed before any runs with the next, so
// that a drift in the machine's state affects all of them alike.
func (s *Spec) Plan(chosen Selection, commit string) (cells []Cell, err error) {
	combinations, err := s.combinations(chosen)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}

	names := orDefault(chosen.Systems, s.Systems)
	for _, name := range names {
		if err := s.checkSystem(name, combinations); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Name, err)
		}
	}

	for round := range cmp.Or(chosen.Repeats, s.Repeats) {
		for _, p := range combinations {
			for _, name := range systems.Rotate(names, round) { // no system always runs first
				cells = append(cells,
					Cell{Scenario: s.Name, System: name, Parameters: p, Seed: uint64(round + 1), Commit: commit})
			}
		}
	}

	// Runs that share the machine should end at about the same time.
	if s.concurrentNodes > 0 {
		slices.SortStableFunc(cells, func(a, b Cell) int {
			return cmp.Or(cmp.Compare(a.Duration, b.Duration), cmp.Compare(a.Nodes, b.Nodes))
		})
	}
	return cells, nil
}

// combinations returns the selected parameters, or an error that names the flag at fault.
func (s *Spec) combinations(chosen Selection) (all []Parameters, err error) {
	switch {
	case len(chosen.Splits) > 0 && s.defaultSplit == nil:
		return nil, errors.New("this scenario takes no --split")
	case len(chosen.Delays) > 0 && !s.takesDelay:
		return nil, errors.New("this scenario takes no --delay")
	case len(chosen.Nodes)+len(chosen.Durations) > 0 && s.IsStatic:
		return nil, errors.New("this scenario takes no --nodes or --duration")
	}

	clusters, err := s.clusters(chosen)
	if err != nil {
		return nil, err
	}

	for _, p := range clusters {
		for _, p.Delay = range orDefault(chosen.Delays, orDefault(s.Delays, []time.Duration{0})) {
			for _, p.Duration = range orDefault(chosen.Durations, s.Durations) {
				if err := s.check(p); err != nil {
					return nil, err
				}
				all = append(all, p)
			}
		}
	}
	return all, nil
}

// clusters returns the selected numbers of nodes with their splits. Each implies the other.
func (s *Spec) clusters(chosen Selection) (all []Parameters, err error) {
	var implied []int
	for _, split := range chosen.Splits {
		all = append(all, Parameters{Nodes: split.nodes(), Split: split})
		implied = append(implied, split.nodes())
	}
	if len(all) > 0 {
		if len(chosen.Nodes) > 0 && !slices.Equal(slices.Compact(implied), chosen.Nodes) {
			return nil, errors.New("the sides of --split do not add up to --nodes; --split alone sets both")
		}
		return all, nil
	}

	for _, nodes := range orDefault(chosen.Nodes, s.Nodes) {
		p := Parameters{Nodes: nodes}
		if s.defaultSplit != nil {
			p.Split = s.defaultSplit(nodes)
		}
		all = append(all, p)
	}
	return all, nil
}

func (s *Spec) check(p Parameters) error {
	switch {
	case p.Nodes < s.minNodes || p.Nodes > systems.NodesMax:
		return fmt.Errorf("--nodes %d: use %d to %d", p.Nodes, s.minNodes, systems.NodesMax)
	case p.Delay < 0 || p.Delay > maxDelay:
		return fmt.Errorf("--delay %v: use 0 to %v", p.Delay, maxDelay)
	case p.Duration < s.minDuration:
		return fmt.Errorf("--duration %v: use at least %v", p.Duration, s.minDuration)
	}
	return nil
}

func (s *Spec) checkSystem(name string, combinations []Parameters) error {
	system, err := systems.Load(name)
	if err != nil {
		return err
	}
	if speaksNATS(system) && !s.takesNATS {
		return fmt.Errorf("this scenario needs WAMP, but %s uses NATS", name)
	}

	for _, p := range combinations {
		if system.Nodes != 0 && p.Nodes != system.Nodes {
			return fmt.Errorf("%s runs only with --nodes %d", name, system.Nodes)
		}
		if p.Delay > 0 && len(system.Line) == 0 {
			return fmt.Errorf("%s has no delay proxy, so it runs only with --delay 0", name)
		}
	}
	return nil
}

// Batch is a group of runs that share the machine.
type Batch []Cell

// staggerPerNode separates the starts within a batch, because starting a cluster takes more CPU
// time than the rest of a run.
const staggerPerNode = 120 * time.Millisecond

// Batches groups consecutive runs of a scenario whose clients mostly wait. The batches of a retry
// are half as large, in case their size has saturated the machine.
func Batches(cells []Cell, isRetry bool) (batches []Batch) {
	nodes := 0
	for i, c := range cells {
		limit := c.Spec().concurrentNodes
		if isRetry {
			limit /= 2
		}

		if i == 0 || cells[i-1].Scenario != c.Scenario || nodes+c.Nodes > limit {
			batches = append(batches, nil)
			nodes = 0
		}
		batches[len(batches)-1] = append(batches[len(batches)-1], c)
		nodes += c.Nodes
	}
	return batches
}

// StartDelay returns how long after the first run of the batch its run i starts.
func (b Batch) StartDelay(i int) (delay time.Duration) {
	for _, c := range b[:i] {
		delay += time.Duration(c.Nodes) * staggerPerNode
	}
	return delay
}

// Takes estimates the total duration of batches.
func Takes(batches []Batch) (sum time.Duration) {
	for _, b := range batches {
		var longest time.Duration
		for i, c := range b {
			longest = max(longest, b.StartDelay(i)+c.Duration+c.Spec().overhead)
		}
		sum += longest
	}
	return sum.Round(time.Second)
}
