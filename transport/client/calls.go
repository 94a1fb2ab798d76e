package client

import (
	"context"
	"fmt"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// CallOptions may be nil.
type CallOptions struct {
	// Idempotent declares that the call may run more than once. The client then repeats it when it loses its node, and up
	// to ten times with backoff when the router reports that the callee or its node was lost: wamp.error.canceled,
	// wamp.error.network_failure, and after such a loss wamp.error.no_such_procedure. It repeats no other error.
	Idempotent bool
	// Progress asks for progressive results, and gets each of them before Call returns the final one.
	Progress func(Values)
	Disclose bool // the callee is told who calls
}

// Call calls a procedure with these arguments (see [Args]), and returns its result. The error is an *Error if the node or
// the callee has answered with one. When ctx ends, the call is cancelled.
func (c *Client) Call(ctx context.Context, procedure string, o *CallOptions, args ...any) (Values, error) {
	if o == nil {
		o = &CallOptions{}
	}
	v := Args(args...)
	if v.err != nil {
		return Values{}, v.err
	}
	options := engine.CallOptions{Idempotent: o.Idempotent, DiscloseMe: o.Disclose}
	if o.Progress != nil {
		options.Progress = func(r engine.Result) { o.Progress(Values{payload: r.Payload}) }
	}
	r, err := c.engine.Call(ctx, procedure, v.payload, &options)
	if err != nil {
		return Values{}, translate(err)
	}
	return Values{payload: r.Payload}, nil
}

// Invoke says which of several callees of a procedure is called.
type Invoke uint8

const (
	Single     Invoke = iota // there is only one
	RoundRobin               // one after the other
	Random
	First // that has registered first
	Last
)

var policies = [...]wamp.Invoke{Single: wamp.Single, RoundRobin: wamp.RoundRobin, Random: wamp.Random, First: wamp.First, Last: wamp.Last}

// RegisterOptions may be nil.
type RegisterOptions struct {
	Match       Match
	Invoke      Invoke
	Concurrency int // how many calls the client takes at a time; 0: any number
	// Force takes the procedure from an earlier run of the same program that the cluster still counts.
	Force bool
}

// Invocation is one call of a procedure that the client has registered.
type Invocation struct {
	Procedure string
	Caller    uint64 // the caller's session; 0 where it is not told
	Values

	engine *engine.Invocation
}

// Progress sends a progressive result (see [Args]). It does nothing if the caller has not asked for any.
func (inv *Invocation) Progress(args ...any) error {
	v := Args(args...)
	if v.err != nil {
		return v.err
	}
	return inv.engine.Progress(v.payload)
}

// Handler answers one call. What it returns is the one argument of the result. nil stands for no result, and Args(…)
// for any number of arguments and keyword arguments. An *Error is sent with its URI, and any other error as
// wamp.error.runtime_error. So is the text of a panic, and the program gets the notice [Panicked]. ctx ends when the
// caller cancels the call, or the client loses its node.
type Handler func(ctx context.Context, inv *Invocation) (any, error)

// Registration ends with Unregister, and not with the loss of a node.
type Registration struct{ engine *engine.Registration }

// Register answers the calls of a procedure by handler, and returns when the node has agreed. Each call has a goroutine of
// its own.
func (c *Client) Register(ctx context.Context, procedure string, o *RegisterOptions, handler Handler) (*Registration, error) {
	if o == nil {
		o = &RegisterOptions{}
	}
	match, err := matchOf(o.Match)
	if err != nil {
		return nil, err
	}
	if int(o.Invoke) >= len(policies) || o.Concurrency < 0 {
		return nil, fmt.Errorf("client: cannot register %s: Invoke has to be one of the constants, and Concurrency not negative", procedure)
	}
	options := engine.RegisterOptions{Match: match, Invoke: policies[o.Invoke], Concurrency: uint64(o.Concurrency), Force: o.Force}
	r, err := c.engine.Register(ctx, procedure, &options, func(ctx context.Context, inv *engine.Invocation) (_ engine.Payload, err error) {
		defer c.survive(inv.Procedure, &err)
		result, err := handler(ctx, &Invocation{inv.Procedure, inv.Caller, Values{payload: inv.Payload}, inv})
		if err != nil {
			return engine.Payload{}, engineError(err)
		}
		if result == nil {
			return engine.Payload{}, nil
		}
		v := Args(result)
		return v.payload, v.err
	})
	if err != nil {
		return nil, translate(err)
	}
	return &Registration{r}, nil
}

// Unregister ends the registration. Calls that have come before are still answered.
func (r *Registration) Unregister(ctx context.Context) error {
	return translate(r.engine.Unregister(ctx))
}
