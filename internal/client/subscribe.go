package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/resume"
	"kleeblatt/internal/wamp"
)

// Event is one EVENT. It owns its memory.
type Event struct {
	Topic        string // of pattern subscriptions the published topic, else the subscribed one
	Subscription uint64
	Publication  uint64
	Publisher    uint64 // 0 where it is not disclosed
	Retained     bool   // the topic's retained event, not a live one
	Payload      Payload
}

// Subscription is a wish to receive events. It lasts until Unsubscribe, over reconnects.
type Subscription struct {
	client   *Client
	topic    string
	match    wamp.Match
	handler  func(Event)
	newest   time.Duration
	first    chan error      // the first verdict, for Subscribe
	flow     *flow           // nil: each session's events are handed over as they come
	retained *retainedFilter // nil without GetRetained
	ended    atomic.Bool

	refusals atomic.Int32 // after the first grant

	// under client.mu
	granted bool // a router has once granted it
	dropped bool
	refusal error    // the latest transient one
	id      uint64   // in session at
	at      *session // that has it, nil for none
}

// SubscribeOptions are the options of SUBSCRIBE that this client knows; nil means none.
type SubscribeOptions struct {
	Match wamp.Match
	Keep  bool // what is published while the client is between two nodes comes late, and not never
	// GetRetained delivers the retained events to this handler. Without Keep they are requested again after a lost
	// connection, and delivered unless the handler has had them.
	GetRetained bool
	// Newest is a time in which at most one event comes, the newest; 0: all. Of several subscriptions to one topic the
	// one that wants most events counts.
	Newest time.Duration
}

// Subscribe is SubscribeWith for a topic that is not kept.
func (c *Client) Subscribe(ctx context.Context, topic string, match wamp.Match, handler func(Event)) (*Subscription, error) {
	return c.SubscribeWith(ctx, topic, &SubscribeOptions{Match: match}, handler)
}

// SubscribeWith asks for the events of topic and returns when the router has granted it. handler runs on the dispatcher, and
// not before the grant. When ctx ends first, the wish is withdrawn.
func (c *Client) SubscribeWith(ctx context.Context, topic string, o *SubscribeOptions, handler func(Event)) (*Subscription, error) {
	if o == nil {
		o = &SubscribeOptions{}
	}
	sub := &Subscription{client: c, topic: topic, match: o.Match, handler: handler, newest: o.Newest, first: make(chan error, 1)}
	if o.Keep || c.cfg.Continue {
		sub.flow = &flow{number: c.flows.Add(1), keep: o.Keep}
	}
	if o.GetRetained {
		sub.retained = &retainedFilter{}
	}
	if o.Keep {
		c.keeps.Store(true)
	}
	c.mu.Lock()
	c.subs = append(c.subs, sub)
	s := c.cur
	c.mu.Unlock()
	if s != nil {
		s.subscribe(sub)
	}
	if err := c.verdict(ctx, sub.first); err != nil {
		sub.Unsubscribe(context.WithoutCancel(ctx))
		c.mu.Lock()
		defer c.mu.Unlock()
		if sub.refusal != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w; the last attempt failed: %w", err, sub.refusal)
		}
		return nil, err
	}
	return sub, nil
}

// Topic is what was subscribed to.
func (u *Subscription) Topic() string { return u.topic }

// Unsubscribe withdraws the wish and, if this was the session's last handler of the topic, waits for the router's answer. A
// handler may still be running or be called for events that have arrived before.
func (u *Subscription) Unsubscribe(ctx context.Context) error {
	c := u.client
	u.ended.Store(true)
	c.mu.Lock()
	r := c.dropSubscription(u).release(u)
	c.mu.Unlock()
	if r == nil {
		return nil
	}
	_, err := c.wait(ctx, r)
	return err
}

// dropSubscription removes u from the client and returns the session that holds it, or nil. c.mu is held.
func (c *Client) dropSubscription(u *Subscription) *session {
	c.subs = slices.DeleteFunc(c.subs, func(o *Subscription) bool { return o == u })
	u.dropped = true
	s := u.at
	u.at = nil
	return s
}

// release detaches a dropped subscription from s, which may be nil. It sends UNSUBSCRIBE and returns its response, unless
// another handler of the topic is attached or waits for SUBSCRIBED. client.mu is held.
func (s *session) release(u *Subscription) *response {
	if s == nil {
		return nil
	}
	id := u.id
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.topics[id] = slices.DeleteFunc(slices.Clone(s.topics[id]), func(o *Subscription) bool { return o == u }); len(s.topics[id]) > 0 {
		return nil
	}
	delete(s.topics, id)
	if s.pending == nil || slices.ContainsFunc(s.client.subs, u.sameTopic) {
		return nil
	}
	r := newResponse()
	s.enqueueLocked(r.answer, func(dst []byte, request uint64) []byte { return codec.AppendUnsubscribe(dst, s.format, request, id) })
	return r
}

func (u *Subscription) sameTopic(o *Subscription) bool {
	return o.topic == u.topic && o.match == u.match
}

// newestOf returns the shortest Newest of the handlers of sub's topic, in milliseconds. c.mu is held.
func (c *Client) newestOf(sub *Subscription) uint64 {
	if sub.newest == 0 {
		return 0
	}
	least := sub.newest
	for _, o := range c.subs {
		if sub.sameTopic(o) {
			least = min(least, o.newest)
		}
	}
	return uint64(least.Milliseconds())
}

// subscribe sends SUBSCRIBE for sub; the answer is handled on the reader.
func (s *session) subscribe(sub *Subscription) {
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	barrier := c.cfg.Barrier
	keep := sub.flow != nil && sub.flow.keep
	if sub.flow != nil && s.passage != nil && (keep || c.moving.Load() > 0) {
		barrier = max(barrier, switchBarrier)
	}
	opt := codec.SubscribeOptions{
		Match: sub.match, Keep: keep, Barrier: uint64(barrier.Milliseconds()), Newest: c.newestOf(sub),
		GetRetained: sub.retained != nil && (sub.at == nil || !keep && sub.at.ended()),
	}
	s.enqueue(func(m *codec.Message, err error) bool {
		switch err {
		case nil:
			s.subscribed(sub, m.ID, opt.GetRetained)
		case ErrLost: // the next session requests it again
		default:
			s.subscribeFailed(sub, err)
		}
		return true
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeOptions(dst, s.format, request, &opt, sub.topic)
	})
}

// subscribeFailed retries a subscription after a transient error and ends it after any other.
func (s *session) subscribeFailed(sub *Subscription, err error) {
	c := s.client
	c.mu.Lock()
	irrelevant, granted := sub.dropped || s.replaced, sub.granted
	// A first attempt that exceeds a limit (wamp.error.unavailable) fails, because waiting is unlikely to help.
	retry := resume.Transient(uriOf(err)) && (granted || c.cfg.Continue && !HasURI(err, wamp.ErrUnavailable))
	if retry {
		sub.refusal = err
	} else if !irrelevant {
		c.dropSubscription(sub).release(sub)
	}
	c.mu.Unlock()
	switch {
	case irrelevant:
	case retry:
		c.notify(Notice{Kind: Refused, Name: sub.topic, URL: s.url, Err: err})
		s.retry(&sub.refusals, maxBackoff, func() { s.subscribe(sub) })
		if granted && sub.refusals.Load() == 1 { // the application need not hear it each time
			s.passage.outcome(sub, 0, false)
			return
		}
		if granted {
			return
		}
	case granted:
		c.notify(Notice{Kind: Revoked, Name: sub.topic, URL: s.url, Err: fmt.Errorf("%w: %w", ErrRevoked, err)})
	default:
		resolve(sub.first, err)
	}
	s.passed(sub)
}

func (s *session) subscribed(sub *Subscription, id uint64, retained bool) {
	c := s.client
	c.mu.Lock()
	if s.replaced { // the later session has requested it too
		c.mu.Unlock()
		return
	}
	wanted, before := !sub.dropped, sub.granted
	sub.granted, sub.id = true, id
	sub.refusals.Store(0)
	var listeners []*Subscription
	if wanted {
		sub.at = s
		s.mu.Lock()
		listeners = s.topics[id]
		s.topics[id] = append(slices.Clip(listeners), sub)
		s.mu.Unlock()
	} else {
		s.release(sub)
	}
	c.mu.Unlock()
	if !wanted {
		s.passed(sub)
		return
	}
	if retained {
		expectRetained(sub, listeners)
	}
	var old *session
	if sub.flow != nil {
		old = sub.meet(s)
	}
	c.notify(Notice{Kind: Subscribed, Name: sub.topic, URL: s.url})
	if !before {
		resolve(sub.first, nil)
	}
	switch {
	case old == nil:
		s.passed(sub)
	case !sub.flow.keep && old.ended(): // there is nothing to wait for
		s.takeOver(sub, id, old)
	default:
		c.done.Go(func() { s.takeOver(sub, id, old) })
	}
}

func (s *session) event(m *codec.Message) {
	if m.Request == s.drain {
		s.drained(m)
		return
	}
	s.mu.Lock()
	subs := s.topics[m.Request] // never changed in place
	s.mu.Unlock()
	if len(subs) == 0 {
		return // unsubscribed, and not yet known to the router (PUB-13)
	}
	e := Event{
		Topic: subs[0].topic, Subscription: m.Request, Publication: m.ID, Publisher: m.Options.Publisher,
		Retained: m.Options.Retained, Payload: own(s.format, m.Payload),
	}
	if m.Options.Has&codec.OptTopic != 0 {
		e.Topic = string(m.Options.Topic)
	}
	for _, sub := range subs {
		switch {
		case !sub.retained.admit(&e):
		case sub.flow != nil:
			sub.bring(s, e)
		default:
			sub.deliver(e)
		}
	}
}

// deliver queues an event for the handler. It waits while the dispatcher's queue is full.
func (u *Subscription) deliver(e Event) {
	u.client.queue.put(job{func() { u.handler(e) }, eventBytes + len(e.Payload.Raw)})
}

// awaitWith is await with a look at the answer, on the reader.
func (s *session) awaitWith(ctx context.Context, look func(*codec.Message), build builder) error {
	r := newResponse()
	if _, err := s.ask(func(m *codec.Message, err error) bool {
		if err == nil {
			look(m)
		}
		return r.answer(m, err)
	}, build); err != nil {
		return err
	}
	_, err := s.client.wait(ctx, r)
	return err
}
