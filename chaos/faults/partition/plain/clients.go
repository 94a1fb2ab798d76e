package plain

import (
	"context"
	"errors"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// These clients run on every node for the whole test:
//
//	talker    publishes numbered, acknowledged events on its node's topic
//	listener  subscribes to the topics of all nodes and checks the events
//	caller    pipelines numbered calls to each node's procedure and to a shared one
//	callee    replies to calls and checks the invocations
//	prober    probes routes, and makes the calls that are held open
//	fresh     owns the subscriptions and registrations that change during faults

const (
	talkEvery = 10 * time.Millisecond
	callEvery = 20 * time.Millisecond
	// callTimeout is how long a call may wait for its final reply. A silent
	// partition is detected after 1.5 s, but a stopped node can delay a reply for
	// the length of the longest fault.
	callTimeout = MaxSuspension + 5*time.Second
)

const (
	talkPrefix = "lab.talk."
	shared     = "lab.shared"
)

func talkTopic(node string) string  { return talkPrefix + node }
func probeTopic(node string) string { return "lab.probe." + node }
func echoOf(node string) string     { return "lab.echo." + node }
func hangOf(node string) string     { return "lab.hang." + node }

func (w *Workload) talker(_ context.Context, s *session) error {
	w.spawn(func() {
		for seq := uint64(1); !w.quiet.Load(); seq++ {
			_, err := s.Publish(s.ctx, talkTopic(s.node), client.Args(s.name, s.node, seq),
				&client.PublishOptions{Acknowledge: true})
			if err != nil {
				// Only an ERROR from the router is a violation here. The client checks
				// why a session ended.
				var refusal *client.Error
				if s.ctx.Err() == nil && errors.As(err, &refusal) {
					w.violation("%s: event %d was rejected: %v", s.name, seq, refusal)
				}
				return
			}
			w.withLedger(func(g *ledger) string {
				g.published(s.party, seq)
				return ""
			})
			if task.Pause(s.ctx, talkEvery) != nil {
				return
			}
		}
	})
	return nil
}

func (w *Workload) listener(ctx context.Context, s *session) error {
	hear := func(e client.Event) {
		var from party
		var seq uint64
		if err := e.Payload.Decode(&from.name, &from.node, &seq); err != nil {
			w.violation("%s received an event that no talker published: %v", s.name, err)
			return
		}
		w.withLedger(func(g *ledger) string {
			if wrong := g.received(from, s.party, seq); wrong != "" {
				return "event " + wrong + ": from " + from.name + " at " + s.name
			}
			return ""
		})
	}
	// Half of the listeners subscribe by prefix. Each event must arrive once with
	// either match policy.
	if s.at.node%2 == 0 {
		if _, err := s.Subscribe(ctx, talkPrefix, wamp.Prefix, hear); err != nil {
			return err
		}
	} else {
		for _, p := range w.processes {
			if _, err := s.Subscribe(ctx, talkTopic(p.name), wamp.Exact, hear); err != nil {
				return err
			}
		}
	}
	_, err := s.Subscribe(ctx, probeTopic(s.node), wamp.Exact, w.probed)
	return err
}

func (w *Workload) callee(ctx context.Context, s *session) error {
	echo := func(_ context.Context, inv *client.Invocation) (client.Payload, error) {
		var caller string
		var seq uint64
		if err := inv.Payload.Decode(&caller, &seq); err != nil {
			return client.Payload{}, err
		}
		if seq > 0 { // probes use 0
			w.withLedger(func(g *ledger) string {
				if wrong := g.ran(caller, s.name, seq); wrong != "" {
					return "call " + wrong + ": from " + caller + " at " + s.name
				}
				return ""
			})
		}
		return client.Args(s.node), nil
	}
	hang := func(ctx context.Context, inv *client.Invocation) (client.Payload, error) {
		var token string
		if err := inv.Payload.Decode(&token); err != nil {
			return client.Payload{}, err
		}
		release := w.hangs.arrived(token)
		select {
		case <-ctx.Done():
			return client.Payload{}, context.Cause(ctx)
		case <-release:
			return client.Args(s.node), nil
		}
	}
	for _, r := range []struct {
		name    string
		options client.RegisterOptions
		handler client.Handler
	}{
		{echoOf(s.node), client.RegisterOptions{Inline: true}, echo},
		{shared, client.RegisterOptions{Inline: true, Invoke: wamp.RoundRobin}, echo},
		{hangOf(s.node), client.RegisterOptions{}, hang},
	} {
		err := task.Retry(ctx, redialPause, func() error { // the router may reject it temporarily
			_, err := s.Register(ctx, r.name, &r.options, r.handler)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *Workload) caller(_ context.Context, s *session) error {
	w.spawn(func() {
		for seq := uint64(1); !w.quiet.Load(); seq++ {
			target := int(seq) % (len(w.processes) + 1)
			procedure := shared
			if target < len(w.processes) {
				procedure = echoOf(nodeName(target))
			}
			began := w.now()
			w.withLedger(func(g *ledger) string {
				g.called(s.name, seq, began)
				return ""
			})
			call, err := s.StartCall(s.ctx, procedure, client.Args(s.name, seq), nil)
			if err != nil {
				w.withLedger(func(g *ledger) string {
					g.abandoned(s.name, seq, w.now())
					return ""
				})
				return
			}
			w.spawn(func() { w.settle(s, call, seq, target, began) })
			if task.Pause(s.ctx, callEvery) != nil {
				return
			}
		}
	})
	return nil
}

// settle waits for a call to end and records the outcome.
func (w *Workload) settle(s *session, call *client.PendingCall, seq uint64, target int, began time.Duration) {
	_, err := call.Next(context.Background())
	now := w.now()
	var refusal *client.Error
	failed := errors.As(err, &refusal)
	w.withLedger(func(g *ledger) string {
		if err != nil && !failed {
			g.abandoned(s.name, seq, now)
		} else {
			g.answered(s.name, seq, failed, now)
		}
		return ""
	})
	if failed && !w.excused(s.at.node, target, began) {
		w.violation("a call from %s to %s failed although no fault separates them: %v",
			s.node, w.nameOf(target), refusal)
	}
}

// idle is the setup function of a client that generates no traffic of its own.
func (w *Workload) idle(context.Context, *session) error { return nil }

// probed handles a probe event.
func (w *Workload) probed(e client.Event) {
	var token string
	if e.Payload.Decode(&token) == nil {
		w.probes.arrived(token)
	}
}

// arrivals tracks the tokens of expected events and invocations.
type arrivals struct {
	mu  sync.Mutex
	all map[string]*arrival
}

type arrival struct {
	came    chan struct{}
	release chan struct{} // closed by forget, which releases the callee that holds the call
	once    sync.Once
}

// expect registers a token until forget is called.
func (a *arrivals) expect(token string) *arrival {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all == nil {
		a.all = map[string]*arrival{}
	}
	w := &arrival{came: make(chan struct{}), release: make(chan struct{})}
	a.all[token] = w
	return w
}

// arrived records that a token was received. The returned channel is closed
// when the token is forgotten, or immediately if the token is not expected.
func (a *arrivals) arrived(token string) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.all[token]
	if w == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	w.once.Do(func() { close(w.came) })
	return w.release
}

func (a *arrivals) forget(token string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w := a.all[token]; w != nil {
		close(w.release)
		delete(a.all, token)
	}
}
