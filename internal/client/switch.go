package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

const (
	// switchBarrier is how long SUBSCRIBED may take at a switch, until all nodes know of the subscription.
	switchBarrier = 2 * time.Second
	// quitTime is how long an old session that is silent may hold up a switch.
	quitTime = 2 * time.Second
	// pastTime is how long the router may take to tell what came in between.
	pastTime = 10 * time.Second
	// pastMargin is how much further back than the last sign of life the client asks: what it has read last may have been
	// sent long before.
	pastMargin = 30 * time.Second
	// topicsAtOnce bounds the topics that are under way at a time, if SUBSCRIBED waits for all nodes or the past is asked for.
	topicsAtOnce = 256
)

// passage is the way of a client's wishes from one session to the next. It is over when each has had its outcome.
type passage struct {
	to   *session
	done chan struct{}

	mu      sync.Mutex
	open    map[any]struct{} // subscriptions and registrations without an outcome
	rest    []*Subscription  // of them, those that were not said yet
	late    int              // events of kept topics that came while the client was between two nodes
	missing []string         // kept topics of which events may be missing
	over    bool
}

func newPassage(to *session, subs []*Subscription, regs []*Registration) *passage {
	p := &passage{to: to, done: make(chan struct{}), open: map[any]struct{}{}, rest: subs}
	p.open[p] = struct{}{} // until restoreSubscriptions
	for _, sub := range subs {
		p.open[sub] = struct{}{}
	}
	for _, reg := range regs {
		p.open[reg] = struct{}{}
	}
	return p
}

func (s *session) restoreRegistrations(regs []*Registration) {
	for _, reg := range regs {
		s.register(reg)
	}
}

// restoreSubscriptions requests the client's subscriptions in a new session. It is the last step of a restore.
func (s *session) restoreSubscriptions() {
	p := s.passage
	p.mu.Lock()
	first := len(p.rest)
	if s.client.keeps.Load() || s.client.moving.Load() > 0 {
		first = min(first, topicsAtOnce)
	}
	subs := p.rest[:first]
	p.rest = p.rest[first:]
	p.mu.Unlock()
	for _, sub := range subs {
		s.subscribe(sub)
	}
	s.passed(p)
}

// passed notes that a wish has had its outcome. The first session of a client restores none.
func (s *session) passed(wish any) {
	if s.passage != nil {
		s.passage.outcome(wish, 0, true)
	}
}

// outcome notes what became of a wish: of a kept topic also how many events came late, and whether that is all. The
// last one ends the passage, and the application is told. A kept topic that was refused may have a second outcome.
func (p *passage) outcome(wish any, late int, complete bool) {
	c := p.to.client
	sub, _ := wish.(*Subscription)
	kept := sub != nil && sub.flow != nil && sub.flow.keep
	p.mu.Lock()
	if sub != nil && len(p.rest) > 0 {
		next := p.rest[0]
		p.rest = p.rest[1:]
		c.done.Go(func() { p.to.subscribe(next) })
	}
	delete(p.open, wish)
	p.late += late
	if kept && !complete {
		p.missing = append(p.missing, sub.topic)
	}
	told := len(p.open) == 0 && (kept || !p.over)
	n := Notice{Kind: Continued, URL: p.to.url, Session: p.to.id, Late: p.late, Missing: p.missing}
	if told {
		p.late, p.missing = 0, nil
		if !p.over {
			p.over = true
			close(p.done)
		}
	}
	p.mu.Unlock()
	if told {
		n.From = c.arrived(p.to)
		c.notify(n)
	}
}

// arrived notes that the client has gone on with s, and returns the URL from which it came.
func (c *Client) arrived(s *session) (from string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from, c.home = c.home, s.url
	return from
}

// joined notes the id of a session of the client.
func (c *Client) joined(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ids = append(c.ids[max(0, len(c.ids)+1-idsMax):], id)
}

// been are the ids of the client's latest sessions, the present one included.
func (c *Client) been() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ids)
}

// takeOver makes s bring the events of sub, which old has brought.
func (s *session) takeOver(sub *Subscription, id uint64, old *session) {
	old.readOut(quitTime) // what it has sent goes first
	since, latest := sub.position(old)
	var late []Event
	complete := true
	if sub.flow.keep {
		late, complete = s.past(sub, id, since, latest)
	}
	if s.ended() {
		sub.giveUp(s) // the next session begins anew
		return
	}
	if came, how := sub.arrive(s, late, since); how != superseded {
		s.passage.outcome(sub, came, complete && how == arrived)
	}
}

// past asks the router for the events of a kept topic since then, or since a little before the latest that have come, and
// without those of the client's own sessions.
func (s *session) past(sub *Subscription, id uint64, since time.Duration, latest []uint64) ([]Event, bool) {
	var events []Event
	var complete bool
	ctx, cancel := context.WithTimeout(s.client.ctx, pastTime)
	defer cancel()
	ago := uint64(max(1, (s.client.now() - since).Milliseconds()))
	_, question := codec.AppendPayload(nil, s.format, []any{id},
		codec.Dict{{Key: "ago", Value: ago}, {Key: "had", Value: latest}, {Key: "was", Value: s.client.been()}})
	err := s.awaitWith(ctx, func(m *codec.Message) { events, complete = readPast(s.format, m, sub.topic) },
		func(dst []byte, request uint64) []byte {
			return codec.AppendCall(dst, s.format, request, nil, "wamp.subscription.get_events", question)
		})
	if err != nil { // also where there is more than a message may have
		return nil, false
	}
	return events, complete
}

// readPast reads the answer of wamp.subscription.get_events: the events are its arguments.
func readPast(f wamp.Serializer, m *codec.Message, topic string) (events []Event, complete bool) {
	codec.EachEntry(f, m.Dict, func(key string, value []byte) {
		if key == "complete" { // a node that keeps nothing does not say it
			complete = codec.ReadValue(f, value) == true
		}
	})
	for _, past := range codec.Arguments(f, m.Payload) {
		e, ok := readPastEvent(f, past, topic)
		if !ok {
			complete = false
			continue
		}
		events = append(events, e)
	}
	return events, complete
}

func readPastEvent(f wamp.Serializer, past []byte, topic string) (e Event, ok bool) {
	e.Topic = topic
	var args, kwargs []byte
	codec.EachEntry(f, past, func(key string, value []byte) {
		switch key {
		case "subscription":
			e.Subscription, _ = codec.ReadValue(f, value).(uint64)
		case "publication":
			e.Publication, ok = codec.ReadValue(f, value).(uint64)
		case "details":
			codec.EachEntry(f, value, func(key string, value []byte) {
				switch v := codec.ReadValue(f, value).(type) {
				case string:
					if key == "topic" {
						e.Topic = v
					}
				case uint64:
					if key == "publisher" {
						e.Publisher = v
					}
				}
			})
		case "args":
			args = value
		case "kwargs":
			kwargs = value
		}
	})
	if !ok {
		return e, false
	}
	_, p, err := codec.JoinPayload(nil, f, args, kwargs)
	e.Payload = Payload{f, p}
	return e, err == nil
}
