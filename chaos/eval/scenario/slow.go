package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
)

const (
	// The slow node is paused for slowPause of every slowPeriod, as under a CPU limit.
	slowPause  = 200 * time.Millisecond
	slowPeriod = 220 * time.Millisecond
	// slowLeadOut is the time that the last events get to arrive.
	slowLeadOut = time.Second
	// slowProbeEvery has no common divisor with slowPeriod, so the requests meet all of its phases.
	slowProbeEvery = 47 * time.Millisecond
	// slowThinkTime follows each awaited request, so that its client does not saturate a CPU.
	slowThinkTime = 10 * time.Millisecond

	slowOffered = "the slow node is paused for 200 of every 220 ms. Every 47 ms, one of two healthy nodes gets a plain SUBSCRIBE, " +
		"one with `keep` and a REGISTER from new sessions, with a 6 s timeout. Right after the plain SUBSCRIBED, " +
		"clients of the other healthy node and of the " +
		"slow node publish to the topic. Each healthy node also has a client that awaits one SUBSCRIBE after the other, " +
		"with 10 ms between them"
)

// slowRun is a run with one slow node, and clients on two healthy ones.
type slowRun struct {
	lab        *lab
	slow       int
	healthy    []int
	publishers []*client.Client // by node

	mu      sync.Mutex
	clients []*client.Client
	log     slowLog
	err     error // the first failure that voids the run
}

// slowNode returns a scenario that slows down the leader or a follower, and records what the
// clients of the other nodes get. The first node takes the leader's part in a system without one.
func slowNode(isLeader bool) func(context.Context, *lab) error {
	return func(ctx context.Context, l *lab) error {
		s := &slowRun{lab: l}
		defer func() { task.CloseAll(s.clients) }()
		for node := range l.cell.Nodes {
			publisher, err := s.dial(ctx, node)
			if err != nil {
				return err
			}
			s.publishers = append(s.publishers, publisher)
		}

		r, err := l.roles(ctx)
		if err != nil {
			return err
		}
		followers := r.followers()
		if isLeader {
			s.slow = r.leader
			s.healthy = followers[:2]
		} else {
			s.slow = followers[0]
			s.healthy = []int{r.leader, followers[1]}
		}
		s.log = slowLog{seconds: l.cell.Duration.Seconds(), slow: s.slow, firstLeader: l.leader(ctx)}

		return s.run(ctx)
	}
}

// run applies the fault and the load, and records the results.
func (s *slowRun) run(ctx context.Context) error {
	l := s.lab
	l.began = time.Now()
	l.raw.Add(raw.Row{Kind: raw.Fault, Node: s.slow + 1, What: "slowed down"})

	l.spawn(func() { s.throttle(ctx) })
	if s.log.firstLeader >= 0 {
		l.spawn(func() { s.watchLeader(ctx) })
	}
	for _, node := range s.healthy {
		l.spawn(func() { s.subscribeInTurn(ctx, node) })
	}
	l.every(ctx, 0, slowProbeEvery, l.cell.Duration, func(tick int) {
		l.spawn(func() { s.subscribeAndPublish(ctx, tick) })
		l.spawn(func() { s.subscribeWithKeep(ctx, tick) })
		l.spawn(func() { s.register(ctx, tick) })
	})
	l.wg.Wait()
	if err := task.Pause(ctx, slowLeadOut); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range s.log.rows() {
		l.raw.Add(row)
	}
	for _, c := range s.clients {
		if err := c.Err(); err != nil {
			return fmt.Errorf("a client lost its session: %w", err)
		}
	}
	return s.err
}

// dial opens a session that lasts until the end of the run.
func (s *slowRun) dial(ctx context.Context, node int) (*client.Client, error) {
	cfg := s.lab.config(node)
	cfg.NoReconnect = true
	c, err := client.Dial(ctx, cfg)

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.clients = append(s.clients, c)
	}
	return c, err
}

// fail voids the run, unless err is nil.
func (s *slowRun) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
}

// throttle pauses and resumes the slow node. It times each phase from its start, so that a delay of
// this process does not take away the node's time to run.
func (s *slowRun) throttle(ctx context.Context) {
	for ctx.Err() == nil && time.Since(s.lab.began) < s.lab.cell.Duration {
		s.fail(s.lab.cluster.Pause(s.slow))
		task.Pause(ctx, slowPause)

		s.fail(s.lab.cluster.Resume(s.slow))
		task.Pause(ctx, slowPeriod-slowPause)
	}
}

// watchLeader records the leaders that a healthy node reports.
func (s *slowRun) watchLeader(ctx context.Context) {
	s.lab.every(ctx, 0, slowProbeEvery, s.lab.cell.Duration, func(int) {
		leader := s.lab.leaderKnownTo(ctx, s.healthy[0])

		s.mu.Lock()
		defer s.mu.Unlock()
		s.log.sawLeader(leader, s.lab.now())
	})
}

// request times and records one request. It reports whether that has succeeded.
func (s *slowRun) request(ctx context.Context, kind string, send func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	p := probe{kind: kind, at: s.lab.now()}
	err := send(ctx)
	p.finish((s.lab.now()-p.at)*1e3, err)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.log.probes = append(s.log.probes, &p)
	return p.ok
}

// subscribeInTurn awaits one SUBSCRIBE after the other.
func (s *slowRun) subscribeInTurn(ctx context.Context, node int) {
	c, err := s.dial(ctx, node)
	if err != nil {
		s.fail(err)
		return
	}

	for k := 0; ctx.Err() == nil && time.Since(s.lab.began) < s.lab.cell.Duration; k++ {
		s.request(ctx, awaitedRequest, func(ctx context.Context) error {
			_, err := c.SubscribeWith(ctx, fmt.Sprintf("scenario.slow.awaited.%d.%d", node, k), subscribeOptions(false),
				func(client.Event) {})
			return err
		})
		task.Pause(ctx, slowThinkTime)
	}
}

// register uses a session of its own, so that no request waits for another.
func (s *slowRun) register(ctx context.Context, tick int) {
	c, err := s.dial(ctx, s.healthy[tick%2])
	if err != nil {
		s.fail(err)
		return
	}

	s.request(ctx, registerRequest, func(ctx context.Context) error {
		_, err := c.Register(ctx, fmt.Sprint("scenario.slow.procedure.", tick), nil, nothing)
		return err
	})
}

func (s *slowRun) subscribeWithKeep(ctx context.Context, tick int) {
	c, err := s.dial(ctx, s.healthy[tick%2])
	if err != nil {
		s.fail(err)
		return
	}

	s.request(ctx, keepRequest, func(ctx context.Context) error {
		_, err := c.SubscribeWith(ctx, fmt.Sprint("scenario.slow.kept.", tick), subscribeOptions(true),
			func(client.Event) {})
		return err
	})
}

// subscribeAndPublish subscribes from a new session, and then publishes from both other nodes.
func (s *slowRun) subscribeAndPublish(ctx context.Context, tick int) {
	c, err := s.dial(ctx, s.healthy[tick%2])
	if err != nil {
		s.fail(err)
		return
	}

	topic := fmt.Sprint("scenario.slow.topic.", tick)
	events := map[int]*probe{s.healthy[(tick+1)%2]: {kind: healthyNodeEvent}, s.slow: {kind: slowNodeEvent}}
	receive := func(e client.Event) {
		var node int
		s.fail(e.Payload.Decode(&node))

		s.mu.Lock()
		defer s.mu.Unlock()
		if p := events[node]; p != nil {
			p.finish((s.lab.now()-p.at)*1e3, nil)
		}
	}
	isSubscribed := s.request(ctx, subscribeRequest, func(ctx context.Context) error {
		_, err := c.SubscribeWith(ctx, topic, subscribeOptions(false), receive)
		return err
	})
	if !isSubscribed {
		return
	}

	for node, p := range events {
		s.mu.Lock()
		p.at = s.lab.now()
		s.log.probes = append(s.log.probes, p)
		s.mu.Unlock()

		// The acknowledgement proves that a missed event was published.
		s.lab.spawn(func() {
			_, err := s.publishers[node].Publish(ctx, topic, client.Args(node),
				&client.PublishOptions{Acknowledge: true})
			s.fail(err)
		})
	}
}
