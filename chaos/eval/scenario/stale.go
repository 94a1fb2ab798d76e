package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// staleWorkers is the number of concurrent observers. They mostly wait. More
	// of them would measure the cost of table changes, which is the subject of
	// C1.
	staleWorkers = 24
	// visibilityInterval is the interval between the events that detect when a
	// subscription becomes visible.
	visibilityInterval = 200 * time.Microsecond
)

// taus are the delays between SUBSCRIBED on one node and a publication on
// another.
var taus = []time.Duration{
	0, 200 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond,
	10 * time.Millisecond,
	20 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 500 * time.Millisecond,
}

// least is where a delay of 0 is plotted on the logarithmic axis.
const least = 100 * time.Microsecond

// observer is a subscriber on one node and a publisher on the next.
type observer struct {
	number   int
	to, from *client.Client
	marks    chan int // marker events, from a long-established subscription
}

// condition is a setting in which staleness is measured.
type condition struct {
	name    string        // the prefix of its figures
	barrier time.Duration // the x_barrier timeout, or 0
	clients int           // the number of clients that churn sessions meanwhile, as in C1
}

// staleness returns a scenario that measures how long an acknowledged
// subscription takes to reach another node. It measures on idle nodes, then
// with x_barrier if the system supports it, and then under churn from the given
// number of clients, if any.
func staleness(clients int) func(context.Context, *lab) error {
	return func(ctx context.Context, l *lab) error {
		all := []condition{{}}
		if barriers := l.barriers(); len(barriers) > 1 {
			all = append(all, condition{name: "barrier: ", barrier: barriers[1]})
		}
		if clients > 0 {
			all = append(all, condition{name: "under load: ", clients: clients})
		}
		l.clients = len(all)
		for i, c := range all {
			seen, err := l.sample(ctx, i, c, l.cell.For/time.Duration(len(all)))
			if err == nil {
				err = seen.figures(l, c.name)
			}
			if err != nil {
				return fmt.Errorf("%smeasuring staleness: %w", c.name, err)
			}
			l.report(i + 1)
		}
		return nil
	}
}

// sample runs all observers for the given duration. Each part numbers its
// attempts from a different base, so that no topic is reused.
func (l *lab) sample(ctx context.Context, part int, c condition, lasts time.Duration) (*observations, error) {
	seen := &observations{tried: make([]int, len(taus)), missed: make([]int, len(taus))}
	if c.clients > 0 {
		o, err := client.NewBareSessionOpener(l.anywhere(0))
		if err != nil {
			return nil, err
		}
		l.spawn(func() { churnSessions(ctx, o, c.clients, 0, lasts) })
	}
	defer l.wg.Wait()
	return seen, task.Parallel(staleWorkers, staleWorkers, func(w int) error {
		o, err := l.observer(ctx, w, c.barrier)
		if err != nil {
			return err
		}
		defer o.from.Close()
		defer o.to.Close()
		began := time.Now()
		for k := part * partTries; time.Since(began) < lasts && ctx.Err() == nil; k++ {
			o.observe(ctx, k, seen)
		}
		return nil
	})
}

// partTries exceeds the number of attempts that one observer makes in one part.
const partTries = 1_000_000

// observer connects an observer, and waits until its marker subscription has
// reached the publisher's node.
func (l *lab) observer(ctx context.Context, w int, barrier time.Duration) (o *observer, err error) {
	o = &observer{number: w, marks: make(chan int, 1)}
	o.from, err = client.Dial(ctx, l.config((w+1)%l.cell.Nodes))
	if err != nil {
		return nil, err
	}
	cfg := l.config(w % l.cell.Nodes)
	cfg.SubscribeBarrierTimeout = barrier
	o.to, err = client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if _, err = o.to.Subscribe(ctx, o.mark(), wamp.Exact, func(e client.Event) {
		var k int
		if e.Payload.Decode(&k) == nil {
			task.Offer(o.marks, k)
		}
	}); err != nil {
		return nil, err
	}
	return o, task.Resend(ctx, routeEvery, o.marks, func() error {
		_, err := o.from.Publish(ctx, o.mark(), client.Args(-1), nil)
		return err
	})
}

func (o *observer) mark() string { return fmt.Sprint("scenario.mark.", o.number) }

// observe makes attempt k. Each observer cycles through taus and one visibility
// measurement, from a different starting point.
func (o *observer) observe(ctx context.Context, k int, s *observations) {
	topic := fmt.Sprintf("scenario.stale.%d.%d", o.number, k)
	i := (k + o.number) % (len(taus) + 1)
	if i == len(taus) {
		ms, ok, err := o.visible(ctx, topic)
		s.first(ms, ok, err)
		return
	}
	ok, err := o.reaches(ctx, k, topic, taus[i])
	s.one(i, ok, err)
}

// reaches reports whether an event that is published tau after SUBSCRIBED
// arrives. A marker follows on an established topic. Events from one publisher
// arrive in order, so the event was missed if the marker arrives without it. An
// error means that the attempt could not be made.
func (o *observer) reaches(ctx context.Context, k int, topic string, tau time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, tau+attemptTimeout, errors.New("the marker event did not arrive"))
	defer cancel()
	var came atomic.Bool
	u, err := o.to.Subscribe(ctx, topic, wamp.Exact, func(client.Event) { came.Store(true) })
	if err != nil {
		return false, err
	}
	defer u.Unsubscribe(context.WithoutCancel(ctx))
	if tau > 0 {
		task.Pause(ctx, tau)
	}
	if _, err := o.from.Publish(ctx, topic, client.Payload{}, nil); err != nil {
		return false, err
	}
	if _, err := o.from.Publish(ctx, o.mark(), client.Args(k), nil); err != nil {
		return false, err
	}
	for {
		select {
		case mark := <-o.marks:
			if mark == k {
				return came.Load(), nil
			}
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// visible returns how long after SUBSCRIBED the first delivered event was
// published. ok is false if none was delivered.
func (o *observer) visible(ctx context.Context, topic string) (ms float64, ok bool, err error) {
	var first atomic.Int64
	came := make(chan struct{}, 1)
	u, err := o.to.Subscribe(ctx, topic, wamp.Exact, func(e client.Event) {
		var at int64
		if e.Payload.Decode(&at) == nil && first.CompareAndSwap(0, at+1) {
			came <- struct{}{}
		}
	})
	if err != nil {
		return 0, false, err
	}
	defer u.Unsubscribe(ctx)
	began := time.Now()
	for time.Since(began) < attemptTimeout {
		if _, err := o.from.Publish(ctx, topic, client.Args(int64(time.Since(began))), nil); err != nil {
			return 0, false, err
		}
		t := time.NewTimer(visibilityInterval)
		select {
		case <-came:
			t.Stop()
			return float64(first.Load()-1) / 1e6, true, nil
		case <-t.C:
		}
	}
	return 0, false, nil
}

// observations collects the results of all attempts.
type observations struct {
	mu            sync.Mutex
	tried, missed []int     // indexed like taus
	seen          []float64 // ms
	unseen        int
	refused, all  int // failed attempts, which reveal nothing about staleness, and all attempts
}

// one records an event that was published taus[i] after SUBSCRIBED.
func (o *observations) one(i int, ok bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all++
	if err != nil {
		o.refused++
		return
	}
	o.tried[i]++
	if !ok {
		o.missed[i]++
	}
}

// first records the result of a visibility measurement.
func (o *observations) first(ms float64, ok bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all++
	switch {
	case err != nil:
		o.refused++
	case ok:
		o.seen = append(o.seen, ms)
	default:
		o.unseen++
	}
}

// figures records the results, with name as the prefix of each figure.
func (o *observations) figures(l *lab, name string) error {
	if o.tried[0] == 0 {
		return errors.New("nothing was published right after SUBSCRIBED")
	}
	for i, tau := range taus {
		if o.tried[i] > 0 {
			l.raw.Add(raw.Row{
				Kind: raw.Point, Name: name + "an event is missed, by the time since SUBSCRIBED on another node",
				What: "% missed", Unit: "ms (0.1: at once)",
				X: float64(max(tau, least)) / 1e6, Value: o.share(i), Count: o.tried[i],
			})
		}
	}
	for _, at := range []struct {
		i    int
		when string
	}{{0, "right"}, {3, "1 ms"}, {6, "10 ms"}, {9, "100 ms"}} {
		if o.tried[at.i] > 0 {
			l.figure(name+"missed "+at.when+" after SUBSCRIBED", o.share(at.i), "%", o.tried[at.i])
		}
	}
	l.figure(name+"tries for each of these", float64(o.tried[0]), "", o.all)
	l.figure(name+"seen from the other node p50", stats.Quantile(o.seen, 0.5), "ms", len(o.seen))
	l.figure(name+"seen from the other node p99", stats.Quantile(o.seen, 0.99), "ms", len(o.seen))
	l.figure(name+"never seen", float64(o.unseen), "", len(o.seen)+o.unseen)
	l.figure(name+"not tried: SUBSCRIBE or PUBLISH failed", 100*float64(o.refused)/float64(o.all), "%", o.all)
	return nil
}

// share returns the percentage of events missed at taus[i].
func (o *observations) share(i int) float64 { return 100 * float64(o.missed[i]) / float64(o.tried[i]) }
