package clientsuite

import (
	"context"
	"fmt"
	"io"

	"kleeblatt/internal/testing/child"
)

// Fields is a command, reply or event of the adapter protocol.
type Fields = map[string]any

// A Driver sends commands to an adapter without a scenario. It is safe for
// concurrent use.
type Driver struct {
	process *adapterProcess
}

// StartDriver starts an adapter. The caller must call Stop.
func StartDriver(ctx context.Context, a Adapter, stderr io.Writer) (*Driver, error) {
	p, err := startProcess(ctx, a, stderr)
	if err != nil {
		return nil, err
	}
	return &Driver{p}, nil
}

// Stop ends the adapter with all its clients.
func (d *Driver) Stop() { d.process.stop() }

// Send sends a command and ignores its reply.
func (d *Driver) Send(command Fields) { d.process.send(command, func(Fields) {}) }

// PID returns the id of the adapter's process.
func (d *Driver) PID() int { return d.process.child.PID() }

// Suspend stops the adapter's process until Resume.
func (d *Driver) Suspend() error { return child.Suspend(d.process.child.Cmd) }

// Resume continues the adapter's process.
func (d *Driver) Resume() error { return child.Resume(d.process.child.Cmd) }

// Exited returns why the adapter has ended, or nil if it is running.
func (d *Driver) Exited() error { return context.Cause(d.process.aliveCtx) }

// Start sends a command, and returns its id. receive gets its reply and its events, in the order in
// which the adapter has printed them. It must not block.
func (d *Driver) Start(command Fields, receive func(Fields)) (id int) {
	return d.process.send(command, receive)
}

// Do sends a command, and returns its id and the value of its reply. onEvent, which may be nil,
// gets the events of the object that the command creates. It must not block, and so must not send
// commands.
func (d *Driver) Do(ctx context.Context, command Fields, onEvent func(Fields)) (id int, ok Fields, err error) {
	replies := make(chan Fields, 1)
	id = d.process.send(command, func(output Fields) {
		if output["event"] == nil {
			replies <- output
		} else if onEvent != nil {
			onEvent(output)
		}
	})
	select {
	case reply := <-replies:
		if reply["error"] != nil {
			return id, nil, fmt.Errorf("%s fails with%s", command["op"], formatValues([]any{reply["error"]}))
		}
		ok, _ = reply["ok"].(Fields)
		return id, ok, nil
	case <-d.process.aliveCtx.Done():
		return id, nil, context.Cause(d.process.aliveCtx)
	case <-ctx.Done():
		return id, nil, context.Cause(ctx)
	}
}
