package compare

import (
	"cmp"
	"context"
	"time"

	"kleeblatt/internal/wamp"
)

// probePause is the time between two events of the probe.
const probePause = time.Millisecond

// longestDelay sends events through the first node, one at a time, while f runs. It returns the
// most CPU time, in milliseconds, that the node used while one event was in flight. With one
// worker, that is an upper bound of the longest loop iteration, and other load on the machine
// hardly changes it.
func (p startedProgram) longestDelay(ctx context.Context, f func() error) (float64, error) {
	probe, err := p.openProbe(ctx)
	if err != nil {
		return 0, err
	}
	return p.process(0).longestDelay(probe, f)
}

func (p startedProgram) openProbe(ctx context.Context) (*stream, error) {
	return p.openStream(ctx, "compare.probe", 0, wamp.MsgPack, wamp.MsgPack)
}

// longestDelay is startedProgram.longestDelay with a probe that is already open.
func (p process) longestDelay(probe *stream, f func() error) (float64, error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	var longest time.Duration
	for {
		delay, err := p.cost(probe.roundTrip)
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
