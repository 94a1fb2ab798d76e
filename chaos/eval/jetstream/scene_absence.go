//go:build linux

package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/task"
)

const (
	// catchUpTimeout bounds the wait for a subscriber that has returned.
	catchUpTimeout = 200 * time.Second
	// groupInterval separates the groups of a run, so that two subscribers do not catch up at the
	// same time.
	groupInterval = 70 * time.Second
	// noticeTime is how long a subscriber stays after it has caught up, in case a gap notice
	// follows the events.
	noticeTime = 3 * time.Second
)

// absenceSeconds are the absences of a group of subscribers, as far as the spec allows. A group
// leaves together.
var absenceSeconds = []int{5, 25, 120, 600}

// absentee is a subscriber that loses its connection for a while. Its client is not changed or
// restarted.
type absentee struct {
	node       int
	joinAt     time.Duration // after the start of the load
	stay       time.Duration // from the first event to the absence
	subscriber *ledger.Subscriber
	absence    ledger.Period
	result     results.AbsenceResult

	mu        sync.Mutex
	firstLive int32          // the first sequence number that is due after the return; 0 before the return
	liveLanes map[int32]bool // the publishers from which such an event has arrived
	liveSince time.Duration  // when the first of them arrived
}

// runAbsence publishes in bursts, which keeps the CPU time of high rates low enough to run beside
// the other scenes.
func runAbsence(ctx context.Context, t *traffic) ([]*results.AbsenceResult, error) {
	// One subscriber stays. Otherwise kleeblatt would stop buffering the topic 90 s after the last
	// one has left, and each result would depend on the other absences of the run.
	if err := t.subscribe(ctx, 1, allTopics); err != nil {
		return nil, err
	}
	absentees := planAbsentees(t)
	start := t.start(ctx, true)
	failures := make([]error, len(absentees))
	var returning sync.WaitGroup
	for i, a := range absentees {
		returning.Go(func() { failures[i] = a.leaveAndReturn(ctx, t, start) })
	}
	returning.Wait()
	t.stop(publishTimeout)

	var all []*results.AbsenceResult
	for _, a := range absentees {
		a.result.Audit = t.ledger.Only(a.subscriber, a.absence).Audit()
		a.result.AcknowledgementLatency = t.ledger.WithoutSubscribers().Timing(a.absence,
			t.cluster.all...).AcknowledgementLatency
		all = append(all, &a.result)
	}
	return all, errors.Join(failures...)
}

// planAbsentees adds the subscribers to the ledger. From one group or seed to the next, each
// absence moves to another node.
func planAbsentees(t *traffic) []*absentee {
	spec := t.cluster.spec
	random := newRandom(spec)
	var absentees []*absentee
	for group := range spec.Load.Subscribers / len(absenceSeconds) {
		joinAt := time.Duration(group) * min(groupInterval, time.Duration(spec.Seconds)*time.Second)
		stay := leadTime + time.Duration(random.Int64N(int64(time.Second)))
		for i, seconds := range absenceSeconds {
			if seconds > spec.Seconds {
				break
			}
			node := (spec.Seed + group + i) % nodeCount
			absentees = append(absentees, &absentee{
				node:       node,
				joinAt:     joinAt,
				stay:       stay,
				subscriber: t.ledger.AddSubscriber(node, t.ledger.Publishers()),
				result:     results.AbsenceResult{Seconds: seconds},
				liveLanes:  map[int32]bool{},
			})
		}
	}
	return absentees
}

// leaveAndReturn subscribes, stays away, and catches up. start is when the load began.
func (a *absentee) leaveAndReturn(ctx context.Context, t *traffic, start time.Duration) error {
	t.sleepUntil(ctx, start+a.joinAt)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	proxy := faultproxy.New(nil)
	defer proxy.Close()
	proxy.Add(listener, "node", t.cluster.addresses(a.node)[0])
	record := t.receiver(a.subscriber)
	receiving := make(chan struct{})
	markReceiving := sync.OnceFunc(func() { close(receiving) })
	to := receiver{gap: record.gap, event: func(id ledger.ID) {
		record.event(id)
		markReceiving()
		a.observe(id, t)
	}}
	// On a busy machine a request may time out, which should not cost the whole run.
	var client connection
	err = task.RetryWithin(ctx, startTimeout, time.Second, func(context.Context) (err error) {
		client, err = t.cluster.system.connect(ctx, []string{listener.Addr().String()})
		if err != nil {
			return err
		}
		err = client.subscribe(ctx, allTopics, to)
		if err != nil {
			client.close()
		}
		return err
	})
	if err != nil {
		return err
	}
	defer client.close()
	// A subscriber that has not received anything has no position to resume from.
	select {
	case <-receiving:
	case <-time.After(startTimeout):
		return errors.New("a subscriber got no event before its absence")
	case <-ctx.Done():
		return ctx.Err()
	}
	task.Pause(ctx, a.stay)

	readmit := proxy.Refuse(faultproxy.All)
	a.absence.Start = t.now()
	task.Pause(ctx, time.Duration(a.result.Seconds)*time.Second)
	a.absence.End = t.now()
	a.mu.Lock()
	a.firstLive = int32((a.absence.End-start)/t.interval()) + 1
	a.mu.Unlock()
	readmit()

	// Each lane's events arrive in order, so the replay is over when every lane has delivered a
	// live event.
	task.Within(ctx, catchUpTimeout, 100*time.Millisecond, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.liveLanes) < len(t.lanes) {
			return false
		}
		a.result.CatchUp = a.liveSince - a.absence.End
		return true
	})
	task.Pause(ctx, noticeTime)
	return nil
}

// observe notes the events that were due after the return.
func (a *absentee) observe(id ledger.ID, t *traffic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.firstLive == 0 || id.Sequence < a.firstLive {
		return
	}
	if len(a.liveLanes) == 0 {
		a.liveSince = t.now()
	}
	a.liveLanes[id.Publisher] = true
}
