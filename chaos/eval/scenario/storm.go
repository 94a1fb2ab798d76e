package scenario

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// crowd is a number of concurrent clients, and its share of the run time.
// Larger crowds get more time, because their sessions take longer and some must
// complete.
type crowd struct {
	clients int
	part    float64
}

var crowds = []crowd{{32, 0.14}, {128, 0.16}, {512, 0.25}, {2048, 0.45}}

const (
	// restTime lets the nodes clean up closed sessions between two crowds.
	restTime = 100 * time.Millisecond
	// barrierTime is the timeout in options.x_barrier.
	barrierTime = 10 * time.Second
)

// storm returns a scenario in which clients connect, subscribe to a new topic
// and leave as fast as they can, rotating through the nodes. It runs each crowd
// in turn, and then repeats them with x_barrier if that applies.
func storm(crowds []crowd) func(context.Context, *lab) error {
	return func(ctx context.Context, l *lab) error {
		for _, barrier := range l.barriers() {
			for _, c := range crowds {
				lasts := time.Duration(c.part * float64(l.cell.For) / 2)
				if err := l.stormBy(ctx, c.clients, barrier, lasts); err != nil {
					return err
				}
			}
		}
		l.clients = 1
		l.report(1)
		return nil
	}
}

// barriers returns the x_barrier timeouts to measure, where 0 means no barrier.
// The 2019 design had no such option.
func (l *lab) barriers() []time.Duration {
	if l.hasLinkMetrics() && l.system.Name != "raft-paper" {
		return []time.Duration{0, barrierTime}
	}
	return []time.Duration{0}
}

// churnResult is the outcome of one short session.
type churnResult struct {
	opened, subscribed float64 // ms until WELCOME, and from SUBSCRIBE to SUBSCRIBED
	err                error
}

// churnSessions has each client run short sessions for the given duration. It
// returns when the last session has ended.
func churnSessions(
	ctx context.Context,
	o *client.BareSessionOpener,
	clients int,
	barrier, lasts time.Duration,
) (all []churnResult) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	began := time.Now()
	for c := range clients {
		wg.Go(func() {
			var own []churnResult
			for k := c; time.Since(began) < lasts && ctx.Err() == nil; k += clients {
				own = append(own, churnOnce(ctx, o, c, k, barrier))
			}
			mu.Lock()
			all = append(all, own...)
			mu.Unlock()
		})
	}
	wg.Wait()
	return all
}

// stormBy runs one crowd, whose clients all start at once, and records its
// figures.
func (l *lab) stormBy(ctx context.Context, clients int, barrier, lasts time.Duration) error {
	o, err := client.NewBareSessionOpener(l.anywhere(0))
	if err != nil {
		return err
	}
	before, err := l.traffic(ctx)
	if err != nil {
		return err
	}
	cpu := l.cluster.CPUs()
	own := ownCPU()
	began := time.Now()
	all := churnSessions(ctx, o, clients, barrier, lasts)
	took := time.Since(began).Seconds()
	own = ownCPU() - own
	if err := task.Pause(ctx, restTime); err != nil {
		return err
	}
	used := (l.cluster.CPUs() - cpu).Seconds()
	after, err := l.traffic(ctx)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%d clients: ", clients)
	if barrier > 0 {
		name = fmt.Sprintf("%d clients, barrier: ", clients)
	}
	var opened, subscribed []float64
	for _, p := range all {
		if p.err == nil {
			opened = append(opened, p.opened)
			subscribed = append(subscribed, p.subscribed)
		}
	}
	good := len(subscribed)
	l.figure(name+"failed", 100*float64(len(all)-good)/float64(len(all)), "%", len(all))
	l.figure(name+"processors of the clients were busy", 100*own.Seconds()/took/float64(runtime.NumCPU()), "%",
		runtime.NumCPU())
	point := func(what string, value float64, unit string, n int) {
		l.figure(name+what, value, unit, n)
		curve := what + ", by the number of clients"
		if barrier > 0 {
			curve = what + " with a barrier, by the number of clients"
		}
		l.raw.Add(raw.Row{
			Kind:  raw.Point,
			Name:  curve,
			What:  unit,
			Unit:  "clients",
			X:     float64(clients),
			Value: value,
			Count: n,
		})
	}
	if used > 0 {
		point("sessions per CPU second", float64(good)/used, "1/s", good)
	}
	point("sessions per second", float64(good)/took, "1/s", good)
	if good == 0 {
		return nil
	}
	point("SUBSCRIBED p50", stats.Quantile(subscribed, 0.5), "ms", good)
	point("SUBSCRIBED p99", stats.Quantile(subscribed, 0.99), "ms", good)
	if l.hasLinkMetrics() {
		point("bytes between nodes per session", (after.bytes()-before.bytes())/float64(good), "bytes", good)
	}
	l.figure(name+"WELCOME p50", stats.Quantile(opened, 0.5), "ms", good)
	return nil
}

// churnOnce opens a session, subscribes to a new topic, and closes the session.
func churnOnce(ctx context.Context, o *client.BareSessionOpener, c, k int, barrier time.Duration) (p churnResult) {
	ctx, cancel := context.WithTimeout(ctx, 10*attemptTimeout)
	defer cancel()
	at := time.Now()
	b, err := o.Open(ctx, k, client.BareOptions{ReadBufferBytes: 512})
	if err != nil {
		p.err = err
		return p
	}
	defer b.CloseWithTCPReset() // avoids TIME_WAIT, which would exhaust the local ports
	defer context.AfterFunc(ctx, b.Close)()
	p.opened, at = since(at), time.Now()
	bare.Subscribe(b, fmt.Sprintf("scenario.storm.%d.%d", c, k),
		codec.SubscribeOptions{Match: wamp.Exact, BarrierTimeoutMillis: uint64(barrier.Milliseconds())})
	p.err = bare.Expect(b, wamp.Subscribed, new(codec.Message))
	p.subscribed = since(at)
	return p
}

func since(at time.Time) float64 { return float64(time.Since(at)) / 1e6 }
