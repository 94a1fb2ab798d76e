package compare

import (
	"cmp"
	"context"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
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

// longestInterval calls start and receives n events. It returns the most CPU time that the process
// used between two of them, or before the first.
func (p process) longestInterval(
	start func() error,
	subscriber *client.BareSession,
	n int,
) (longest time.Duration, err error) {
	previous, err := procfs.CPUTime(int(p))
	if err == nil {
		err = start()
	}
	var m codec.Message
	for ; n > 0 && err == nil; n-- {
		if err := bare.Expect(subscriber, wamp.Event, &m); err != nil {
			return 0, err
		}
		var now time.Duration
		now, err = procfs.CPUTime(int(p))
		longest = max(longest, now-previous)
		previous = now
	}
	return longest, err
}
