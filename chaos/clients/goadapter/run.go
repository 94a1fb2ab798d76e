package goadapter

import (
	"context"
	"iter"

	"kleeblatt/transport/client"
)

// A runReader is a reader of a resumable call.
type runReader struct {
	ctx          context.Context
	cancelOpen   context.CancelFunc // ends the open
	opened       chan struct{}
	readSequence taskSequence

	// These are set when opened is closed.
	run      *client.Run
	openErr  error
	pullItem func() (client.Values, error, bool)
}

// openRun creates the run of a stream or attach command.
func (s *session) openRun(c *command, open func(context.Context) (*client.Run, error)) task {
	ctx, abort := context.WithCancel(s.ctx)
	r := &runReader{ctx: s.ctx, cancelOpen: abort, opened: make(chan struct{})}
	s.addTarget(c.ID, r)
	return func() (fields, error) {
		defer close(r.opened)
		r.run, r.openErr = open(ctx)
		if r.openErr != nil {
			return nil, r.openErr
		}
		return fields{"handle": r.run.Handle()}, nil
	}
}

func (r *runReader) startCommand(c *command) task {
	switch c.Op {
	case "next":
		return r.readSequence.enqueue(r.nextItem)
	case "cancel":
		return r.cancel
	}
	return unknownOp(c)
}

func (r *runReader) nextItem() (fields, error) {
	<-r.opened
	if r.openErr != nil {
		return nil, r.openErr
	}
	if r.pullItem == nil {
		r.pullItem, _ = iter.Pull2(r.run.Items()) // an iterator that is left unfinished lasts as long as the process
	}
	if item, err, ok := r.pullItem(); ok {
		return fields{"value": exportFirstArg(item)}, err
	}
	result, err := r.run.Result()
	return fields{"done": true, "value": exportFirstArg(result)}, err
}

func (r *runReader) cancel() (fields, error) {
	select {
	case <-r.opened:
	default:
		r.cancelOpen()
		<-r.opened
	}
	if r.openErr != nil {
		return nil, nil
	}
	return nil, r.run.Cancel(r.ctx)
}
