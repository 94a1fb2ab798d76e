package plain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/lab/figure"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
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

// Play calls inject, which applies the fault and lifts it, and waits for the cluster to heal. It
// returns a summary in one line. An error means that later scenes would prove nothing.
func (w *Workload) Play(ctx context.Context, f Fault, inject func() error) (summary string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, f.Lasts+checkTime, errors.New("the scene timed out"))
	defer cancel()

	violationsBefore := w.violationCount()
	if err := w.measureVisible(ctx, f.Number); err != nil {
		return "", err
	}
	hung, err := w.hang(ctx)
	if err != nil {
		return "", err
	}
	w.scrape(ctx)
	missingBefore := w.missing()
	w.openWindow(f)

	began := time.Now()
	ends := make(chan hangEnd, len(hung))
	for _, h := range hung {
		w.spawn(func() { ends <- h.end(began) })
	}
	churned := make(chan struct{})
	w.spawn(func() {
		defer close(churned)
		if f.Lasts > churnAfter && task.Pause(ctx, churnAfter) == nil {
			w.churn(ctx, &f)
		}
	})
	if err := inject(); err != nil {
		return "", err
	}
	lasted := time.Since(began)

	healed, err := w.heal(ctx)
	if err != nil {
		return "", err
	}
	// The routes of a restarted node can work before all of its clients have set up their sessions.
	if err := w.awaitClients(ctx, slices.Collect(maps.Keys(w.roleClients))); err != nil {
		return "", err
	}
	<-churned
	w.report.Heal.Add(healed.all())
	w.closeWindow()

	for _, h := range hung {
		w.hangs.forget(h.token)
	}
	calls := w.checkHung(ctx, &f, lasted, ends, len(hung))
	w.verify(ctx)
	w.scrape(ctx)
	w.checkLedger()
	late := time.Duration(w.late.Swap(0))
	w.report.Late.Add(late)

	return fmt.Sprintf("healed in %-8v (tables %v, routes %v)  %s  missing %d  timers late by %v%s",
		figure.Short(healed.all()), figure.Short(healed.tables), figure.Short(healed.routes), calls,
		w.missing()-missingBefore, figure.Short(late), w.newViolations(violationsBefore)), nil
}

// openWindow begins the period in which f may affect clients.
func (w *Workload) openWindow(f Fault) {
	if f.Kills {
		victim := w.processes[f.Side[0]]
		w.lossCounters.ended(victim.name)
		victim.deaths.Add(1)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.windows = append(w.windows, window{fault: f})
}

func (w *Workload) closeWindow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.windows[len(w.windows)-1].ended = w.now()
}

// checkLedger reports the losses and the unanswered calls that are new.
func (w *Workload) checkLedger() {
	w.withLedger(func(g *ledger) string {
		w.checkLosses()
		was := g.tally.Unanswered
		if now := g.overdue(w.now(), callTimeout); now > was {
			return fmt.Sprintf("%d calls got no reply within %v", now-was, callTimeout)
		}
		return ""
	})
}

func (w *Workload) violationCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.report.Violations)
}

// newViolations summarizes the violations after the first before, for the
// fault's output line.
func (w *Workload) newViolations(before int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.report.Violations) - before; n > 0 {
		return fmt.Sprintf("  %d BROKEN: %s", n, w.report.Violations[before].What)
	}
	return ""
}

func (w *Workload) missing() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ledger.tally.Missing
}

// scrape reads the metrics of all nodes. A node that does not respond keeps its
// previous values.
func (w *Workload) scrape(ctx context.Context) {
	for _, p := range w.processes {
		if text, err := w.cluster.Get(ctx, p.node, w.cluster.System.Metrics); err == nil {
			c := parseMetrics(string(text))
			w.lossCounters.scraped(p.name, c)
			if n := c["kleeblatt_gossip_alarms_total"]; n > w.alarms {
				w.alarms = n
				w.violation("%s reported %d inconsistencies between tables", p.name, n)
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
func (w *Workload) hang(ctx context.Context) (all []*hung, err error) {
	for i := range w.processes {
		for j := range w.processes {
			if i == j {
				continue
			}
			h, err := w.hangOne(ctx, i, j)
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
func (w *Workload) hangOne(ctx context.Context, i, j int) (*hung, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout,
		errors.New("the call neither reached the callee nor failed"))
	defer cancel()
	for {
		s := w.roleClients["prober"][i].now.Load()
		if s == nil {
			return nil, errors.New("no client")
		}
		h := &hung{from: i, to: j, token: w.token(), over: make(chan struct{})}
		came := w.hangs.expect(h.token).came
		call, err := s.StartCall(ctx, hangOf(nodeName(j)), client.Args(h.token), nil)
		if err != nil {
			return nil, err
		}
		w.spawn(func() {
			defer close(h.over)
			_, h.err = call.Next(context.Background())
			h.at = time.Now()
		})
		select {
		case <-came:
			return h, nil
		case <-h.over:
			w.violation(
				"a call from %s to %s failed before it reached the callee, although no fault separates them: %v",
				nodeName(i), nodeName(j), h.err)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		w.hangs.forget(h.token)
		if err := task.Pause(ctx, pollInterval); err != nil {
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
func (w *Workload) checkHung(ctx context.Context, f *Fault, lasted time.Duration, ends <-chan hangEnd, n int) string {
	timeout := time.NewTimer(callTimeout)
	defer timeout.Stop()
	across := &figure.Figure{}
	for range n {
		select {
		case e := <-ends:
			w.checkHungEnd(f, lasted, e, across)
		case <-timeout.C:
			w.violation("a call that was in flight at fault %d got no reply", f.Number)
			return "calls without a reply"
		case <-ctx.Done():
			return ""
		}
	}
	if across.Len() == 0 {
		return "no call failed"
	}
	text := fmt.Sprintf("%d calls failed after %v to %v",
		across.Len(), figure.Short(across.Of(0)), figure.Short(across.Of(1)))
	if len(w.slow) > 0 {
		text += fmt.Sprintf(" (late: %s)", strings.Join(w.slow, ", "))
		w.slow = nil
	}
	return text
}

func (w *Workload) checkHungEnd(f *Fault, lasted time.Duration, e hangEnd, across *figure.Figure) {
	var refusal *client.Error
	failed := errors.As(e.err, &refusal)
	victimCalls := f.stops(e.from)
	switch {
	case victimCalls: // the caller's own node was killed or stopped
	case failed && !f.touches(e.from, e.to):
		w.violation("an in-flight call from %s to %s failed although no fault separates them: %v",
			nodeName(e.from), nodeName(e.to), refusal)
	case failed:
		across.Add(e.after)
	case e.err != nil:
		w.violation("an in-flight call from %s to %s ended with its session: %v",
			nodeName(e.from), nodeName(e.to), e.err)
	case f.Kills && f.has(e.to):
		w.violation("a call from %s to %s returned a result although the callee's node was killed",
			nodeName(e.from), nodeName(e.to))
	}
	if victimCalls || !f.severs(e.from, e.to) {
		return
	}
	delay := &w.report.CutError
	switch {
	case f.Kills:
		delay = &w.report.KillError
	case f.Flaps || (!failed && lasted < detectionTime): // the partition may be too short to be detected
		return
	}
	delay.Add(e.after)
	if e.after > delay.P99 {
		w.slow = append(w.slow, fmt.Sprintf("%s to %s %v", nodeName(e.from), nodeName(e.to), figure.Short(e.after)))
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
func (w *Workload) churn(ctx context.Context, f *Fault) {
	for i, p := range w.processes {
		s := w.roleClients["fresh"][i].now.Load()
		prober := w.roleClients["prober"][i].now.Load()
		if s == nil || prober == nil || f.stops(i) {
			continue
		}
		uri := fmt.Sprintf("lab.new.f%d.%s", f.Number, p.name)
		err := w.add(ctx, s, f.Number, uri)
		for _, kind := range []routeKind{toCallee, toSubscriber} {
			r := route{kind, i, uri}
			if err == nil && !w.works(ctx, prober, r) && s.ctx.Err() == nil && prober.ctx.Err() == nil {
				w.violation("%v does not work on its own node right after it was acknowledged", r)
			}
		}
		if err == nil {
			err = w.removeOld(ctx, s, f.Number)
		}
		if err != nil && s.ctx.Err() == nil && ctx.Err() == nil {
			w.violation("%s cannot change its subscriptions or registrations: %v", s.name, err)
		}
	}
}

func (w *Workload) add(ctx context.Context, s *session, fault int, uri string) error {
	var fresh []freshRoute
	for _, kind := range []routeKind{toSubscriber, toCallee} {
		r := route{kind, s.at.node, uri}
		remove, err := w.grant(ctx, s, r)
		if err != nil {
			return err
		}
		fresh = append(fresh, freshRoute{fault, r, remove})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.ctx.Err() == nil {
		w.fresh[s] = append(w.fresh[s], fresh...)
	}
	return nil
}

func (w *Workload) removeOld(ctx context.Context, s *session, fault int) error {
	w.mu.Lock()
	var old []freshRoute
	w.fresh[s] = slices.DeleteFunc(w.fresh[s], func(r freshRoute) bool {
		if r.fault > fault-keptFaults {
			return false
		}
		old = append(old, r)
		return true
	})
	w.mu.Unlock()
	for _, r := range old {
		if err := r.remove(ctx); err != nil {
			return err
		}
		if r.kind == toCallee {
			w.mu.Lock()
			w.removed = append(w.removed, r.uri)
			w.mu.Unlock()
		}
	}
	return nil
}
