package continuity

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	// flushEvery is how often a client process writes its records.
	flushEvery = 10 * time.Millisecond
	// callInterval is the pause between two calls of one caller.
	callInterval = 50 * time.Millisecond
	// callTimeout bounds a call to a callee that is suspended or partitioned.
	callTimeout = 2 * time.Second
)

// RunClients is the main function of a process of Go clients, and the counterpart of clients.mjs
// and clients.py. It reads a JSON list of specs, writes one JSON record per line, and returns when
// its input ends.
func RunClients(in io.Reader, out io.Writer) error {
	var specs []spec
	if err := json.NewDecoder(in).Decode(&specs); err != nil {
		return fmt.Errorf("reading the list of clients: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		io.Copy(io.Discard, in)
		cancel()
	}()
	var mu sync.Mutex
	buffer := bufio.NewWriterSize(out, 64<<10)
	encoder := json.NewEncoder(buffer)
	for _, s := range specs {
		app := &goApp{s, func(r record) {
			mu.Lock()
			defer mu.Unlock()
			encoder.Encode(r)
		}}
		if _, err := app.start(ctx); err != nil {
			return err
		}
	}
	for task.Pause(ctx, flushEvery) == nil {
		mu.Lock()
		err := buffer.Flush()
		mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// goApp is an application that uses transport/client.
type goApp struct {
	spec
	output func(record)
}

func (a *goApp) record(r record) {
	r.Millis = time.Now().UnixMilli()
	r.Client = a.Client
	a.output(r)
}

var matchPolicies = map[string]client.Match{"exact": client.Exact, "prefix": client.Prefix, "wildcard": client.Wildcard}

// start connects and subscribes. A publisher publishes until ctx ends.
func (a *goApp) start(ctx context.Context) (*client.Client, error) {
	o := &client.Options{Notify: a.notify}
	if !a.JSON {
		o.Serializer = client.MsgPack
	}
	c, err := client.Dial(ctx, a.URLs, o)
	if err != nil {
		return nil, fmt.Errorf("client %d: %w", a.Client, err)
	}
	a.record(record{Type: recordConnected, URL: c.URL(), Complete: true})
	for i, p := range a.Patterns {
		o := &client.SubscribeOptions{Match: matchPolicies[p.Match], NoKeep: !a.Keep}
		if a.Keep {
			o.OnGap = client.GapFunc(func(g client.Gap) {
				a.record(record{Type: recordGap, Subscription: i, Reason: g.Reason, Node: g.Node, Complete: g.Complete})
			})
		}
		if _, err := c.Subscribe(ctx, p.URI, o, func(e *client.Event) { a.event(i, e) }); err != nil {
			c.Close()
			return nil, fmt.Errorf("client %d: subscribing to %v: %w", a.Client, p, err)
		}
	}
	a.record(record{Type: recordReady})
	if len(a.Topics) > 0 {
		go a.publish(ctx, c)
	}
	if len(a.Callees) > 0 {
		go a.callInTurn(ctx, c)
	}
	return c, nil
}

// callInTurn calls one callee after the other until ctx ends.
func (a *goApp) callInTurn(ctx context.Context, c *client.Client) {
	for n := 0; task.Pause(ctx, callInterval) == nil; n++ {
		r := record{Type: recordResult, Callee: a.Callees[n%len(a.Callees)], N: n}
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		result, err := c.Call(callCtx, echoProcedure(r.Callee), nil, a.Client, n)
		cancel()
		if err != nil {
			r.Type = recordCallFailed
		} else if result.Decode(&r.Result) != nil {
			r.Result = -1 // the ledger reports a wrong result
		}
		a.record(r)
	}
}

func (a *goApp) notify(n client.Notice) {
	switch {
	case n.Kind == client.Connected || n.Kind == client.Subscribed || n.Kind == client.Unreached:
	case n.Kind == client.Lost:
		a.record(record{Type: recordLost, Text: n.String()})
	case n.Kind == client.Continued && n.From != "": // without From it reports a gap in the current session
		a.record(record{Type: recordConnected, URL: n.URL, Complete: n.Complete(), Replayed: n.Late})
	default:
		a.record(record{Type: recordStatus, Complete: n.Complete(), Text: n.String()})
	}
}

func (a *goApp) event(subscription int, e *client.Event) {
	r := record{Type: recordEvent, Subscription: subscription, Session: e.Publisher}
	if err := e.Decode(&r.Publisher, &r.N); err != nil {
		r.Publisher = noClient // the run rejects the record
	}
	a.record(r)
}

// publish has one acknowledged publication in flight at a time, because only that defines an order
// in the Go API.
func (a *goApp) publish(ctx context.Context, c *client.Client) {
	o := &client.PublishOptions{Disclose: true, NoOnce: !a.Once, NoWait: true}
	interval := time.Duration(float64(time.Second) / a.Rate)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		<-ticker.C
		topic := a.Topics[n%len(a.Topics)]
		acknowledge := a.Once || n%2 == 0
		a.record(record{Type: recordSent, N: n})
		var err error
		if acknowledge {
			_, err = c.PublishAcknowledged(ctx, topic, o, a.Client, n)
		} else {
			err = c.Publish(ctx, topic, o, a.Client, n)
		}
		switch {
		case err != nil && ctx.Err() == nil:
			a.record(record{Type: recordFailed, N: n, Text: err.Error()})
		case err == nil && acknowledge:
			a.record(record{Type: recordAcked, N: n})
		}
	}
}
