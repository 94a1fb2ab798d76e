//go:build linux

package main

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/task"
)

const (
	// publishTimeout is how long a publisher retries one publication. It exceeds JetStream's
	// longest election timeout and the silence timeout of the clients, which are both 9 s.
	publishTimeout = 15 * time.Second
	// backlogLimit pauses a saturating load while so many deliveries are outstanding. Otherwise a
	// system could acknowledge faster than it delivers, and overflow its buffers.
	backlogLimit = 50_000
)

// traffic is the clients of a run and their ledger.
type traffic struct {
	cluster *cluster
	load    results.Load
	ledger  ledger.Ledger
	lanes   []lane
	epoch   time.Time // time zero of the ledger

	end          atomic.Int64 // publications that are due before this time are sent
	acknowledged atomic.Int64
	inFlight     atomic.Int64
	delivered    atomic.Int64
	unsent       atomic.Int64
	publishing   sync.WaitGroup
	abort        context.CancelFunc
}

// lane is a publisher with one publication in flight. The lanes of a topic share a connection.
type lane struct {
	*ledger.Publisher
	topic      int
	connection connection
}

// newTraffic connects the publishers. That of topic i is on node i, modulo the number of nodes.
func newTraffic(ctx context.Context, c *cluster) (*traffic, error) {
	t := &traffic{cluster: c, load: c.spec.Load, epoch: time.Now()}
	t.end.Store(math.MaxInt64)
	for topic := range t.load.Topics {
		node := topic % len(c.all)
		connection, err := t.connect(ctx, node)
		if err != nil {
			return nil, err
		}
		for range t.load.InFlight {
			t.lanes = append(t.lanes, lane{t.ledger.AddPublisher(node), topic, connection})
		}
	}
	return t, nil
}

func (t *traffic) now() time.Duration { return time.Since(t.epoch) }

func (t *traffic) sleepUntil(ctx context.Context, at time.Duration) { task.Pause(ctx, at-t.now()) }

// connect opens a client on node. In a partition that heals, a client stays on its side, except in
// the part Moves. In the part DisksSafety it stays too, so that no retry replaces a lost event.
// Otherwise it may fail over.
func (t *traffic) connect(ctx context.Context, node int) (connection, error) {
	addresses := t.cluster.addresses(node)
	spec := t.cluster.spec
	isHealingPartition := spec.Scene == results.Partition || spec.Scene == results.OneKey
	if (isHealingPartition && spec.Part != results.Moves) || spec.Part == results.DisksSafety {
		addresses = addresses[:1]
	}
	return t.cluster.system.connect(ctx, addresses)
}

// subscribe adds a subscriber on node, for one topic or allTopics.
func (t *traffic) subscribe(ctx context.Context, node, topic int) error {
	// A consumer on an isolated server sees no error, so in FileMoving it moves with a publisher.
	var connection connection
	var err error
	if t.cluster.spec.System == results.FileMoving {
		connection = t.lanes[node*t.load.InFlight].connection
	} else {
		connection, err = t.connect(ctx, node)
	}
	if err != nil {
		return err
	}

	publishers := t.ledger.Publishers()
	if topic != allTopics {
		publishers = publishers[topic*t.load.InFlight:][:t.load.InFlight]
	}
	return connection.subscribe(ctx, topic, t.receiver(t.ledger.AddSubscriber(node, publishers)))
}

func (t *traffic) receiver(s *ledger.Subscriber) receiver {
	return receiver{
		event: func(id ledger.ID) {
			s.Deliver(id, t.now())
			t.delivered.Add(1)
		},
		gap: func(reason string, complete bool) { s.Notify(reason, complete, t.now()) },
	}
}

// interval returns the time between the publications of one lane, or 0 for a saturating load.
func (t *traffic) interval() time.Duration {
	if t.load.Rate == 0 {
		return 0
	}
	return time.Duration(len(t.lanes)) * time.Second / time.Duration(t.load.Rate)
}

// start begins to publish, and returns the current time. The lanes are spread evenly over their
// interval, unless they publish in bursts.
func (t *traffic) start(ctx context.Context, bursts bool) time.Duration {
	ctx, t.abort = context.WithCancel(ctx)
	start := t.now()
	for i, lane := range t.lanes {
		first := start
		if !bursts {
			// Consecutive publications go to different topics.
			position := i%t.load.InFlight*t.load.Topics + lane.topic
			first += t.interval() * time.Duration(position) / time.Duration(len(t.lanes))
		}
		t.publishing.Go(func() { t.publish(ctx, lane, first) })
	}
	return start
}

// publish runs one lane. A paced lane keeps its schedule: after a stall, it sends the overdue
// publications at once.
func (t *traffic) publish(ctx context.Context, lane lane, due time.Duration) {
	interval := t.interval()
	for ; ; due += interval {
		if interval == 0 {
			t.awaitCapacity(ctx)
			due = t.now()
		}
		t.sleepUntil(ctx, due)
		end := time.Duration(t.end.Load())
		if due >= end {
			return
		}
		if ctx.Err() != nil {
			if interval > 0 {
				t.unsent.Add(int64((end-due-1)/interval + 1))
			}
			return
		}
		id := lane.Next()
		publishCtx, cancel := context.WithTimeout(ctx, publishTimeout)
		t.inFlight.Add(1)
		outcome := lane.connection.publish(publishCtx, lane.topic, id, encodePayload(id, t.load.Bytes))
		t.inFlight.Add(-1)
		cancel()
		lane.Record(ledger.Publication{Due: due, Done: t.now(), Outcome: outcome})
		if outcome == ledger.Acknowledged {
			t.acknowledged.Add(1)
		}
	}
}

// backlog returns the number of outstanding deliveries of a steady load.
func (t *traffic) backlog() int64 {
	return t.acknowledged.Load()*int64(t.load.Subscribers) - t.delivered.Load()
}

func (t *traffic) awaitCapacity(ctx context.Context) {
	// With large payloads, a quarter of the buffers is less than backlogLimit.
	limit := int64(min(backlogLimit, steadyBufferBytes/4/t.load.Bytes*t.load.Subscribers))
	for t.backlog() > limit && ctx.Err() == nil {
		time.Sleep(5 * time.Millisecond)
	}
}

// stop ends the schedule now, and gives the publishers up to grace for their overdue publications.
// It returns the end of the schedule.
func (t *traffic) stop(grace time.Duration) time.Duration {
	end := t.now()
	t.end.Store(int64(end))
	timer := time.AfterFunc(grace, t.abort)
	defer timer.Stop()
	t.publishing.Wait()
	return end
}
