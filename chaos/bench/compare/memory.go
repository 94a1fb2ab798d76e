package compare

import (
	"context"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	// releaseTime is how long a node must be quiet until it collects garbage and returns memory to
	// the system.
	releaseTime = 5 * time.Second
)

// grownBy returns how much a memory figure has grown once f has run and the node has collected its
// garbage.
func (p process) grownBy(ctx context.Context, read func() (float64, error), f func() error) (float64, error) {
	before, err := read()
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	if err := task.Pause(ctx, releaseTime); err != nil {
		return 0, err
	}
	if err := p.awaitIdle(ctx); err != nil {
		return 0, err
	}
	after, err := read()
	return after - before, err
}
