package goadapter

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"kleeblatt/transport/client"
)

// A callback is a running handler or token function, which executes the runner's commands.
type callback struct {
	commandSequence taskSequence
	commands        chan *command
	progressSent    chan struct{} // receives a value after each progressive result
	ended           chan struct{}
}

// runCallback announces a callback with an event of the object id, and returns the result that the
// runner specifies.
func (a *adapter) runCallback(
	ctx context.Context,
	id int,
	event string,
	details fields,
	progress func(...any) error,
) (any, error) {
	cb := &callback{commands: make(chan *command), progressSent: make(chan struct{}), ended: make(chan struct{})}
	a.mu.Lock()
	a.lastCallbackRef++
	ref := strconv.Itoa(a.lastCallbackRef)
	a.callbacks[ref] = cb
	a.mu.Unlock()
	defer close(cb.ended)

	details["ref"] = ref
	a.emitEvent(id, event, details)
	for {
		select {
		case <-ctx.Done():
			a.emitEvent(id, "canceled", fields{"ref": ref})
			return nil, ctx.Err()
		case c := <-cb.commands:
			switch c.Op {
			case "return":
				return importValue(c.Value), nil
			case "throw":
				return nil, errorToThrow(c)
			}
			err := progress(importValue(c.Value))
			if err != nil && ctx.Err() == nil {
				return nil, err
			}
			cb.progressSent <- struct{}{}
		}
	}
}

func errorToThrow(c *command) error {
	if c.Final {
		return fmt.Errorf("%w: %s", client.ErrFinal, c.Message)
	}
	switch c.URI {
	case "":
		return errors.New(c.Message)
	case signedOutURI:
		return client.ErrSignedOut
	}
	return client.NewError(c.URI, importPayload(c)...)
}

func (a *adapter) continueCallback(c *command) task {
	a.mu.Lock()
	cb := a.callbacks[c.Ref]
	a.mu.Unlock()
	if cb == nil {
		return func() (fields, error) { return nil, fmt.Errorf("there is no callback %s", c.Ref) }
	}
	return cb.commandSequence.enqueue(func() (fields, error) {
		select {
		case cb.commands <- c:
		case <-cb.ended:
		}
		select {
		case <-cb.progressSent:
		case <-cb.ended:
		}
		return nil, nil
	})
}
