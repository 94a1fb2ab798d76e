package goadapter

import (
	"context"
	"sync"
)

// inPublishingOrder returns a cancelable task that starts when the earlier ones have reached the
// library. Its methods block, so concurrent calls would have no order.
func (s *session) inPublishingOrder(c *command, timeout millis, request func(context.Context) error) task {
	previous := s.lastStarted
	started := make(chan struct{})
	s.lastStarted = started
	markStarted := sync.OnceFunc(func() { close(started) })

	return s.cancelable(c, func(ctx context.Context) (fields, error) {
		if previous != nil {
			<-previous
		}
		defer markStarted()

		if timeout > 0 {
			var stop context.CancelFunc
			ctx, stop = context.WithTimeout(ctx, timeout.duration())
			defer stop()
		}
		return nil, request(observedContext{ctx, markStarted})
	})
}

// observedContext reports when the library begins to wait, which it does only after it has accepted
// a request.
type observedContext struct {
	context.Context
	onWait func()
}

func (c observedContext) Done() <-chan struct{} {
	c.onWait()
	return c.Context.Done()
}
