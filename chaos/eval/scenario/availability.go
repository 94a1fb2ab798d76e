package scenario

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

const (
	// visitors is the number of clients that repeatedly connect and leave, as in
	// the paper.
	visitors = 10
	// attemptTimeout is the time after which an attempt counts as failed, as in
	// the paper.
	attemptTimeout = time.Second
)

// literalAvailability reproduces the paper's experiment, in which clients only
// open and close sessions. The first kill comes after a sixth of the run, and
// the others follow every twelfth.
func literalAvailability(ctx context.Context, l *lab) error {
	var t *tally
	err := l.underKills(ctx, l.cell.For/6, l.cell.For/12, false, func(ctx context.Context, all *tally) {
		t = all
		l.visit(ctx, t, time.Second, false)
	})
	l.figure("connects that failed because the second was over", float64(t.late()), "", len(t.of["connect"]))
	return err
}

// underKills runs load while nodes are killed, and records the resulting
// figures. See kills for first, period and both.
func (l *lab) underKills(
	ctx context.Context,
	first, period time.Duration,
	both bool,
	load func(context.Context, *tally),
) error {
	t := l.newTally()
	watching, stopWaiting := context.WithCancel(ctx)
	l.spawn(func() { l.watch(watching, func(systems.Memory) {}) })
	load(ctx, t)
	// Stop half a period early, so that the effects of the last kill are
	// measured.
	faults, err := l.kills(ctx, first, period, l.cell.For-period/2, both)
	if err == nil {
		err = l.pauseUntil(ctx, l.cell.For+2*attemptTimeout)
	}
	stopWaiting()
	l.wg.Wait()
	l.figure("kills", float64(len(faults)), "", len(faults))
	t.figures(faults)
	return err
}

// visit starts the clients that connect once per period, spread evenly over it.
// If asks is true, they also subscribe and register.
func (l *lab) visit(ctx context.Context, t *tally, period time.Duration, asks bool) {
	first := l.clients
	l.clients += visitors
	for c := range visitors {
		r := l.newRand(uint64(c) + 1)
		number := first + c + 1
		l.spawn(func() {
			// An attempt may outlast the period, and must not delay the next one.
			l.every(ctx, period*time.Duration(c)/visitors, period, l.until, func(k int) {
				cfg := l.balanced(r)
				l.spawn(func() { l.visitOnce(ctx, t, cfg, number, k, asks) })
			})
			l.report(number)
		})
	}
}

// visitOnce opens and closes a session. If asks is true, it also subscribes and
// registers.
func (l *lab) visitOnce(ctx context.Context, t *tally, cfg client.Config, c, k int, asks bool) {
	at := l.now()
	s, ms, err := l.dial(ctx, cfg)
	node := 0
	if err == nil {
		node = l.node(s.URL())
		defer s.Close()
	}
	t.add(c, node, "connect", at, ms, err == nil)
	w, _ := s.(wampClient)
	if !asks {
		return
	}
	for what, ask := range map[string]func(context.Context, string) error{
		"subscribe": func(ctx context.Context, uri string) error {
			_, err := w.Subscribe(ctx, uri, wamp.Exact, func(client.Event) {})
			return err
		},
		"register": func(ctx context.Context, uri string) error {
			_, err := w.Register(ctx, uri, nil, nothing)
			return err
		},
	} {
		if err != nil { // without a session, the request counts as failed
			t.add(c, 0, what, at, ms, false)
			continue
		}
		at := l.now()
		took, err := timed(ctx, func(ctx context.Context) error {
			return ask(ctx, fmt.Sprintf("scenario.visit.%d.%d", c, k))
		})
		t.add(c, node, what, at, took, err == nil)
	}
}

// dial opens a session within attemptTimeout.
func (l *lab) dial(ctx context.Context, cfg client.Config) (s pubsubClient, ms float64, err error) {
	ms, err = timed(ctx, func(ctx context.Context) error {
		s, err = l.openClient(ctx, cfg)
		return err
	})
	return s, ms, err
}

// timed runs f with attemptTimeout, and returns its duration in milliseconds.
func timed(ctx context.Context, f func(context.Context) error) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	began := time.Now()
	err := f(ctx)
	return since(began), err
}
