package scenario

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	// routeEvery is the interval between probes of a route.
	routeEvery = 50 * time.Millisecond
)

// failingPairs probes all ordered pairs of different nodes concurrently, and returns the number
// that do not work.
func failingPairs(nodes int, works func(to, from int) bool) int {
	var failing atomic.Int64
	var all sync.WaitGroup
	for to := range nodes {
		for from := range nodes {
			all.Go(func() {
				if to != from && !works(to, from) {
					failing.Add(1)
				}
			})
		}
	}
	all.Wait()
	return int(failing.Load())
}

// route publishes mark from one client until the other receives it, and reports
// whether that happened before ctx ended. It retries a rejected SUBSCRIBE,
// because a route that cannot be subscribed to has not healed.
func route(ctx context.Context, to, from pubsubClient, topic, mark string) bool {
	came := make(chan struct{}, 1)
	seen := func(got string) {
		if got == mark {
			task.Offer(came, struct{}{})
		}
	}
	var u subscription
	if task.Retry(ctx, routeEvery, func() error {
		_, err := timed(ctx, func(ctx context.Context) (err error) {
			u, err = to.subscribe(ctx, topic, seen)
			return err
		})
		return err
	}) != nil {
		return false
	}
	defer u.Unsubscribe(context.WithoutCancel(ctx))
	return task.Resend(ctx, routeEvery, came, func() error {
		from.publish(ctx, topic, mark) // a failure is retried
		return nil
	}) == nil
}
