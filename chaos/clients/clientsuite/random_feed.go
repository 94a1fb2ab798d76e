package clientsuite

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

const (
	maxFeedEventBytes    = 3500_000
	maxFeedRate          = 100_000 // events per second, which is more than an adapter can take
	maxFeedSubscriptions = 10_000

	// A burst lasts for stepsPerBurst steps, and ends earlier at either limit. All bursts together
	// stay below a client's limit on unacknowledged publications.
	stepsPerBurst  = 40
	maxBurstEvents = 800
	maxBurstBytes  = maxFeedEventBytes

	// subscriptionsPerSample awaited subscriptions measure the cost of one.
	subscriptionsPerSample = 5
	subscriptionsPerWave   = 2000
)

// A feed is a writer, and on another node a reader and its twin without keep. The writer also
// subscribes to its own topic, and the reader to many quiet ones.
//
// Running at full rate all the time would starve the other runs. So the writer sends three bursts:
// one before a fault of its own line, one around a fault of the reader's, and one in the scene's
// outage or when the reader's node drains.
type feed struct {
	app                             *application
	run                             *randomRun
	eventBytes, rate, subscriptions int

	writer, reader *randomObject
	quietTopics    []string

	step          int
	dueEvents     map[int]int // by step
	turns         []*line     // the lines whose faults are still to come
	hasSceneBurst bool
}

func newFeed(a *application) *feed {
	random := a.run.random
	return &feed{
		app: a, run: a.run, dueEvents: map[int]int{},
		eventBytes:    pickMagnitude(random, 10, maxFeedEventBytes),
		rate:          pickMagnitude(random, 10, maxFeedRate),
		subscriptions: pickMagnitude(random, 1, maxFeedSubscriptions),
	}
}

func (f *feed) String() string {
	return fmt.Sprintf(
		"feed: %d events of %d bytes per second, %d subscriptions",
		f.rate,
		f.eventBytes,
		f.subscriptions,
	)
}

func (f *feed) connect() error {
	node := f.run.random.IntN(stageNodes)
	var twin *randomObject
	for _, user := range []struct {
		name    string
		node    int
		targets []trapTarget
		client  **randomObject
	}{
		{"writer", (node + 1) % stageNodes, slices.Concat(publisherTargets, resumeTargets), &f.writer},
		{"reader", node, resumeTargets, &f.reader},
		{"reader-twin", node, nil, &twin},
	} {
		l, err := f.run.addLineIn(f.run.batch.feedProcesses, user.name, user.targets)
		if err != nil {
			return err
		}

		l.isAimed = true
		client := l.connectTo(user.node, 0)
		*user.client = client
		client.onSuccess = func(Fields) {
			f.app.services = append(f.app.services, client)
			if client == twin {
				f.app.subscribeTwin(client, feedTopic, "exact")
			} else {
				f.app.subscribe(client, Fields{"topic": feedTopic})
			}
		}
	}

	f.turns = []*line{f.reader.line, f.writer.line}
	return nil
}

// subscribe adds the reader's quiet topics, and measures the cost of the first and the last ones.
func (f *feed) subscribe(ctx context.Context) []string {
	if f.subscriptions <= 4*subscriptionsPerSample {
		return f.addQuietTopics(ctx, f.subscriptions-1, subscriptionsPerWave)
	}

	first, problems := f.sampleSubscriptionBytes(ctx)
	problems = append(
		problems,
		f.addQuietTopics(ctx, f.subscriptions-2*subscriptionsPerSample-1, subscriptionsPerWave)...)
	last, lastProblems := f.sampleSubscriptionBytes(ctx)
	problems = append(problems, lastProblems...)

	f.run.checker.SubscriptionsMeasured(f.reader.name, first, last)
	return problems
}

// sampleSubscriptionBytes returns the bytes that the reader receives for some awaited subscriptions.
func (f *feed) sampleSubscriptionBytes(ctx context.Context) (bytes int, problems []string) {
	l := f.reader.line
	l.onReceive = func(m message) {
		encoded, _ := json.Marshal(m)
		bytes += len(encoded)
	}
	defer func() { l.onReceive = nil }()

	problems = f.addQuietTopics(ctx, subscriptionsPerSample, 1)
	return bytes, problems
}

// addQuietTopics subscribes to further topics, with this many requests at a time.
func (f *feed) addQuietTopics(ctx context.Context, count, concurrency int) []string {
	r := f.run
	for ; count > 0; count -= concurrency {
		for range min(count, concurrency) {
			f.addQuietTopic()
		}

		r.readEntries()
		for deadline := time.Now().Add(r.batch.Timeout); len(r.checker.Unanswered()) > 0; r.advance(ctx) {
			if time.Now().After(deadline) || ctx.Err() != nil {
				return r.checker.Unanswered()
			}
		}
	}
	return nil
}

func (f *feed) addQuietTopic() {
	topic := fmt.Sprintf("%s%05d", quietTopicPrefix, len(f.quietTopics))
	f.quietTopics = append(f.quietTopics, topic)
	f.app.subscribe(f.reader, Fields{"topic": topic})
}

// act plays one step.
func (f *feed) act() {
	r := f.run
	f.step++
	if len(f.turns) > 0 && r.oneIn(minSteps/5) {
		f.startTurn()
	}
	if f.reader.line.isDraining() && r.isRestarting {
		f.startSceneBurst()
	}

	for range f.dueEvents[f.step] {
		f.app.publishWithoutWaiting(f.writer, feedTopic, f.eventBytes)
	}
	if len(f.quietTopics) > 0 && r.oneIn(10) {
		f.app.publishWithoutWaiting(f.writer, pick(r.random, f.quietTopics...), 10)
	}
}

// startTurn starts a burst, and a fault of the next line. That is early in the burst for the
// reader, which can miss events, and late for the writer, whose own events can displace its position.
func (f *feed) startTurn() {
	l := f.turns[0]
	f.turns = f.turns[1:]

	steps := f.startBurst()
	if l == f.reader.line {
		f.run.within(1+steps/4, l.startFault)
	} else {
		f.run.within(1+steps/4, func() { f.run.within(steps, l.startFault) })
	}
}

// onOutage starts a burst, and lets the reader subscribe so early that the confirmation can time
// out before the outage ends.
func (f *feed) onOutage() {
	f.startSceneBurst()
	f.run.within(4, f.addQuietTopic)
}

func (f *feed) startSceneBurst() {
	if !f.hasSceneBurst {
		f.hasSceneBurst = true
		f.startBurst()
	}
}

// startBurst schedules a burst, and returns the number of its steps.
func (f *feed) startBurst() (steps int) {
	perStep := float64(f.rate) * stepInterval.Seconds()
	count := min(int(perStep*stepsPerBurst), maxBurstEvents, maxBurstBytes/f.eventBytes)

	// A few large events are spread out, so that one of them meets the fault.
	perStep = min(perStep, max(float64(count)/8, 1))
	for i := range count {
		steps = 1 + int(float64(i)/perStep)
		f.dueEvents[f.step+steps]++
	}
	return steps
}
