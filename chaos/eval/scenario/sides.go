package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
)

const (
	// sidesLeadIn is how long the clients run before the fault, to show that the cluster works.
	sidesLeadIn = 1500 * time.Millisecond
	// maxFaultJitter bounds a further wait, which the seed selects. It varies the phase of the
	// fault against heartbeats and lease renewals.
	maxFaultJitter = time.Second
	// sidesLeadOut is how long the clients run after the heal.
	sidesLeadOut = 6 * time.Second
	// sidesOverhead is the usual duration of a run in addition to its partition.
	sidesOverhead = 13 * time.Second
	// minSidesDuration leaves time for requests that end before the heal.
	minSidesDuration = requestTimeout + time.Second
	// probeEvery is the period of each side's calls and events, and of a callee's attempts to
	// register.
	probeEvery = 100 * time.Millisecond
	// requestEvery is the period of each side's new subscriptions and registrations.
	requestEvery = 250 * time.Millisecond
	// requestTimeout exceeds the 5 s after which the Raft baselines reject a request, so a client
	// sees that error.
	requestTimeout = 6 * time.Second

	ownedProcedure = "scenario.sides.owned"
	sidesTopic     = "scenario.sides.events"
	keptTopic      = "scenario.sides.kept"
	sidesOffered   = "each side has a callee that tries to own the same procedure, and a caller and two publishers with 10 " +
		"requests per second each. It also has a plain and a kept subscriber from before the fault. Until 6 s before the heal, " +
		"each side gets 4 new plain subscriptions, kept subscriptions and registrations per second, with a 6 s timeout"
)

// The names of the two sides, and of their callees. The first callee owns the procedure before the
// fault.
var (
	sideNames   = [2]string{"owner side", "other side"}
	calleeNames = [2]string{"first owner", "second owner"}
)

// layout is a partition, and the places of the clients in it.
type layout struct {
	groups [][]int // the nodes that stay connected to each other
	// on each side, the callee and the subscribers use the first node, and the caller and the
	// publishers the second, if there is one
	sides [2][]int
}

// A layoutFunc chooses the layout of a run.
type layoutFunc func(c *Cell, r roles) layout

// ownerOnFirstSide puts the clients on the first two sides of the cell's split. The seeds take
// turns to put the leader on each side.
func ownerOnFirstSide(c *Cell, r roles) layout {
	groups := c.Split.groups(r, int(c.Seed-1)%len(c.Split.Sizes()))
	return layout{groups: groups, sides: [2][]int{groups[0], groups[1]}}
}

func leaderAlone(_ *Cell, r roles) layout {
	followers := r.followers()
	half := len(followers) / 2
	return layout{groups: [][]int{{r.leader}, followers}, sides: [2][]int{followers[:half], followers[half:]}}
}

func (l *lab) faultJitter() time.Duration {
	return time.Duration(l.newRand(1).Int64N(int64(maxFaultJitter)))
}

// sidesRun is a run with one partition, and the same clients on two sides.
type sidesRun struct {
	lab            *lab
	layout         layout
	leader         int // when the layout was chosen; -1 for a system without one
	clients        []*client.Client
	senders        [2]*client.Client // each side's caller and plain publisher
	keptPublishers [2]*client.Client
	callees        [2]*client.Client
	revoked        [2]chan struct{}

	mu  sync.Mutex
	log sidesLog
}

// twoSides returns a scenario that partitions the cluster for the run's duration, and records what
// clients get. The clients stay on their nodes.
func twoSides(choose layoutFunc) func(context.Context, *lab) error {
	return func(ctx context.Context, l *lab) error {
		r, err := l.roles(ctx)
		if err != nil {
			return err
		}

		leader := l.leader(ctx)
		s := &sidesRun{lab: l, leader: leader, layout: choose(&l.cell, r)}
		defer s.close()
		if err := s.open(ctx); err != nil {
			return err
		}
		if leader >= 0 {
			l.flag("leader on the owner side", slices.Contains(s.layout.sides[0], leader))
		}
		if err := s.run(ctx, sidesLeadIn+l.faultJitter()); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, row := range s.log.rows() {
			l.raw.Add(row)
		}
		return s.log.check()
	}
}

func (s *sidesRun) dial(ctx context.Context, node int, notify func(client.Notice)) (*client.Client, error) {
	cfg := s.lab.config(node)
	cfg.NoReconnect = true
	cfg.Notify = notify
	cfg.SubscribeBarrierTimeout = barrierTime
	c, err := client.Dial(ctx, cfg)
	if err == nil {
		s.clients = append(s.clients, c)
	}
	return c, err
}

// open connects the long-lived clients, and gives the procedure to its first owner.
func (s *sidesRun) open(ctx context.Context) error {
	for side, nodes := range s.layout.sides {
		s.revoked[side] = make(chan struct{}, 1)
		callee, err := s.dial(ctx, nodes[0], func(n client.Notice) {
			if n.Kind == client.Revoked {
				s.revoked[side] <- struct{}{} // has capacity, because the callee registers again only after receiving
			}
		})
		if err != nil {
			return err
		}
		s.callees[side] = callee
		if _, err := callee.SubscribeWith(ctx, sidesTopic, subscribeOptions(false), func(e client.Event) {
			s.receive(side, false, e)
		}); err != nil {
			return err
		}
		if err := s.subscribeWithKeep(ctx, side); err != nil {
			return err
		}

		for _, sender := range []**client.Client{&s.senders[side], &s.keptPublishers[side]} {
			*sender, err = s.dial(ctx, nodes[min(1, len(nodes)-1)], nil)
			if err != nil {
				return err
			}
		}
	}

	if err := s.register(ctx, 0); err != nil {
		return err
	}
	for _, caller := range s.senders {
		if err := task.Retry(ctx, probeEvery, func() error {
			_, err := caller.Call(ctx, ownedProcedure, client.Payload{}, nil)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s *sidesRun) subscribeWithKeep(ctx context.Context, side int) error {
	c, err := s.dial(ctx, s.layout.sides[side][0], nil)
	if err != nil {
		return err
	}

	options := subscribeOptions(true)
	options.OnGap = func(gap client.Gap) {
		s.record(probe{side: side, kind: gapNotice, at: s.lab.now(), ok: true, outcome: gap.Reason})
	}
	_, err = c.SubscribeWith(ctx, keptTopic, options, func(e client.Event) { s.receive(side, true, e) })
	return err
}

func (s *sidesRun) close() { task.CloseAll(s.clients) }

// run starts the clients, cuts the network and heals it. It returns when the clients have finished.
func (s *sidesRun) run(ctx context.Context, leadIn time.Duration) error {
	l := s.lab
	ctx, cancel := context.WithCancel(ctx)
	defer l.wg.Wait()
	defer cancel()
	l.began = time.Now()
	healAt := leadIn + l.cell.Duration
	end := healAt + sidesLeadOut
	for side := range s.layout.sides {
		l.spawn(func() { s.keepRegistering(ctx, side) })
		l.spawn(func() {
			l.every(ctx, 0, probeEvery, end, func(tick int) {
				l.spawn(func() { s.call(ctx, side, tick) })
				l.spawn(func() { s.publish(ctx, side, tick) })
			})
		})
	}
	cut := func() error { return s.cut(ctx) }
	if err := l.changeNetwork(ctx, leadIn, "cut", s.layout.groups, &s.log.cutAt, cut); err != nil {
		return err
	}
	lastRequest := healAt - requestTimeout
	for side := range s.layout.sides {
		l.spawn(func() {
			l.every(ctx, time.Since(l.began), requestEvery, lastRequest, func(k int) {
				name := fmt.Sprintf("scenario.sides.new.%d.%d", side, k)
				l.spawn(func() { s.request(ctx, side, subscribeRequest, name) })
				l.spawn(func() { s.request(ctx, side, keepRequest, name+".kept") })
				l.spawn(func() { s.request(ctx, side, registerRequest, name) })
			})
			s.request(ctx, side, contestedRequest, "scenario.sides.contested")
		})
	}
	if err := l.changeNetwork(ctx, healAt, "healed", s.layout.groups, &s.log.healedAt, l.net.Mend); err != nil {
		return err
	}
	if err := l.pauseUntil(ctx, end+attemptTimeout); err != nil {
		return err
	}
	for _, c := range s.clients {
		if err := c.Err(); err != nil {
			return fmt.Errorf("a client lost its session: %w", err)
		}
	}
	return nil
}

// cut partitions the network. It fails if another node has become the leader,
// because the layout depends on the leader.
func (s *sidesRun) cut(ctx context.Context) error {
	if s.lab.leader(ctx) != s.leader {
		return errors.New("the leader changed before the fault")
	}
	return s.lab.net.Cut(s.layout.groups...)
}

func (s *sidesRun) register(ctx context.Context, side int) error {
	_, err := s.callees[side].Register(ctx, ownedProcedure, nil,
		func(context.Context, *client.Invocation) (client.Payload, error) {
			return client.Args(calleeNames[side]), nil
		})
	return err
}

// keepRegistering makes a side's callee try to register the procedure whenever it does not own it.
func (s *sidesRun) keepRegistering(ctx context.Context, side int) {
	owns := side == 0
	for task.Pause(ctx, probeEvery) == nil {
		if !owns && s.register(ctx, side) != nil {
			continue
		}
		if !owns {
			s.record(probe{side: side, kind: grantNotice, at: s.lab.now(), ok: true})
		}
		select {
		case <-s.revoked[side]:
			s.record(probe{side: side, kind: revocationNotice, at: s.lab.now(), ok: true})
			owns = false
		case <-ctx.Done():
		}
	}
}

func (s *sidesRun) record(p probe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log.probes = append(s.log.probes, p)
}

func (s *sidesRun) call(ctx context.Context, side, tick int) {
	p := probe{side: side, kind: callRequest, tick: tick, at: s.lab.now()}
	ms, err := timed(ctx, func(ctx context.Context) error {
		result, err := s.senders[side].Call(ctx, ownedProcedure, client.Payload{}, nil)
		if err != nil {
			return err
		}
		return result.Payload.Decode(&p.outcome)
	})
	p.finish(ms, err)
	s.record(p)
}

func (s *sidesRun) publish(ctx context.Context, side, tick int) {
	s.mu.Lock()
	s.log.published(side, tick, s.lab.now())
	s.mu.Unlock()

	// A failure shows as a missing event.
	publishAndForget(ctx, s.senders[side], sidesTopic, client.Args(side, tick))
	s.keptPublishers[side].Publish(ctx, keptTopic, client.Args(side, tick), &client.PublishOptions{Once: true})
}

func (s *sidesRun) receive(side int, isKept bool, e client.Event) {
	var from, tick int
	if e.Payload.Decode(&from, &tick) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log.received(eventKey{from, side, tick, isKept}, s.lab.now())
}

// request makes one new subscription or registration. It uses a session of its own, so that no
// request waits for another.
func (s *sidesRun) request(ctx context.Context, side int, kind, name string) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	cfg := s.lab.config(s.layout.sides[side][0])
	cfg.NoReconnect = true
	c, err := client.Dial(ctx, cfg)
	p := probe{side: side, kind: kind, at: s.lab.now()}
	if err == nil {
		defer c.Close()
		if kind == subscribeRequest || kind == keepRequest {
			_, err = c.SubscribeWith(ctx, name, subscribeOptions(kind == keepRequest), func(client.Event) {})
		} else {
			_, err = c.Register(ctx, name, nil, nothing)
		}
	}
	p.finish((s.lab.now()-p.at)*1e3, err)
	s.record(p)
	if kind == contestedRequest {
		<-ctx.Done() // hold the registration, or the other side could get it afterwards
	}
}

// finish stores the duration and outcome of the request.
func (p *probe) finish(ms float64, err error) {
	p.ms = ms
	p.ok = err == nil
	var rejection *client.Error
	switch {
	case err == nil:
	case errors.As(err, &rejection):
		p.outcome = rejection.URI
	case errors.Is(err, context.DeadlineExceeded):
		p.outcome = timeoutOutcome
	default:
		p.outcome = err.Error()
	}
}

func nothing(context.Context, *client.Invocation) (client.Payload, error) {
	return client.Payload{}, nil
}
