package scenario

import (
	"context"
	"fmt"
	"sync"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// pair is a receiver on one node and a sender on the next, so that events and
// calls cross a link. Both behave like ordinary clients: when a session ends,
// they fail over to the next node and restore their subscriptions and
// registrations.
type pair struct {
	lab      *lab
	tally    *tally
	number   int // its client number, from 1
	node     int
	receiver *client.Client
	sender   *client.Client
	mu       sync.Mutex
	pending  map[int]float64 // the send times of events not yet received
}

// pairs starts events and calls between all neighboring nodes, until the load
// ends.
func (l *lab) pairs(ctx context.Context, t *tally) {
	first := l.clients
	l.clients += l.cell.Nodes
	var all []*pair
	for i := range l.cell.Nodes {
		p := &pair{lab: l, tally: t, number: first + i + 1, node: i, pending: map[int]float64{}}
		if err := p.open(ctx); err != nil {
			continue // the pair never reports, which voids the run
		}
		all = append(all, p)
	}
	for _, p := range all {
		l.spawn(func() { p.run(ctx) })
	}
}

func (p *pair) topic() string { return fmt.Sprint("scenario.pair.", p.node) }

func (p *pair) open(ctx context.Context) (err error) {
	l := p.lab
	p.receiver, err = client.Dial(ctx, l.anywhere(p.node))
	if err != nil {
		return err
	}
	p.sender, err = client.Dial(ctx, l.anywhere(p.node+1))
	if err != nil {
		return err
	}
	if _, err := p.receiver.Subscribe(ctx, p.topic(), wamp.Exact, p.event); err != nil {
		return err
	}
	_, err = p.receiver.Register(ctx, p.topic(), &client.RegisterOptions{Invoke: wamp.RoundRobin},
		func(_ context.Context, inv *client.Invocation) (client.Payload, error) {
			return inv.Payload, nil
		})
	return err
}

func (p *pair) event(e client.Event) {
	var k int
	if e.Payload.Decode(&k) != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if at, due := p.pending[k]; due {
		delete(p.pending, k)
		ms := (p.lab.now() - at) * 1e3
		p.tally.add(p.number, p.node+1, "event", at, ms, true)
	}
}

func (p *pair) run(ctx context.Context) {
	var inFlight sync.WaitGroup
	p.lab.every(ctx, 0, pairEvery, p.lab.until, func(k int) {
		at := p.lab.now()
		p.mu.Lock()
		p.pending[k] = at
		p.mu.Unlock()
		inFlight.Go(func() {
			timed(ctx, func(ctx context.Context) error {
				_, err := p.sender.Publish(ctx, p.topic(), client.Args(k), nil)
				return err
			})
		})
		inFlight.Go(func() {
			ms, err := timed(ctx, func(ctx context.Context) error {
				_, err := p.sender.Call(ctx, p.topic(), client.Args(k), nil)
				return err
			})
			p.tally.add(p.number, p.node+1, "call", at, ms, err == nil)
		})
	})
	inFlight.Wait()
	task.Pause(ctx, attemptTimeout)
	p.receiver.Close()
	p.sender.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, at := range p.pending { // events that never arrived
		p.tally.add(p.number, p.node+1, "event", at, 0, false)
	}
	p.lab.report(p.number)
}
