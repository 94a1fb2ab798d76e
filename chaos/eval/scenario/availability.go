package scenario

import (
	"context"
	"time"

	"kleeblatt/internal/client"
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
	t := l.newTally()
	l.visit(ctx, t)

	// Stop half a period early, so that the effects of the last kill are measured.
	period := l.cell.Duration / 12
	faults, err := l.kills(ctx, l.cell.Duration/6, period, l.cell.Duration-period/2)
	if err == nil {
		err = l.pauseUntil(ctx, l.cell.Duration+2*attemptTimeout)
	}
	l.wg.Wait()

	l.figure("kills", float64(len(faults)), "", len(faults))
	t.figures(faults)
	l.figure("connects that failed because the second was over", float64(t.late()), "", len(t.of["connect"]))
	return err
}

// visit starts the clients that connect once per second, spread evenly over it.
func (l *lab) visit(ctx context.Context, t *tally) {
	l.clients = visitors
	for c := range visitors {
		r := l.newRand(uint64(c) + 1)
		l.spawn(func() {
			// An attempt may outlast the second, and must not delay the next one.
			l.every(ctx, time.Second*time.Duration(c)/visitors, time.Second, l.cell.Duration, func(int) {
				cfg := l.balanced(r)
				l.spawn(func() { l.visitOnce(ctx, t, cfg, c+1) })
			})
			l.report(c + 1)
		})
	}
}

// visitOnce opens and closes a session.
func (l *lab) visitOnce(ctx context.Context, t *tally, cfg client.Config, c int) {
	at := l.now()
	s, ms, err := l.dial(ctx, cfg)
	node := 0
	if err == nil {
		node = l.node(s.URL())
		defer s.Close()
	}
	t.add(c, node, "connect", at, ms, err == nil)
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
