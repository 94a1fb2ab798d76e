//go:build linux

package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"kleeblatt/chaos/eval/jetstream/results"
)

// moveAfter is how long the requests of the system FileMoving fail before its client tries the next
// server. It is less than the 1.5 s after which a node of kleeblatt sends its clients away.
const moveAfter = time.Second

// mover adds what an application can do by itself, because the NATS client stays on a server that
// has lost its peers. It cannot tell that from an election, so it moves in both cases.
type mover struct {
	mu sync.Mutex
	// failingSince is the start of the first request that has failed since the last success or
	// move, or zero.
	failingSince time.Time
	movedAt      time.Time
}

// request runs a request. In the system FileMoving, it then changes the server if that is due.
func (c *natsConnection) request(ctx context.Context, request func(context.Context) error) error {
	start := time.Now()
	err := request(ctx)
	if c.system.spec.System == results.FileMoving && c.mover.isDue(start, err) {
		c.conn.ForceReconnect() // fails only if the connection is closed
	}
	return err
}

// isDue records the outcome of a request, and reports whether the client should move now.
func (m *mover) isDue(start time.Time, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch {
	case start.Before(m.movedAt): // the outcome is that of the previous server
		return false
	case err == nil:
		m.failingSince = time.Time{}
		return false
	case m.failingSince.IsZero():
		m.failingSince = start
	}

	if time.Since(m.failingSince) < moveAfter {
		return false
	}
	m.failingSince = time.Time{}
	m.movedAt = time.Now()
	return true
}

// serve responds to requests of core NATS, which need no stream.
func (c *natsConnection) serve(_ context.Context, procedure string) error {
	_, err := c.conn.Subscribe(procedure, func(m *nats.Msg) { m.Respond(nil) }) // the caller counts a failure
	return errors.Join(err, c.conn.Flush())
}

func (c *natsConnection) call(ctx context.Context, procedure string) error {
	return c.request(ctx, func(ctx context.Context) error {
		_, err := c.conn.RequestWithContext(ctx, procedure, nil)
		return err
	})
}
