package plain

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
func (w *Workload) routes() (all []route) {
	for _, p := range w.processes {
		all = append(all, route{toCallee, p.node, echoOf(p.name)}, route{toSubscriber, p.node, probeTopic(p.name)})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for s, fresh := range w.fresh {
		if s.ctx.Err() == nil {
			for _, r := range fresh {
				all = append(all, r.route)
			}
		}
	}
	return all
}

// works probes the route once from session s, and reports whether it succeeded.
func (w *Workload) works(ctx context.Context, s *session, r route) bool {
	if r.kind == toCallee {
		ctx, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		answer, err := s.Call(ctx, r.uri, client.Args("probe", 0), nil)
		var node string
		return err == nil && answer.Payload.Decode(&node) == nil && node == nodeName(r.owner)
	}
	ctx, cancel := context.WithTimeout(ctx, eventTime)
	defer cancel()
	token := w.token()
	came := w.probes.expect(token).came
	defer w.probes.forget(token)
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
func (w *Workload) heal(ctx context.Context) (h healing, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, healTime, fmt.Errorf("not healed in %v", healTime))
	defer cancel()
	began := time.Now()
	var wg sync.WaitGroup
	var tableErr error
	wg.Go(func() {
		tableErr = w.awaitTables(ctx)
		h.tables = time.Since(began)
	})
	var mu sync.Mutex
	var dead []error
	for i := range w.processes {
		for _, r := range w.routes() {
			wg.Go(func() {
				err := w.awaitRoute(ctx, i, r)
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
func (w *Workload) awaitRoute(ctx context.Context, i int, r route) error {
	token := w.token()
	came := w.probes.expect(token).came
	defer w.probes.forget(token)
	for {
		s := w.roleClients["prober"][i].now.Load()
		switch {
		case !w.owned(r):
			return nil
		case s == nil:
		case r.kind == toSubscriber:
			s.Publish(ctx, r.uri, client.Args(token), nil) // a failure is retried
		case w.works(ctx, s, r):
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
func (w *Workload) owned(r route) bool { return slices.Contains(w.routes(), r) }

// awaitTables waits until all nodes are ready, reach each other and have equal tables.
func (w *Workload) awaitTables(ctx context.Context) error {
	return systems.Await(ctx, w.cluster, pollInterval, func() error {
		return scrape.Converged(systems.Views(ctx, w.cluster))
	})
}

// verify probes all routes again, and checks that unregistered procedures are
// gone. A healed cluster must stay healed.
func (w *Workload) verify(ctx context.Context) {
	w.mu.Lock()
	removed := w.removed
	w.removed = nil
	w.mu.Unlock()
	routes := w.routes()
	var wg sync.WaitGroup
	for i := range w.processes {
		wg.Go(func() {
			s := w.roleClients["prober"][i].now.Load()
			if s == nil {
				w.violation("no client is connected to %s after the heal", nodeName(i))
				return
			}
			for _, r := range routes {
				if !w.works(ctx, s, r) && ctx.Err() == nil && w.owned(r) {
					w.violation("%v no longer works from %s after the heal", r, nodeName(i))
				}
			}
			for _, uri := range removed {
				if _, err := s.Call(ctx, uri, client.Payload{}, nil); !client.HasURI(err, wamp.ErrNoSuchProcedure) &&
					ctx.Err() == nil {
					w.violation("%s was unregistered, but a call from %s did not fail with no_such_procedure: %v",
						uri, nodeName(i), err)
				}
			}
		})
	}
	wg.Wait()
}

// measureVisible measures the time from SUBSCRIBED or REGISTERED until the new
// route works from all other nodes.
func (w *Workload) measureVisible(ctx context.Context, fault int) error {
	for k := range visibleSamples {
		owner := (fault + k) % len(w.processes)
		s := w.roleClients["fresh"][owner].now.Load()
		if s == nil {
			return fmt.Errorf("no client at %s", nodeName(owner))
		}
		r := route{routeKind(k % 2), owner, fmt.Sprintf("lab.visible.f%d.%d", fault, k)}
		remove, err := w.grant(ctx, s, r)
		if err != nil {
			return fmt.Errorf("%v: %w", r, err)
		}
		granted := time.Now()
		var wg sync.WaitGroup
		for i := range w.processes {
			if p := w.roleClients["prober"][i].now.Load(); i != owner && p != nil {
				wg.Go(func() { w.awaitVisible(ctx, p, r) })
			}
		}
		wg.Wait()
		w.report.Visible.Add(time.Since(granted))
		if err := errors.Join(ctx.Err(), remove(ctx)); err != nil {
			return fmt.Errorf("%v: %w", r, err)
		}
	}
	return nil
}

// grant creates the route's subscription or registration, and returns a
// function that removes it.
func (w *Workload) grant(ctx context.Context, s *session, r route) (remove func(context.Context) error, err error) {
	if r.kind == toSubscriber {
		u, err := s.Subscribe(ctx, r.uri, wamp.Exact, w.probed)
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
func (w *Workload) awaitVisible(ctx context.Context, s *session, r route) {
	if r.kind == toCallee {
		task.Until(ctx, visibleEvery, func() bool { return w.works(ctx, s, r) })
		return
	}
	token := w.token()
	came := w.probes.expect(token).came
	defer w.probes.forget(token)
	task.Resend(ctx, visibleEvery, came, func() error {
		_, err := s.Publish(ctx, r.uri, client.Args(token), nil)
		return err
	})
}

// checkLosses reports missing events that the nodes' metrics do not account
// for. It reports each loss only once.
func (w *Workload) checkLosses() {
	n, ways := w.lossCounters.uncounted(w.ledger.missing())
	if n > w.uncounted {
		w.violationLocked(fmt.Sprintf("%d events are missing that no node counted as lost: %s", n-w.uncounted, ways))
	}
	w.uncounted = n
}

// Finish stops the traffic, waits for events in flight, and runs the final checks.
func (w *Workload) Finish(ctx context.Context) {
	w.quiet.Store(true)
	task.Within(ctx, settleTime, pollInterval, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.ledger.behind() == 0
	})
	scraping, done := context.WithTimeout(context.WithoutCancel(ctx), settleTime)
	defer done()
	w.scrape(scraping)
	strays := uint64(0)
	for _, roleClients := range w.roleClients {
		for _, t := range roleClients {
			if s := t.now.Load(); s != nil {
				strays += s.UnmatchedResponseCount()
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledger.close()
	w.ledger.tally.AnsweredTwice += w.strays + strays
	w.report.Counted = w.lossCounters.total()
	w.checkLosses()
	if n := w.ledger.tally.AnsweredTwice; n > 0 {
		w.violationLocked(fmt.Sprintf("%d requests got two replies", n))
	}
	if n := w.ledger.overdue(w.now(), callTimeout); n > 0 {
		w.violationLocked(fmt.Sprintf("%d calls got no reply", n))
	}
}
