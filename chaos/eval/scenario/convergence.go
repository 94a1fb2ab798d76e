package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// swapCount is the number of subscriptions before the partition. As many are added during it,
	// and as many removed.
	swapCount = 10_000
	// sessionsPerNode is the number of subscribing sessions, and swapsInFlight the number of
	// requests that each has in flight.
	sessionsPerNode, swapsInFlight = 2, 256
	// phaseTimeout bounds each phase: the initial subscriptions, the changes, and the convergence
	// of the tables.
	phaseTimeout = 45 * time.Second

	convergenceOffered = "10,000 subscriptions, then a partition with 10,000 new subscriptions and 10,000 removals, on " +
		"the nodes that accept them. The tables have converged when every node's events reach old and new subscriptions on " +
		"each node of the other sides, and all nodes report the same digest of their gossiped tables"
)

// divided is the state of a convergence run.
type divided struct {
	*lab
	parts    [][]int
	sessions [][]*divider     // by node
	senders  []*client.Client // one per node
	refused  atomic.Int64
}

// converge partitions the cluster, changes subscriptions on each side that accepts changes, and
// measures how long the tables take to converge after the heal.
func converge(ctx context.Context, l *lab) error {
	r, err := l.roles(ctx)
	if err != nil {
		return err
	}

	// The leader stays on the largest side, so that the result does not depend on an election.
	sizes := l.cell.Split.Sizes()
	d := &divided{lab: l, parts: l.cell.Split.groups(r, slices.Index(sizes, slices.Max(sizes)))}
	defer d.close()
	if err := d.open(ctx); err != nil {
		return err
	}
	cut := time.Now()
	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), What: "cut", Name: fmt.Sprint(d.parts)})
	if err := l.net.Cut(d.parts...); err != nil {
		return err
	}
	if err := d.swap(ctx, swapCount, true); err != nil {
		return err
	}
	l.figure("time for the changes", time.Since(cut).Seconds(), "s", 2*swapCount)
	l.figure("subscriptions rejected by one side and granted by another",
		float64(d.refused.Load()), "", swapCount)
	routes := d.routes()
	for _, s := range slices.Concat(d.sessions...) {
		d.spawn(s.readEvents) // also replies to the nodes' pings
	}
	if err := task.Pause(ctx, time.Until(cut.Add(l.cell.Duration+l.faultJitter()))); err != nil {
		return err
	}
	l.figure("fault lasted", time.Since(cut).Seconds(), "s", 1)
	return d.heal(ctx, routes)
}

// heal ends the partition, and measures the time, traffic and CPU time until
// the tables are equal.
func (d *divided) heal(ctx context.Context, routes []func(context.Context)) error {
	before, err := d.sent(ctx)
	if err != nil {
		return err
	}
	cpu := d.cluster.CPUs()
	d.raw.Add(raw.Row{Kind: raw.Fault, T: d.now(), What: "mended"})
	if err := d.net.Mend(); err != nil {
		return err
	}

	began := time.Now()
	if err := d.equal(ctx, routes); err != nil {
		return err
	}
	d.figure("convergence time", time.Since(began).Seconds(), "s", 1)
	after, err := d.sent(ctx)
	if err != nil {
		return err
	}
	d.figure("traffic to converge", after.bytes()-before.bytes(), "bytes", 1)
	if used := (d.cluster.CPUs() - cpu).Seconds(); used > 0 {
		d.figure("CPU time to converge", used, "s", d.cell.Nodes)
	}
	return nil
}

// open creates the sessions and the subscriptions that exist before the
// partition.
func (d *divided) open(ctx context.Context) error {
	o, err := client.NewBareSessionOpener(d.anywhere(0))
	if err != nil {
		return err
	}
	d.sessions = make([][]*divider, d.cell.Nodes)
	for i := range d.cell.Nodes {
		c, err := client.Dial(ctx, d.config(i))
		if err != nil {
			return err
		}
		d.senders = append(d.senders, c)
		for k := range sessionsPerNode {
			b, err := o.Open(ctx, i, client.BareOptions{})
			if err != nil {
				return err
			}
			name := fmt.Sprintf("scenario.apart.%d.%d", i, k)
			d.sessions[i] = append(d.sessions[i], &divider{b: b, name: name, came: map[uint64]chan struct{}{}})
		}
	}
	return d.swap(ctx, swapCount, false)
}

func (d *divided) close() {
	for _, s := range slices.Concat(d.sessions...) {
		s.b.Close()
	}
	d.wg.Wait()
	task.CloseAll(d.senders)
}

// swap adds count subscriptions across all sessions. If ends is true, it
// removes an old one for each. Subscriptions that one side rejects are
// reassigned to the other sessions.
func (d *divided) swap(ctx context.Context, count int64, ends bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, phaseTimeout,
		fmt.Errorf("%d subscriptions took more than %v", count, phaseTimeout))
	defer cancel()
	willing := slices.Concat(d.sessions...)
	var left atomic.Int64
	for left.Store(count); left.Load() > 0; {
		willing = slices.DeleteFunc(willing, func(s *divider) bool { return s.refused > 0 })
		if len(willing) == 0 { // both sides rejected requests, perhaps during an election, so retry with all
			willing = slices.Concat(d.sessions...)
		}
		share := (left.Load() + int64(len(willing)) - 1) / int64(len(willing))
		shares := make([]int64, len(willing))
		for i := range shares {
			shares[i] = min(share, left.Load())
			left.Add(-shares[i])
		}
		err := task.Parallel(len(willing), len(willing), func(i int) error {
			s := willing[i]
			defer context.AfterFunc(ctx, s.b.Close)()
			err := s.swap(int(shares[i]), ends)
			left.Add(int64(s.refused))
			d.refused.Add(int64(s.refused))
			return err
		})
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// divider is a session that holds and replaces subscriptions.
type divider struct {
	b       *client.BareSession
	name    string
	next    int
	holds   []held // oldest first
	refused int
	came    map[uint64]chan struct{} // signals an event, by the ID of a probed subscription
}

// held is a subscription.
type held struct {
	id    uint64
	topic string
}

// swap adds count subscriptions and, if ends is true, removes the oldest one
// for each. It stops at the first rejection, and sets d.refused to the number
// that it did not get.
func (d *divider) swap(count int, ends bool) error {
	asked := map[uint64]string{}
	begun := 0
	inFlight := 0
	d.refused = 0
	var m codec.Message
	for {
		for ; inFlight < swapsInFlight && begun < count && d.refused == 0; inFlight++ {
			begun++
			d.next++
			topic := fmt.Sprint(d.name, ".", d.next)
			id, err := bare.Subscribe(d.b, topic, codec.SubscribeOptions{Match: wamp.Exact})
			if err != nil {
				return err
			}
			asked[id] = topic
		}
		if inFlight == 0 {
			d.refused += count - begun
			return nil
		}
		if err := d.b.FlushAndReceive(&m); err != nil {
			return err
		}
		switch m.Type {
		case wamp.Subscribed:
			d.holds = append(d.holds, held{m.ID, asked[m.Request]})
			if !ends {
				inFlight--
				continue
			}
			bare.Unsubscribe(d.b, d.holds[0].id)
			d.holds = d.holds[1:]
		case wamp.Unsubscribed:
			inFlight--
		case wamp.Error:
			d.refused++
			inFlight--
		}
	}
}

// readEvents signals the events of probed subscriptions until the session ends.
func (d *divider) readEvents() {
	var m codec.Message
	for d.b.Receive(&m) == nil {
		if came := d.came[m.Request]; m.Type == wamp.Event && came != nil {
			task.Offer(came, struct{}{})
		}
	}
}

// routes returns a probe for each node. It blocks until that node's events reach old and new
// subscriptions on every node of the other sides.
func (d *divided) routes() (all []func(context.Context)) {
	for side, part := range d.parts {
		others := slices.Concat(slices.Delete(slices.Clone(d.parts), side, side+1)...)
		for _, from := range part {
			all = append(all, d.route(from, others))
		}
	}
	return all
}

// equal waits until all routes work and all nodes report the same table digest.
func (d *divided) equal(ctx context.Context, routes []func(context.Context)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, phaseTimeout,
		fmt.Errorf("the tables are not equal %v after the heal", phaseTimeout))
	defer cancel()
	var all sync.WaitGroup
	for _, r := range routes {
		all.Go(func() { r(ctx) })
	}
	all.Wait()
	task.Until(ctx, routeEvery, func() bool { return scrape.EqualTables(systems.Views(ctx, d.cluster)) == nil })
	return context.Cause(ctx)
}

// route samples the oldest and the newest subscriptions of the sessions on other nodes. The
// returned function publishes to one after the other until an event arrives. Only one probe per
// node is thus repeated while the links are down, which keeps the probes' share of the traffic
// small.
func (d *divided) route(from int, others []int) func(context.Context) {
	type sample struct {
		topic string
		came  chan struct{}
	}
	var samples []sample
	for _, to := range others {
		for _, s := range d.sessions[to] {
			// Each sender has subscriptions of its own.
			for _, h := range []held{s.holds[len(s.holds)-1-from], s.holds[from]} {
				came := make(chan struct{}, 1)
				s.came[h.id] = came
				samples = append(samples, sample{h.topic, came})
			}
		}
	}

	return func(ctx context.Context) {
		for _, s := range samples {
			task.Resend(ctx, routeEvery, s.came, func() error {
				publishAndForget(ctx, d.senders[from], s.topic, client.Payload{}) // a failure is retried
				return nil
			})
		}
	}
}
