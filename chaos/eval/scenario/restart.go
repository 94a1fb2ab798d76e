package scenario

import (
	"context"
	"fmt"
	"math"
	"syscall"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// rushFirst and rushLast are the initial and final connection rates, per
	// second, while a cluster forms.
	rushFirst, rushLast = 10.0, 1000.0
	// rushBytes is the read buffer size of a session that only connects and
	// leaves.
	rushBytes = 512
)

// restarts spends two thirds of the run on a rolling restart, and the rest on a
// cold start of all nodes during a connection storm.
func restarts(ctx context.Context, l *lab) error {
	l.until = l.cell.For * 2 / 3
	t := l.newTally()
	l.visit(ctx, t, 250*time.Millisecond, true)
	l.pairs(ctx, t)
	faults, err := l.roll(ctx)
	l.wg.Wait()
	if err != nil {
		return err
	}
	t.figures(faults)
	return l.rush(ctx)
}

// roll restarts the nodes in order, each after the previous one has rejoined.
// It skips restarts that would begin after the load has ended.
func (l *lab) roll(ctx context.Context) (faults []fault, err error) {
	var took []float64
	late := 0
	period := l.until / time.Duration(l.cell.Nodes+1)
	for node := range l.cell.Nodes {
		if err := l.pauseUntil(ctx, period/2+period*time.Duration(node)); err != nil {
			return faults, err
		}
		if l.now() > l.until.Seconds() {
			break
		}
		faults = append(faults, fault{l.now(), byStop})
		seconds, err := l.replace(ctx, node, syscall.SIGTERM, "restart", 0)
		switch {
		case err != nil:
			return faults, err
		case math.IsInf(seconds, 1):
			late++
		default:
			took = append(took, seconds)
		}
	}
	l.figure("restarts", float64(len(faults)), "", l.cell.Nodes)
	l.figure("restarts after which the node had no part in the cluster for 20 s", float64(late), "", len(faults))
	l.figure("part in the cluster after a restart, median", stats.Quantile(took, 0.5), "s", len(took))
	l.figure("part in the cluster after a restart, longest", stats.Quantile(took, 1), "s", len(took))
	return faults, nil
}

// rush restarts all nodes at once as a new cluster, while clients connect and
// leave at a rising rate.
func (l *lab) rush(ctx context.Context) error {
	o, err := client.NewBareSessionOpener(l.anywhere(0))
	if err != nil {
		return err
	}
	l.clients++
	number := l.clients
	t := l.newTally()
	at := l.now()
	l.raw.Add(raw.Row{Kind: raw.Fault, T: at, What: "all start"})
	if err := l.cluster.Anew(); err != nil {
		return err
	}
	began := time.Now()
	l.spawn(func() { l.formed(ctx, began) })
	r := l.newRand(uint64(number))
	for _, due := range rising(l.cell.For - l.until) {
		if err := task.Pause(ctx, time.Until(began.Add(due))); err != nil {
			return err
		}
		order := r.Perm(l.cell.Nodes)
		l.spawn(func() {
			at := l.now()
			ms, err := timed(ctx, func(ctx context.Context) error { return connectAndLeave(ctx, o, order) })
			t.add(number, 0, "connect while all start", at, ms, err == nil)
		})
	}
	l.wg.Wait()
	t.figures([]fault{{at: at}})
	l.report(number)
	return nil
}

// formed measures how long a cluster that starts under load takes to become
// complete.
func (l *lab) formed(ctx context.Context, began time.Time) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	complete := systems.AwaitReady(ctx, l.cluster) == nil && Complete(ctx, l.cluster) == nil
	l.flag("no complete cluster 60 s after a start under load", !complete)
	if complete {
		l.figure("complete after a start under load", time.Since(began).Seconds(), "s", l.cell.Nodes)
	}
}

// rising returns the times of connections whose rate grows linearly from
// rushFirst to rushLast. Connection k is due when the integral of the rate
// reaches k.
func rising(over time.Duration) (due []time.Duration) {
	t := over.Seconds()
	slope := (rushLast - rushFirst) / t
	for k := range int(t * (rushFirst + rushLast) / 2) {
		at := (math.Sqrt(rushFirst*rushFirst+2*slope*float64(k)) - rushFirst) / slope
		due = append(due, time.Duration(at*float64(time.Second)))
	}
	return due
}

// connectAndLeave opens a session on the first node in order that accepts it,
// and closes it.
func connectAndLeave(ctx context.Context, o *client.BareSessionOpener, order []int) (err error) {
	for _, i := range order {
		var b *client.BareSession
		b, err = o.Open(ctx, i, client.BareOptions{ReadBufferBytes: rushBytes})
		if err == nil {
			b.CloseWithTCPReset() // avoids TIME_WAIT, which would exhaust the local ports
			return nil
		}
		if ctx.Err() != nil {
			break
		}
	}
	return fmt.Errorf("no node accepted a session: %w", err)
}
