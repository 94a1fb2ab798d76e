package scenario

import (
	"context"
	"fmt"
	"time"
)

// distances are the round-trip times between nodes with which some scenarios
// are repeated.
var distances = []time.Duration{20 * time.Millisecond, 80 * time.Millisecond}

// distant lists the scenarios that are repeated with delay. Their sessions
// mostly wait, so two client counts are enough.
var distant = map[string]struct {
	nodes   int
	full    time.Duration
	run     func(context.Context, *lab) error
	offered string // "" keeps the original description
}{
	"A2": {5, 36 * time.Second, partitions, ""},
	"C1": {3, 8 * time.Second, storm([]crowd{{32, 0.5}, {512, 0.5}}), "as in C1, with 32 and 512 clients"},
	"C2": {3, 8 * time.Second, staleness(0), "as in C2, on idle nodes, with and without `x_barrier`"},
}

// withDistances inserts the delayed variants of each scenario in distant after
// the original.
func withDistances(all []*Spec) (more []*Spec) {
	for _, s := range all {
		more = append(more, s)
		again, ok := distant[s.ID]
		if !ok {
			continue
		}
		for _, d := range distances {
			x := *s
			x.ID = fmt.Sprintf("%s-%d", s.ID, d.Milliseconds())
			x.Title = fmt.Sprintf("%s, %d ms RTT between nodes", s.Title, d.Milliseconds())
			x.Note = "A proxy in front of each node (`kleeblatt-chaos degrade`) delays messages by half the round-trip time (RTT) in each direction. Opening a connection is not delayed. Raft uses the library's default timeouts, because the LAN timeouts are too short."
			x.Systems = []string{"gossip", "raft"}
			x.Nodes = []int{again.nodes}
			x.Few = nil
			x.Sweeps = nil
			x.Pinned = false
			x.Short = 0
			x.Full = again.full
			x.Repeats = 1
			x.run = again.run
			x.Apart = d
			if again.offered != "" {
				x.Offered = again.offered
			}
			more = append(more, &x)
		}
	}
	return more
}
