//go:build linux

package netlab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/systems"
)

const (
	// detectionTime is how long a fault must last before calls across it are
	// required to have failed.
	detectionTime = 2500 * time.Millisecond
	// churnAfter is how far into a fault subscriptions and registrations change.
	// Shorter faults have no churn.
	churnAfter = 300 * time.Millisecond
	// keptFaults is the number of faults after which a route created by churn is
	// removed.
	keptFaults = 3
	// callTime is the timeout of a probe call.
	callTime = 2 * time.Second
)

// runFault injects one fault, waits for the cluster to heal, and records the
// measurements.
func (l *lab) runFault(ctx context.Context, f Fault) error {
	ctx, cancel := context.WithTimeoutCause(ctx, faultTime, errors.New("the fault timed out"))
	defer cancel()
	before := len(l.report.Violations)
	if err := l.measureVisible(ctx, f.Number); err != nil {
		return err
	}
	hung, err := l.hang(ctx)
	if err != nil {
		return err
	}
	l.scrape(ctx)
	missingBefore := l.missing()
	l.mu.Lock()
	l.windows = append(l.windows, window{fault: f, began: l.now()})
	l.mu.Unlock()

	began := time.Now()
	ends := make(chan hangEnd, len(hung))
	for _, h := range hung {
		l.spawn(func() { ends <- h.end(began) })
	}
	churned := make(chan struct{})
	l.spawn(func() {
		defer close(churned)
		if f.Lasts() > churnAfter && Pause(ctx, churnAfter) == nil {
			l.churn(ctx, &f)
		}
	})
	if err := l.inject(ctx, &f); err != nil {
		return err
	}
	lasted := time.Since(began)
	healed, err := l.heal(ctx)
	if err != nil {
		return err
	}
	// The routes of a restarted node can work before all of its clients have set up their sessions.
	if err := l.awaitClients(ctx, slices.Collect(maps.Keys(l.roleClients))); err != nil {
		return err
	}
	<-churned
	l.report.Heal.Add(healed.all())
	l.mu.Lock()
	l.windows[len(l.windows)-1].ended = l.now()
	l.mu.Unlock()
	for _, h := range hung {
		l.hangs.forget(h.token)
	}
	calls := l.checkHung(ctx, &f, lasted, ends, len(hung))
	l.verify(ctx)
	l.scrape(ctx)
	late := time.Duration(l.late.Swap(0))
	l.report.Late.Add(late)
	l.withLedger(func(g *ledger) string {
		l.checkLosses()
		was := g.tally.Unanswered
		if now := g.overdue(l.now(), callTimeout); now > was {
			return fmt.Sprintf("%d calls got no reply within %v", now-was, callTimeout)
		}
		return ""
	})
	fmt.Fprintf(l.cfg.Lines,
		"%3d %-20v %6v  healed in %-8v (tables %v, routes %v)  %s  missing %d  timers late by %v%s\n",
		f.Number, &f, Short(lasted),
		Short(healed.all()), Short(healed.tables), Short(healed.routes), calls, l.missing()-missingBefore, Short(late),
		l.newViolations(before))
	return systems.CheckRunning(l.cluster)
}

// newViolations summarizes the violations after the first before, for the
// fault's output line.
func (l *lab) newViolations(before int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.report.Violations) - before; n > 0 {
		return fmt.Sprintf("  %d BROKEN: %s", n, l.report.Violations[before].What)
	}
	return ""
}

func (l *lab) missing() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ledger.tally.Missing
}

// inject applies the fault for its duration, and then reverts it.
func (l *lab) inject(ctx context.Context, f *Fault) error {
	p := l.processes[f.Side[0]]
	switch f.Kind {
	case KillOne:
		if err := systems.CheckRunning(l.cluster); err != nil { // the restart would hide a crash
			return err
		}
		l.lossCounters.ended(p.name)
		p.deaths.Add(1)
		l.cluster.End(p.node, syscall.SIGKILL, 0)
		if err := Pause(ctx, f.Lasts()); err != nil {
			return err
		}
		return l.cluster.Restart(p.node)
	case StopOne:
		if err := l.cluster.Pause(p.node); err != nil {
			return err
		}
		err := Pause(ctx, f.Lasts())
		return errors.Join(err, l.cluster.Resume(p.node))
	}
	for i, d := range f.Phases {
		act := netns.Restore
		if i%2 == 0 {
			act = func() error { return cut(f.Cuts(l.cfg.Nodes)) }
		}
		if err := act(); err != nil {
			return err
		}
		if err := Pause(ctx, d); err != nil {
			return err
		}
	}
	return netns.Restore()
}

// scrape reads the metrics of all nodes. A node that does not respond keeps its
// previous values.
func (l *lab) scrape(ctx context.Context) {
	for _, p := range l.processes {
		if text, err := l.cluster.Get(ctx, p.node, l.cluster.System.Metrics); err == nil {
			c := parseMetrics(string(text))
			l.lossCounters.scraped(p.name, c)
			if n := c["kleeblatt_gossip_alarms_total"]; n > l.alarms {
				l.alarms = n
				l.violation("%s reported %d inconsistencies between tables", p.name, n)
			}
		}
	}
}

// hung is a call that the callee holds open until its token is forgotten.
type hung struct {
	from, to int
	token    string
	over     chan struct{} // closed when the call has ended, after err and at are set
	err      error
	at       time.Time
}

type hangEnd struct {
	*hung
	after time.Duration
}

// hang starts a held call for each ordered pair of nodes.
func (l *lab) hang(ctx context.Context) (all []*hung, err error) {
	for i := range l.processes {
		for j := range l.processes {
			if i == j {
				continue
			}
			h, err := l.hangOne(ctx, i, j)
			if err != nil {
				return nil, fmt.Errorf("a call from %s to %s: %w", nodeName(i), nodeName(j), err)
			}
			all = append(all, h)
		}
	}
	return all, nil
}

// hangOne starts a held call from node i to node j, and waits until it reaches
// the callee. No fault is active, so a failure before that is a violation. The
// call is then retried.
func (l *lab) hangOne(ctx context.Context, i, j int) (*hung, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout,
		errors.New("the call neither reached the callee nor failed"))
	defer cancel()
	for {
		s := l.roleClients["prober"][i].now.Load()
		if s == nil {
			return nil, errors.New("no client")
		}
		h := &hung{from: i, to: j, token: l.token(), over: make(chan struct{})}
		came := l.hangs.expect(h.token).came
		call, err := s.StartCall(ctx, hangOf(nodeName(j)), client.Args(h.token), nil)
		if err != nil {
			return nil, err
		}
		l.spawn(func() {
			defer close(h.over)
			_, h.err = call.Next(context.Background())
			h.at = time.Now()
		})
		select {
		case <-came:
			return h, nil
		case <-h.over:
			l.violation(
				"a call from %s to %s failed before it reached the callee, although no fault separates them: %v",
				nodeName(i), nodeName(j), h.err)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		l.hangs.forget(h.token)
		if err := Pause(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// end waits for the call to end, and returns the time from began until then.
func (h *hung) end(began time.Time) hangEnd {
	<-h.over
	return hangEnd{h, h.at.Sub(began)}
}

// checkHung checks the outcome of the n held calls, and returns a summary of
// those that crossed the fault.
func (l *lab) checkHung(ctx context.Context, f *Fault, lasted time.Duration, ends <-chan hangEnd, n int) string {
	timeout := time.NewTimer(callTimeout)
	defer timeout.Stop()
	across := &Figure{}
	for range n {
		select {
		case e := <-ends:
			l.checkHungEnd(f, lasted, e, across)
		case <-timeout.C:
			l.violation("a call that was in flight at fault %d got no reply", f.Number)
			return "calls without a reply"
		case <-ctx.Done():
			return ""
		}
	}
	if len(across.all) == 0 {
		return "no call failed"
	}
	text := fmt.Sprintf("%d calls failed after %v to %v", len(across.all), Short(across.Of(0)), Short(across.Of(1)))
	if len(l.slow) > 0 {
		text += fmt.Sprintf(" (late: %s)", strings.Join(l.slow, ", "))
		l.slow = nil
	}
	return text
}

func (l *lab) checkHungEnd(f *Fault, lasted time.Duration, e hangEnd, across *Figure) {
	var refusal *client.Error
	failed := errors.As(e.err, &refusal)
	victimCalls := (f.Kind == KillOne || f.Kind == StopOne) && f.has(e.from)
	switch {
	case victimCalls: // the caller's own node was killed or stopped
	case failed && !f.Touches(e.from, e.to):
		l.violation("an in-flight call from %s to %s failed although no fault separates them: %v",
			nodeName(e.from), nodeName(e.to), refusal)
	case failed:
		across.Add(e.after)
	case e.err != nil:
		l.violation("an in-flight call from %s to %s ended with its session: %v",
			nodeName(e.from), nodeName(e.to), e.err)
	case f.Kind == KillOne && f.has(e.to):
		l.violation("a call from %s to %s returned a result although the callee's node was killed",
			nodeName(e.from), nodeName(e.to))
	}
	if victimCalls || !f.Severs(e.from, e.to) {
		return
	}
	figure := &l.report.CutError
	switch {
	case f.Kind == KillOne:
		figure = &l.report.KillError
	case f.Kind == Flap || (!failed && lasted < detectionTime): // the partition may be too short to be detected
		return
	}
	figure.Add(e.after)
	if e.after > figure.P99 {
		l.slow = append(l.slow, fmt.Sprintf("%s to %s %v", nodeName(e.from), nodeName(e.to), Short(e.after)))
	}
}

// freshRoute is a subscription or registration that was created during a fault.
type freshRoute struct {
	fault int
	route
	remove func(ctx context.Context) error
}

// churn creates a subscription and a registration on each running node, and
// removes old ones. A new route must work immediately from its own node.
func (l *lab) churn(ctx context.Context, f *Fault) {
	for i, p := range l.processes {
		s := l.roleClients["fresh"][i].now.Load()
		prober := l.roleClients["prober"][i].now.Load()
		if s == nil || prober == nil || (f.has(i) && (f.Kind == KillOne || f.Kind == StopOne)) {
			continue
		}
		uri := fmt.Sprintf("lab.new.f%d.%s", f.Number, p.name)
		err := l.add(ctx, s, f.Number, uri)
		for _, kind := range []routeKind{toCallee, toSubscriber} {
			r := route{kind, i, uri}
			if err == nil && !l.works(ctx, prober, r) && s.ctx.Err() == nil && prober.ctx.Err() == nil {
				l.violation("%v does not work on its own node right after it was acknowledged", r)
			}
		}
		if err == nil {
			err = l.removeOld(ctx, s, f.Number)
		}
		if err != nil && s.ctx.Err() == nil && ctx.Err() == nil {
			l.violation("%s cannot change its subscriptions or registrations: %v", s.name, err)
		}
	}
}

func (l *lab) add(ctx context.Context, s *session, fault int, uri string) error {
	var fresh []freshRoute
	for _, kind := range []routeKind{toSubscriber, toCallee} {
		r := route{kind, s.at.node, uri}
		remove, err := l.grant(ctx, s, r)
		if err != nil {
			return err
		}
		fresh = append(fresh, freshRoute{fault, r, remove})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.ctx.Err() == nil {
		l.fresh[s] = append(l.fresh[s], fresh...)
	}
	return nil
}

func (l *lab) removeOld(ctx context.Context, s *session, fault int) error {
	l.mu.Lock()
	var old []freshRoute
	l.fresh[s] = slices.DeleteFunc(l.fresh[s], func(r freshRoute) bool {
		if r.fault > fault-keptFaults {
			return false
		}
		old = append(old, r)
		return true
	})
	l.mu.Unlock()
	for _, r := range old {
		if err := r.remove(ctx); err != nil {
			return err
		}
		if r.kind == toCallee {
			l.mu.Lock()
			l.removed = append(l.removed, r.uri)
			l.mu.Unlock()
		}
	}
	return nil
}
