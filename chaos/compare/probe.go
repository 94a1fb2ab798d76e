package compare

import (
	"cmp"
	"context"
	"time"

	"kleeblatt/internal/wamp"
)

// probePause is the time between two events of the probe.
const probePause = time.Millisecond

// longestDelay sends events through the first node, one at a time, while f runs. It returns the most CPU time, in
// milliseconds, that the node used while one event was in flight. With one worker, that is an upper bound of the longest
// loop iteration, and other load on the machine hardly changes it.
func (c contestant) longestDelay(ctx context.Context, f func() error) (float64, error) {
	probe, err := c.openStream(ctx, "compare.probe", 0, wamp.MsgPack, wamp.MsgPack)
	if err != nil {
		return 0, err
	}
	node, done := c.process(0), make(chan error, 1)
	go func() { done <- f() }()
	var longest time.Duration
	for {
		delay, err := node.cost(probe.roundTrip)
		if err != nil {
			return 0, cmp.Or(<-done, err)
		}
		longest = max(longest, delay)
		select {
		case err := <-done:
			return 1000 * longest.Seconds(), err
		case <-time.After(probePause):
		}
	}
}
