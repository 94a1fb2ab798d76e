package client

import (
	"context"
	"time"
)

// goroutineReuseTime is how long a goroutine of runOnIdleGoroutine takes further jobs. Those that a
// burst has started therefore end soon after it.
const goroutineReuseTime = time.Second

// runOnIdleGoroutine runs job concurrently, on a goroutine that has finished an earlier job or else
// on a new one. Growing the stack of a new goroutine costs more than most handlers do.
func (c *Client) runOnIdleGoroutine(job func()) {
	select {
	case c.idleGoroutines <- job:
	default:
		first := make(chan func(), 1) // a closure would hold the job's memory until the goroutine ends
		first <- job
		c.goroutines.Go(func() { c.runJobs(<-first) })
	}
}

func (c *Client) runJobs(job func()) {
	ctx, cancel := context.WithTimeout(c.ctx, goroutineReuseTime)
	defer cancel()

	for {
		job()

		select {
		case job = <-c.idleGoroutines:
		case <-ctx.Done():
			return
		}
	}
}
