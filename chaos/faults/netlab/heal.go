//go:build linux

package netlab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// pollInterval is the interval for polling the nodes' tables and probing
	// routes.
	pollInterval = 10 * time.Millisecond
	// eventTime is how long a probe waits for its event.
	eventTime = 500 * time.Millisecond
	// settleTime is how long the end of a run waits for events in flight.
	settleTime = 15 * time.Second
	// visibleSamples is the number of table changes that are timed before each
	// fault.
	visibleSamples = 4
	// visibleEvery is the interval between probes of a new route, and so the
	// resolution of that measurement.
	visibleEvery = time.Millisecond
)

type routeKind uint8

const (
	toCallee routeKind = iota
	toSubscriber
)

// route is a subscription or registration on one node, which must be reachable
// from all nodes.
type route struct {
	kind  routeKind
	owner int
	uri   string
}

func (r route) String() string {
	what := "the registration of "
	if r.kind == toSubscriber {
		what = "the subscription to "
	}
	return what + r.uri + " at " + nodeName(r.owner)
}

// routes returns all routes that should currently work.
func (l *lab) routes() (all []route) {
	for _, p := range l.processes {
		all = append(all, route{toCallee, p.node, echoOf(p.name)}, route{toSubscriber, p.node, probeTopic(p.name)})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, fresh := range l.fresh {
		if s.ctx.Err() == nil {
			for _, r := range fresh {
				all = append(all, r.route)
			}
		}
	}
	return all
}

// works probes the route once from session s, and reports whether it succeeded.
func (l *lab) works(ctx context.Context, s *session, r route) bool {
	if r.kind == toCallee {
		ctx, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		answer, err := s.Call(ctx, r.uri, client.Args("probe", 0), nil)
		var node string
		return err == nil && answer.Payload.Decode(&node) == nil && node == nodeName(r.owner)
	}
	ctx, cancel := context.WithTimeout(ctx, eventTime)
	defer cancel()
	token := l.token()
	came := l.probes.expect(token).came
	defer l.probes.forget(token)
	if _, err := s.Publish(ctx, r.uri, client.Args(token), nil); err != nil {
		return false
	}
	select {
	case <-came:
		return true
	case <-ctx.Done():
		return false
	}
}

// healing holds the times from the end of a fault until the tables agreed and
// until all routes worked.
type healing struct{ tables, routes time.Duration }

func (h healing) all() time.Duration { return max(h.tables, h.routes) }

// heal waits until all nodes reach each other, have equal tables, and every route works from every
// node.
func (l *lab) heal(ctx context.Context) (h healing, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, healTime, fmt.Errorf("not healed in %v", healTime))
	defer cancel()
	began := time.Now()
	var wg sync.WaitGroup
	var tableErr error
	wg.Go(func() {
		tableErr = l.awaitTables(ctx)
		h.tables = time.Since(began)
	})
	var mu sync.Mutex
	var dead []error
	for i := range l.processes {
		for _, r := range l.routes() {
			wg.Go(func() {
				err := l.awaitRoute(ctx, i, r)
				mu.Lock()
				defer mu.Unlock()
				h.routes = max(h.routes, time.Since(began))
				if err != nil {
					dead = append(dead, err)
				}
			})
		}
	}
	wg.Wait()
	slices.SortFunc(dead, func(a, b error) int { return len(a.Error()) - len(b.Error()) })
	return h, errors.Join(append(dead, tableErr)...)
}

// awaitRoute probes the route from node i until it works or its owner's session
// ends. It publishes at every poll instead of waiting for an event that may be
// lost.
func (l *lab) awaitRoute(ctx context.Context, i int, r route) error {
	token := l.token()
	came := l.probes.expect(token).came
	defer l.probes.forget(token)
	for {
		s := l.roleClients["prober"][i].now.Load()
		switch {
		case !l.owned(r):
			return nil
		case s == nil:
		case r.kind == toSubscriber:
			s.Publish(ctx, r.uri, client.Args(token), nil) // a failure is retried
		case l.works(ctx, s, r):
			return nil
		}
		select {
		case <-came:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%v does not work from %s: %w", r, nodeName(i), context.Cause(ctx))
		case <-time.After(pollInterval):
		}
	}
}

// owned reports whether the route should still work.
func (l *lab) owned(r route) bool { return slices.Contains(l.routes(), r) }

// awaitTables waits until all nodes are ready, reach each other and have equal tables.
func (l *lab) awaitTables(ctx context.Context) error {
	return systems.Await(ctx, l.cluster, pollInterval, func() error {
		return scrape.Converged(systems.Views(ctx, l.cluster))
	})
}

// verify probes all routes again, and checks that unregistered procedures are
// gone. A healed cluster must stay healed.
func (l *lab) verify(ctx context.Context) {
	l.mu.Lock()
	removed := l.removed
	l.removed = nil
	l.mu.Unlock()
	routes := l.routes()
	var wg sync.WaitGroup
	for i := range l.processes {
		wg.Go(func() {
			s := l.roleClients["prober"][i].now.Load()
			if s == nil {
				l.violation("no client is connected to %s after the heal", nodeName(i))
				return
			}
			for _, r := range routes {
				if !l.works(ctx, s, r) && ctx.Err() == nil && l.owned(r) {
					l.violation("%v no longer works from %s after the heal", r, nodeName(i))
				}
			}
			for _, uri := range removed {
				if _, err := s.Call(ctx, uri, client.Payload{}, nil); !client.HasURI(err, wamp.ErrNoSuchProcedure) &&
					ctx.Err() == nil {
					l.violation("%s was unregistered, but a call from %s did not fail with no_such_procedure: %v",
						uri, nodeName(i), err)
				}
			}
		})
	}
	wg.Wait()
}

// measureVisible measures the time from SUBSCRIBED or REGISTERED until the new
// route works from all other nodes.
func (l *lab) measureVisible(ctx context.Context, fault int) error {
	for k := range visibleSamples {
		owner := (fault + k) % len(l.processes)
		s := l.roleClients["fresh"][owner].now.Load()
		if s == nil {
			return fmt.Errorf("no client at %s", nodeName(owner))
		}
		r := route{routeKind(k % 2), owner, fmt.Sprintf("lab.visible.f%d.%d", fault, k)}
		remove, err := l.grant(ctx, s, r)
		if err != nil {
			return fmt.Errorf("%v: %w", r, err)
		}
		granted := time.Now()
		var wg sync.WaitGroup
		for i := range l.processes {
			if p := l.roleClients["prober"][i].now.Load(); i != owner && p != nil {
				wg.Go(func() { l.awaitVisible(ctx, p, r) })
			}
		}
		wg.Wait()
		l.report.Visible.Add(time.Since(granted))
		if err := errors.Join(ctx.Err(), remove(ctx)); err != nil {
			return fmt.Errorf("%v: %w", r, err)
		}
	}
	return nil
}

// grant creates the route's subscription or registration, and returns a
// function that removes it.
func (l *lab) grant(ctx context.Context, s *session, r route) (remove func(context.Context) error, err error) {
	if r.kind == toSubscriber {
		u, err := s.Subscribe(ctx, r.uri, wamp.Exact, l.probed)
		if err != nil {
			return nil, err
		}
		return u.Unsubscribe, nil
	}
	reg, err := s.Register(ctx, r.uri, &client.RegisterOptions{Inline: true},
		func(context.Context, *client.Invocation) (client.Payload, error) {
			return client.Args(s.node), nil
		})
	if err != nil {
		return nil, err
	}
	return reg.Unregister, nil
}

// awaitVisible probes the route every visibleEvery until it works, without
// waiting for events that may be lost.
func (l *lab) awaitVisible(ctx context.Context, s *session, r route) {
	if r.kind == toCallee {
		task.Until(ctx, visibleEvery, func() bool { return l.works(ctx, s, r) })
		return
	}
	token := l.token()
	came := l.probes.expect(token).came
	defer l.probes.forget(token)
	task.Resend(ctx, visibleEvery, came, func() error {
		_, err := s.Publish(ctx, r.uri, client.Args(token), nil)
		return err
	})
}

// checkLosses reports missing events that the nodes' metrics do not account
// for. It reports each loss only once.
func (l *lab) checkLosses() {
	n, ways := l.lossCounters.uncounted(l.ledger.missing())
	if n > l.uncounted {
		l.violationLocked(fmt.Sprintf("%d events are missing that no node counted as lost: %s", n-l.uncounted, ways))
	}
	l.uncounted = n
}

// finish stops the traffic, waits for events in flight, and runs the final
// checks.
func (l *lab) finish(ctx context.Context) error {
	l.quiet.Store(true)
	task.Within(ctx, settleTime, pollInterval, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.ledger.behind() == 0
	})
	scraping, done := context.WithTimeout(context.WithoutCancel(ctx), settleTime)
	defer done()
	l.scrape(scraping)
	strays := uint64(0)
	for _, roleClients := range l.roleClients {
		for _, t := range roleClients {
			if s := t.now.Load(); s != nil {
				strays += s.UnmatchedResponseCount()
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ledger.close()
	l.ledger.tally.AnsweredTwice += l.strays + strays
	l.report.Tally, l.report.Counted = l.ledger.tally, l.lossCounters.total()
	l.checkLosses()
	if n := l.ledger.tally.AnsweredTwice; n > 0 {
		l.violationLocked(fmt.Sprintf("%d requests got two replies", n))
	}
	if n := l.ledger.overdue(l.now(), callTimeout); n > 0 {
		l.violationLocked(fmt.Sprintf("%d calls got no reply", n))
	}
	return nil
}
