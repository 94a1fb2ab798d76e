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
	// apartSwaps is the number of subscriptions that are added during the
	// partition, and also the number removed, for 100,000 changes in total.
	apartSwaps = 50_000
	// apartSessions is the number of subscribing sessions per node, and
	// apartInFlight the number of requests that each has in flight.
	apartSessions, apartInFlight = 16, 64
	// apartSample is the number of subscriptions that are probed for each pair of
	// nodes after the heal.
	apartSample = 100
	// apartTime bounds each phase: the initial subscriptions, the changes, and
	// the convergence of the tables.
	apartTime = 45 * time.Second
	// pollInterval is the interval between checks whether a change has reached
	// another node.
	pollInterval = 20 * time.Millisecond
)

// divided is the state of the long-partition scenario.
type divided struct {
	*lab
	parts    [][]int
	sessions [][]*divider     // by node
	senders  []*client.Client // one per node
	refused  atomic.Int64
}

// apart partitions the cluster in two, changes subscriptions on each side that
// accepts changes, and measures how long the tables take to converge after the
// heal.
func apart(ctx context.Context, l *lab) error {
	d := &divided{lab: l, parts: make([][]int, 2)}
	defer d.close()
	// The bootstrap node, which is usually the leader, stays in the majority, so
	// that the result does not depend on an election.
	larger := l.cell.Nodes/2 + 1
	for i := range l.cell.Nodes {
		d.parts[i/larger] = append(d.parts[i/larger], i)
	}
	if err := d.open(ctx); err != nil {
		return err
	}
	cut := time.Now()
	l.raw.Add(raw.Row{Kind: raw.Fault, T: l.now(), What: "cut in two"})
	if err := l.net.Cut(d.parts...); err != nil {
		return err
	}
	if err := d.swap(ctx, apartSwaps, true); err != nil {
		return err
	}
	l.figure("time of 100,000 changes while cut", time.Since(cut).Seconds(), "s", 2*apartSwaps)
	l.figure("subscriptions that one side refused, and the other one granted",
		float64(d.refused.Load()), "", apartSwaps)
	routes := d.routes()
	for _, s := range slices.Concat(d.sessions...) {
		d.spawn(s.readEvents) // also replies to the nodes' pings
	}
	if err := task.Pause(ctx, time.Until(cut.Add(l.cell.For))); err != nil {
		return err
	}
	l.figure("apart for", time.Since(cut).Seconds(), "s", 1)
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
	began := time.Now()
	d.raw.Add(raw.Row{Kind: raw.Fault, T: d.now(), What: "mended"})
	if err := d.net.Mend(); err != nil {
		return err
	}
	if err := d.equal(ctx, routes); err != nil {
		return err
	}
	d.figure("equal again after the heal", time.Since(began).Seconds(), "s", 1)
	after, err := d.sent(ctx)
	if err != nil {
		return err
	}
	d.figure("bytes between nodes for it", after.bytes()-before.bytes(), "bytes", 1)
	if used := (d.cluster.CPUs() - cpu).Seconds(); used > 0 {
		d.figure("processor time for it, all nodes", used, "s", d.cell.Nodes)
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
		for k := range apartSessions {
			b, err := o.Open(ctx, i, client.BareOptions{})
			if err != nil {
				return err
			}
			name := fmt.Sprintf("scenario.apart.%d.%d", i, k)
			d.sessions[i] = append(d.sessions[i], &divider{b: b, name: name, came: map[uint64]chan struct{}{}})
		}
	}
	return d.swap(ctx, apartSwaps, false)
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
	ctx, cancel := context.WithTimeoutCause(ctx, apartTime,
		fmt.Errorf("%d subscriptions took more than %v", count, apartTime))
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
		for ; inFlight < apartInFlight && begun < count && d.refused == 0; inFlight++ {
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

// routes returns a probe from each node to each node of the other side. A probe
// blocks until events reach both old and new subscriptions.
func (d *divided) routes() (all []func(context.Context)) {
	for side, part := range d.parts {
		for number, from := range d.parts[1-side] {
			for _, to := range part {
				all = append(all, d.route(from, to, number))
			}
		}
	}
	return all
}

// equal waits until all routes work and all nodes report the same table digest.
func (d *divided) equal(ctx context.Context, routes []func(context.Context)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, apartTime,
		fmt.Errorf("the tables are not equal %v after the heal", apartTime))
	defer cancel()
	var all sync.WaitGroup
	for _, r := range routes {
		all.Go(func() { r(ctx) })
	}
	all.Wait()
	task.Until(ctx, pollInterval, func() bool { return scrape.EqualTables(systems.Views(ctx, d.cluster)) == nil })
	return context.Cause(ctx)
}

// route samples subscriptions on node to, from oldest to newest. The returned
// function publishes to each from node from until an event arrives. number
// offsets the sample, so that different senders probe different subscriptions.
func (d *divided) route(from, to, number int) func(context.Context) {
	type tried struct {
		topic string
		came  chan struct{}
	}
	var all []tried
	for k := range apartSample {
		s := d.sessions[to][k%apartSessions]
		h := s.holds[min(k*len(s.holds)/(apartSample-1)+number, len(s.holds)-1-number)]
		came := make(chan struct{}, 1)
		s.came[h.id] = came
		all = append(all, tried{h.topic, came})
	}
	return func(ctx context.Context) {
		for _, r := range all {
			task.Resend(ctx, pollInterval, r.came, func() error {
				d.senders[from].Publish(ctx, r.topic, client.Payload{}, nil) // a failure is retried
				return nil
			})
		}
	}
}
