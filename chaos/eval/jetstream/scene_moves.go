//go:build linux

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	callInterval = 100 * time.Millisecond
	callTimeout  = time.Second
)

// callLoad is the calls of the part Moves. Each side has a caller, whose only callee starts on the
// other side.
type callLoad struct {
	stopCalling context.CancelFunc
	running     sync.WaitGroup
	failures    [2]atomic.Int64 // of the caller that starts on the target, and of the other one
}

// startCalls connects the callers and callees, and returns when their calls work.
func startCalls(ctx context.Context, t *traffic, target int) (*callLoad, error) {
	nodes := [2]int{target, otherNodes(target)[0]}
	var calls [2]func(context.Context) error
	for side, node := range nodes {
		procedure := fmt.Sprint("calls.", side)
		callee, err := t.connect(ctx, nodes[1-side])
		if err != nil {
			return nil, err
		}
		if err := callee.serve(ctx, procedure); err != nil {
			return nil, err
		}

		caller, err := t.connect(ctx, node)
		if err != nil {
			return nil, err
		}
		calls[side] = func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			return caller.call(ctx, procedure)
		}
		if err := task.RetryWithin(ctx, startTimeout, callInterval, calls[side]); err != nil {
			return nil, fmt.Errorf("calling before the fault: %w", err)
		}
	}

	load := &callLoad{}
	var schedule context.Context
	schedule, load.stopCalling = context.WithCancel(ctx)
	load.running.Go(func() {
		for due := time.Now(); task.Pause(schedule, time.Until(due)) == nil; due = due.Add(callInterval) {
			for side, call := range calls {
				load.running.Go(func() {
					if call(ctx) != nil {
						load.failures[side].Add(1)
					}
				})
			}
		}
	})
	return load, nil
}

// stop waits for the calls in flight, and returns how long those of each caller have failed.
func (l *callLoad) stop() (outages []time.Duration) {
	l.stopCalling()
	l.running.Wait()

	for side := range l.failures {
		outages = append(outages, time.Duration(l.failures[side].Load())*callInterval)
	}
	return outages
}
