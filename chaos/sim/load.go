package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

// With the feature load, a run is followed by a second world with the default limits. A writer
// feeds a topic to which it and a reader subscribe, and one fault of the manual's table occurs. The
// size of the events, their rate and the number of the reader's subscriptions range over orders of
// magnitude. Half of the rolling restarts have a small limits.kept_bytes, because they need no
// replay. The reader has a twin without x_keep, which shares its nodes and absences.
//
//   - The reader gets no event twice or out of order, and each event that its twin gets.
//   - It gets all events, and neither client gets a gap notice other than crashed after a crash.
//     Exceptions: the partition lasts 25 s or longer, or a fault other than a rolling restart meets
//     more than maxReplayedLoadBytes. A subscription that starts in a partition may get no_start.
//   - A crash may also cause evicted for the unacknowledged large events, of which a replica can
//     have only a placeholder (broker/eventstore/large.go). Their retries must still arrive.
//   - Ten times the subscriptions take at most twelve times the bytes.

const (
	ruleLoad = "the defaults hold under load"

	feedTopic = "feed"
	lateTopic = "late" // the reader subscribes to it during a partition

	// loadKeptBytes is the smallest default of limits.kept_bytes, which otherwise depends on the
	// machine.
	loadKeptBytes = 64 << 20
	// maxReplayedLoadBytes is the feed that must fit that budget, beside the copies for other nodes.
	maxReplayedLoadBytes = loadKeptBytes / 4
	// storedEventOverhead is the part of that budget which an event takes besides its payload.
	storedEventOverhead = 200

	// minPartedEventBytes is about the smallest payload that a node replicates in parts.
	minPartedEventBytes = 255 << 10

	maxLoadEventBytes    = 4 << 20
	maxLoadRate          = 100_000 // events per second
	maxLoadSubscriptions = 10_000
	// Each part of a feed is thinned out to these amounts, which bound the cost of a run.
	maxFeedEvents = 4000
	maxFeedBytes  = 16 << 20

	// loadSettleTime is far more than the clients need without a fault.
	loadSettleTime = 2 * time.Minute
)

// loadScene is such a world.
type loadScene struct {
	world          *World
	writer, reader *loadClient

	eventBytes int
	rate       int
	events     []*loadEvent
	totalBytes int
	isOver     bool

	isRestart       bool
	hasCrash        bool
	isBeyondPromise bool // the fault has outlasted the time for which the manual promises all events
}

// loadEvent is one publication of the writer.
type loadEvent struct {
	number       int
	topic        string
	paddingBytes int
	publishedAt  int64

	reachedReader, reachedTwin bool
	mayBePlaceholder           bool // it is large, and was unacknowledged when its node crashed
}

func loadHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		s := &loadScene{world: newDefaultWorld(outer)}
		description := s.play()

		outer.counters.strictness.LoadScenes++
		outer.counters.strictness.LoadEvents += uint64(len(s.events))
		outer.counters.strictness.LoadBytes += uint64(s.totalBytes)
		for _, v := range s.world.result().Violations {
			outer.reportViolation("%s (%s): at %s", ruleLoad, description, v)
		}
	}}
}

// newDefaultWorld returns a world of three nodes on a LAN, without any shrunken limit or timeout.
func newDefaultWorld(outer *World) *World {
	w := NewWorld(Options{Seed: outer.options.Seed, Nodes: 3, Durable: true, First: true, Trace: outer.options.Trace})
	w.healthHistory.world = w
	w.faultInjector.world = w

	// The simulated connections and the checkers read these.
	w.params.outboxBytes = 8 << 20
	w.params.linkWindowBytes = 33 << 20
	w.params.hidePeerAfter = 30 * time.Second
	w.params.linkDownAfter = 30 * time.Second
	w.params.leaveGrace = 30 * time.Second
	w.params.goneSetRetention = 10 * time.Minute
	w.params.maxGoneSetBytes = 64 << 20
	w.params.maxReplayBufferBytes = loadKeptBytes

	w.hooks = append(w.hooks, featureHooks{configure: func(_ *process, c *simnode.Config) {
		c.Worker = nil
		c.Tables = nil
		c.Gossip = nil
		c.Link = nil
		c.Frame = nil // its checker walks all subscriptions for each event
		c.Config = func(c *config.Config) {
			c.Limits.KeptBytes = w.params.maxReplayBufferBytes
			if w.hasClusterKey() {
				c.ClusterKey = []byte("the key of the simulated cluster")
			}
		}
	}})
	return w
}

// randomMagnitude draws a number from lo to hi, with the same probability for each order of
// magnitude.
func (w *World) randomMagnitude(lo, hi int) int {
	return int(float64(lo) * math.Pow(float64(hi)/float64(lo), w.random.Float64()))
}

// play plays the scene, and returns its description.
func (s *loadScene) play() string {
	w := s.world
	s.eventBytes = w.randomMagnitude(10, maxLoadEventBytes)
	s.rate = w.randomMagnitude(10, maxLoadRate)
	subscriptions := pickRandom(w.random, []int{1, w.randomMagnitude(10, maxLoadSubscriptions)})
	fault := pickRandom(w.random, []struct {
		name      string
		inject    func()
		keptBytes int
	}{
		{"a rolling restart", s.restartAll, loadKeptBytes},
		// A feed that exceeds the default budget within one move would cost too much.
		{"a rolling restart with a small budget", s.restartAll, 256 << 10},
		{"a partition", s.partition, loadKeptBytes},
		{"an absence", s.disconnect, loadKeptBytes},
		{"a crash", s.crash, loadKeptBytes},
	})
	w.params.maxReplayBufferBytes = fault.keptBytes

	description := fmt.Sprintf("%s, %d events of %d bytes per second, %d subscriptions",
		fault.name, s.rate, s.eventBytes, subscriptions)
	w.logf("load: %s", description)

	w.startAll()
	s.awaitCluster()
	s.connectClients(subscriptions)
	if w.isAborted() {
		return description
	}

	// A subscriber can already lose its position before the fault, while it misses nothing.
	prelude := w.randomDuration(100*time.Millisecond, 3*time.Second)
	s.trickle()
	s.feed(prelude)
	w.advanceRandomTime(prelude, prelude)

	fault.inject()
	s.awaitCluster()
	s.isOver = true
	s.checkDeliveries()
	return description
}

// awaitCluster waits until all nodes serve and reach each other.
func (s *loadScene) awaitCluster() {
	w := s.world
	s.await("the nodes do not reach each other", func() bool {
		return !slices.ContainsFunc(w.sites, func(a *site) bool {
			return a.process == nil || !a.process.isServing || slices.ContainsFunc(w.sites, func(b *site) bool {
				return a != b && (b.process == nil || !a.process.canReach(b.process))
			})
		})
	})
}

func (s *loadScene) await(failure string, isDone func() bool) {
	if !s.world.waitFor(loadSettleTime, isDone) && !s.world.isAborted() {
		s.world.reportViolation("%s", failure)
	}
}

// connectClients returns when all subscriptions are confirmed.
func (s *loadScene) connectClients(subscriptions int) {
	w := s.world
	s.writer = newLoadClient(s, "the writer")
	s.reader = newLoadClient(s, "the reader")
	s.reader.hasTwin = true

	topics := []string{feedTopic}
	for i := range subscriptions - 1 {
		topics = append(topics, fmt.Sprintf("quiet.%05d", i))
	}
	s.writer.subscribeInTurn(topics[:1], 1)
	s.reader.subscribeInTurn(topics, pickRandom(w.random, []int{1, 1, 1000}))

	for _, c := range []*loadClient{s.writer, s.reader} {
		c.connect()
		for before := -1; len(c.confirmedTopics) > before && len(c.topicsToRequest) > 0; {
			before = len(c.confirmedTopics)
			w.waitFor(10*time.Second, func() bool { return len(c.topicsToRequest) == 0 })
		}
		s.await(c.name+" lacks confirmations", func() bool { return c.unconfirmedCount == 0 })

		c.latency = pickRandom(w.random, []time.Duration{0, 5 * time.Millisecond, 50 * time.Millisecond})
		if c.current != nil {
			c.current.conn.latency = c.latency
		}
	}
	w.advanceRandomTime(time.Second, 2*time.Second)
}

// trickle publishes a few small events per second to any topics of the reader.
func (s *loadScene) trickle() {
	if !s.isOver {
		s.publish(pickRandom(s.world.random, s.reader.confirmedTopics), 0)
		s.world.scheduleAfter(s.world.randomDuration(0, 500*time.Millisecond), s.trickle)
	}
}

// feed publishes to feedTopic from now on for this long.
func (s *loadScene) feed(d time.Duration) {
	count := max(1, min(int(float64(s.rate)*d.Seconds()), maxFeedEvents, maxFeedBytes/s.eventBytes))
	for i := range count {
		s.world.scheduleAfter(d*time.Duration(i)/time.Duration(count), func() { s.publish(feedTopic, s.eventBytes) })
	}
}

// publish skips the event while the cluster does not keep up with the writer.
func (s *loadScene) publish(topic string, paddingBytes int) {
	e := &loadEvent{number: len(s.events), topic: topic, paddingBytes: paddingBytes, publishedAt: s.world.now}
	if s.isOver || s.writer.publisher.IsBusy() || s.writer.publisher.Add(e, paddingBytes) != nil {
		return
	}

	s.events = append(s.events, e)
	s.totalBytes += paddingBytes + storedEventOverhead
	s.writer.runPublisher()
}

// restartAll restarts one node after the other. The feed runs only while a client moves, so that
// it can afford its full rate.
func (s *loadScene) restartAll() {
	w := s.world
	s.isRestart = true
	for _, c := range []*loadClient{s.writer, s.reader} {
		c.onMove = func() {
			c.onMove = nil
			s.feed(50*time.Millisecond + 10*c.latency)
		}
	}

	for _, i := range w.random.Perm(len(w.sites)) {
		x := w.sites[i]
		if w.isAborted() {
			return
		}

		x.process.shutDownGracefully()
		s.await(x.name+" does not exit", func() bool { return x.process == nil })
		x.start()
		s.awaitCluster()
	}
}

// partition cuts off the node of either client. The reader may subscribe meanwhile.
func (s *loadScene) partition() {
	w := s.world
	d := w.randomDuration(time.Second, 28*time.Second)
	s.isBeyondPromise = d >= maxShortPartition

	alone := w.sites[pickRandom(w.random, []*loadClient{s.writer, s.reader}).node]
	others := slices.DeleteFunc(slices.Clone(w.sites), func(x *site) bool { return x == alone })
	w.faultInjector.partitionGroups([]*site{alone}, others, d)
	if w.withProbability(0.7) {
		w.scheduleAfter(w.randomDuration(0, d), func() { s.reader.subscribe(lateTopic) })
	}

	s.feed(d)
	w.advanceRandomTime(d, d)
}

// disconnect keeps either client away for less than resume_grace.
func (s *loadScene) disconnect() {
	w := s.world
	d := time.Duration(w.randomMagnitude(10_000, 28_000_000)) * time.Microsecond
	pickRandom(w.random, []*loadClient{s.writer, s.reader}).stayAway(d)

	s.feed(d)
	w.advanceRandomTime(d, d)
}

// crash kills a process in the middle of the feed.
func (s *loadScene) crash() {
	w := s.world
	s.hasCrash = true
	s.feed(2 * time.Second)
	w.advanceRandomTime(0, time.Second)

	victim := pickRandom(w.random, w.sites)
	for _, e := range s.writer.publisher.Keys() {
		e.mayBePlaceholder = victim.index == s.writer.node && e.paddingBytes >= minPartedEventBytes
	}

	victim.crashAndRestart(false, w.randomDuration(time.Second, 5*time.Second))
	w.advanceRandomTime(2*time.Second, 2*time.Second)
}

// isEverythingPromised reports whether the manual's table of faults applies so far.
func (s *loadScene) isEverythingPromised() bool {
	return s.isRestart || (!s.isBeyondPromise && s.totalBytes <= maxReplayedLoadBytes)
}

func (s *loadScene) mayHavePlaceholder() bool {
	return slices.ContainsFunc(s.events, func(e *loadEvent) bool { return e.mayBePlaceholder })
}

// isMissing reports whether the reader must still get an event.
func (s *loadScene) isMissing(e *loadEvent) bool {
	return !e.reachedReader && (e.reachedTwin || !s.reader.hasGap || s.isEverythingPromised())
}

// onGap checks a gap notice.
func (s *loadScene) onGap(c *loadClient, reason string, isComplete bool, topics []string) {
	isLateStart := reason == gapReasonNoStart && slices.Equal(topics, []string{lateTopic})
	switch {
	case isLateStart || (s.hasCrash && isComplete):
	case s.isEverythingPromised() && !(reason == gapReasonEvicted && s.mayHavePlaceholder()):
		s.world.reportViolation("%s gets the notice %s for %s, after %d bytes of events",
			c.name, reason, topics[0], s.totalBytes)
	default:
		c.hasGap = true
	}
}

// checkDeliveries waits for the missing events, and reports the first one that stays away.
func (s *loadScene) checkDeliveries() {
	w := s.world
	s.await("the writer lacks acknowledgements", func() bool { return s.writer.publisher.Len() == 0 })
	w.advanceRandomTime(3*time.Second, 3*time.Second) // for late notices, and the twin's events

	if w.waitFor(loadSettleTime, func() bool { return !slices.ContainsFunc(s.events, s.isMissing) }) || w.isAborted() {
		return
	}

	e := s.events[slices.IndexFunc(s.events, s.isMissing)]
	w.reportViolation("the reader lacks event %d of %d (%s, %v; its twin has it: %t, gap notice: %t)",
		e.number, len(s.events), e.topic, timeSinceRunStart(e.publishedAt), e.reachedTwin, s.reader.hasGap)
}
