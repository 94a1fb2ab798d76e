package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/task"
)

const (
	callTimeout  = time.Second
	warmUpTime   = 3 * time.Second
	faultTime    = 20 * time.Second
	recoveryTime = 30 * time.Second
	slowdown     = 10

	noGoal = 100
)

// scenario is a row of the table.
type scenario struct {
	title       string
	goalPercent float64 // the share of failed calls that kleeblatt may have
	concurrency int     // 0 for no limit
	load        load
	// play injects the fault, and returns when the calls are to end. Only the calls that start
	// after it has set cell.isCounting are counted.
	play func(context.Context, *cell) error
}

type load struct {
	callsPerSecond int
	queryTime      time.Duration
	retryPauses    []time.Duration // before each retry of a failed call
}

var (
	lightLoad = load{callsPerSecond: 60, queryTime: 40 * time.Millisecond}
	// With borderlineLoad, the eighth call of a slow replica ends just as it times out.
	borderlineLoad = load{callsPerSecond: 60, queryTime: 50 * time.Millisecond}
	// heavyLoad takes two thirds of the replicas' capacity.
	heavyLoad = load{
		callsPerSecond: 20,
		queryTime:      400 * time.Millisecond,
		retryPauses:    []time.Duration{500 * time.Millisecond, time.Second},
	}

	scenarios = []scenario{
		{"one replica is frozen", 3, 0, lightLoad, freezeOne},
		{"the same with `concurrency: 8`", 1, 8, lightLoad, freezeOne},
		{"one replica is ten times slower", 8, 0, lightLoad, slowDownOne},
		{"the same with `concurrency: 8`", 1, 8, lightLoad, slowDownOne},
		{"the same when eight calls take as long as the timeout", noGoal, 8, borderlineLoad, slowDownOne},
		{"in the 30 s after a slow database has recovered, with `concurrency: 8`", 0, 8, heavyLoad, slowDownDatabase},
	}
)

func freezeOne(ctx context.Context, c *cell) error {
	if err := child.Suspend(c.replicas[1].Cmd); err != nil {
		return err
	}
	c.isCounting.Store(true)
	return task.Pause(ctx, faultTime)
}

func slowDownOne(ctx context.Context, c *cell) error {
	if err := setSlowdown(slowdown, c.replicas[1]); err != nil {
		return err
	}
	c.isCounting.Store(true)
	return task.Pause(ctx, faultTime)
}

func slowDownDatabase(ctx context.Context, c *cell) error {
	if err := setSlowdown(slowdown, c.replicas...); err != nil {
		return err
	}
	if err := task.Pause(ctx, faultTime); err != nil {
		return err
	}

	if err := setSlowdown(1, c.replicas...); err != nil {
		return err
	}
	c.isCounting.Store(true)
	return task.Pause(ctx, recoveryTime)
}

// cell is one scenario in one system.
type cell struct {
	scenario  *scenario
	column    *column
	procedure string
	replicas  []*child.Piped
	caller    caller

	isCounting      atomic.Bool
	calls, failures atomic.Int64
	lastFailure     atomic.Value // a string
}

// start starts the replicas, and waits until the caller has reached each of them.
func (c *cell) start(ctx context.Context) (err error) {
	for _, url := range c.column.urls {
		p, err := startReplica(replicaConfig{
			URL:         url,
			IsNATS:      c.column.isNATS,
			IsOff:       c.column.isOff,
			Procedure:   c.procedure,
			Concurrency: c.scenario.concurrency,
			QueryTime:   c.scenario.load.queryTime,
		})
		if err != nil {
			return err
		}
		c.replicas = append(c.replicas, p)
	}

	c.caller, err = dialCaller(ctx, c.column, c.procedure)
	if err != nil {
		return err
	}
	reached := map[string]bool{}
	task.Until(ctx, 10*time.Millisecond, func() bool {
		if url, err := c.callOnce(ctx, pingRequest); err == nil {
			reached[url] = true
		}
		return len(reached) == len(c.replicas)
	})
	return ctx.Err()
}

func (c *cell) close() {
	for _, p := range c.replicas {
		p.WaitOrKill(0)
	}
}

// measure makes calls at a fixed rate while the scenario plays, and waits until all have ended.
func (c *cell) measure(ctx context.Context) error {
	played := make(chan error, 1)
	go func() {
		task.Pause(ctx, warmUpTime)
		played <- c.scenario.play(ctx, c)
	}()

	var calls sync.WaitGroup
	defer calls.Wait()
	// A ticker would drop the calls that are due while this process is delayed.
	interval := time.Second / time.Duration(c.scenario.load.callsPerSecond)
	for dueAt := time.Now(); ; dueAt = dueAt.Add(interval) {
		select {
		case <-time.After(time.Until(dueAt)):
			calls.Go(func() { c.callWithRetries(ctx) })
		case err := <-played:
			return err
		}
	}
}

func (c *cell) callWithRetries(ctx context.Context) {
	isCounted := c.isCounting.Load()
	_, err := c.callOnce(ctx, queryRequest)
	for _, pause := range c.scenario.load.retryPauses {
		if err != nil {
			task.Pause(ctx, pause)
			_, err = c.callOnce(ctx, queryRequest)
		}
	}

	if isCounted {
		number := c.calls.Add(1)
		if err != nil {
			c.failures.Add(1)
			c.lastFailure.Store(fmt.Sprintf("call %d: %v", number, err))
		}
	}
}

func (c *cell) callOnce(ctx context.Context, request string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.caller(ctx, request)
}
