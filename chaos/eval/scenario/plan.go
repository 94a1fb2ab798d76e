package scenario

import (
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

// Alone reports whether a system is always a single process, which reports show
// next to the clusters. It also returns true for a system that it cannot load,
// so that a user's own system counts as one if it ran with one node.
func Alone(system string) bool {
	y, err := systems.Load(system)
	return err != nil || y.Nodes == 1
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
