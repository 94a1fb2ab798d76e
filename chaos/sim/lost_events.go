package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With the feature lost-events, a run is followed by a second world with a default realm, and one
// like Crossbar. One node publishes, while another is cut off or stalled. Then:
//
//   - A plain subscriber of another library gets every event, or is closed with events_lost.
//   - No session is closed during a partition, and none after a short one with little traffic.
//   - The subscribers of a quiet topic stay, unless the partition has outlasted cluster.retain.
//   - So do those on the publisher's node, with x_keep or get_retained, and kleeblatt's clients.
//   - The subscribers that join afterwards stay, also on a node that has restarted.

const (
	ruleLostEvents = "a subscriber that has missed events is closed"

	crossbarRealm = "like.crossbar"
	otherAgent    = "another library"
	// lossLinkTimeout is how long the links of that world buffer events without a connection.
	lossLinkTimeout = 6 * time.Second
	// lossRetention is its cluster.retain, which only some of its partitions outlast.
	lossRetention = 25 * time.Second
	// lossReportTime is the time after a fault by which all closes are due.
	lossReportTime = 20 * time.Second
)

// lossTopics each have their own events, so that one way of losing an event cannot hide another.
var lossTopics = [...]string{"feed.first", "feed.steady", "feed.late"}

// lossScene is such a world.
type lossScene struct {
	world            *World
	counters         *strictnessCounters
	source, affected *site
	publisher        *jsonClient
	published        map[string]int
	subscribers      []*lossSubscriber

	isPartitioned bool
	mayLoseEvents bool
	mayCloseQuiet bool
}

// lossSubscriber has one subscription.
type lossSubscriber struct {
	client      *jsonClient
	description string
	site        *site
	topic       string
	isPlain     bool // it has another library, and a subscription without options
	received    int
}

func lostEventHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		nodes := 2 + int(outer.options.Seed%2)
		w := NewWorld(Options{Seed: outer.options.Seed, Nodes: nodes, Durable: true, Trace: outer.options.Trace})
		w.healthHistory.world = w
		w.faultInjector.world = w
		w.params.hidePeerAfter = lossLinkTimeout
		w.params.linkDownAfter = lossLinkTimeout
		w.params.leaveGrace = 3 * time.Second
		w.params.goneSetRetention = lossRetention
		w.params.maxGoneSetBytes = 1 << 20
		w.params.idBits = 53
		w.params.dropsSlowConsumerEvents = false

		slowLink := pickRandom(w.random, []config.SlowLinkPolicy{config.PausePublishers, config.DropEvents})
		if slowLink == config.DropEvents { // a smaller window would be full before that policy drops events
			w.params.linkWindowBytes = 10 * w.params.linkInFlightBytes
		}

		// A simulated loop reads the burst of stall in microseconds, before another worker can pause
		// the publisher. The subscribers' send queues therefore have to hold it.
		w.params.outboxBytes = max(w.params.outboxBytes, 3*w.params.linkWindowBytes)
		w.hooks = append(w.hooks, featureHooks{configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: crossbarRealm, LikeCrossbar: true})
			adjust := c.Config
			c.Config = func(c *config.Config) {
				adjust(c)
				c.SlowLink = slowLink
			}
		}})

		(&lossScene{world: w, counters: &outer.counters.strictness, published: map[string]int{}}).play()
		for _, v := range w.result().Violations {
			outer.reportViolation("%s: at %s", ruleLostEvents, v)
		}
	}}
}

func (s *lossScene) play() {
	w := s.world
	w.startAll()
	if !w.waitFor(nodesReadyTimeout, s.allNodesServe) {
		w.reportViolation("the nodes do not become ready")
		return
	}
	w.advanceRandomTime(5*time.Second, 6*time.Second)

	order := w.random.Perm(len(w.sites))
	s.source = w.sites[order[0]]
	s.affected = w.sites[order[1]]
	s.publisher = w.connectJSON(s.source, pickRandom(w.random, []string{crossbarRealm, "realm1"}))
	s.subscribeEverywhere()

	pickRandom(w.random, []func(){
		s.partitionBriefly, s.partitionLong, s.partitionLong, s.partitionBeyondRetention, s.stall, s.restart,
	})()
	w.advanceRandomTime(lossReportTime, lossReportTime)
	s.checkSubscribers()

	// A loss is reported once, and does not concern later sessions.
	s.mayLoseEvents = false
	s.mayCloseQuiet = false
	s.subscribeEverywhere()
	s.publishFor(3 * time.Second)
	w.advanceRandomTime(3*time.Second, 3*time.Second)
	s.checkSubscribers()
}

func (s *lossScene) allNodesServe() bool {
	return !slices.ContainsFunc(s.world.sites, func(x *site) bool { return x.process == nil || !x.process.isServing })
}

// subscribeEverywhere replaces the subscribers.
func (s *lossScene) subscribeEverywhere() {
	for _, x := range s.subscribers {
		x.client.conn.close()
	}
	s.subscribers = nil
	clear(s.published)

	for _, at := range s.world.sites {
		for _, topic := range lossTopics {
			s.subscribe(at, otherAgent, topic, "{}")
		}
		s.subscribe(at, otherAgent, "quiet", "{}")
		s.subscribe(at, otherAgent, "feed.steady", `{"x_keep":true}`)
		s.subscribe(at, otherAgent, "feed.steady", `{"get_retained":true}`)
		s.subscribe(at, ownAgent, "feed.steady", "{}")
	}
	s.world.advanceRandomTime(2*time.Second, 3*time.Second)
}

func (s *lossScene) subscribe(at *site, agent, topic, options string) {
	x := &lossSubscriber{
		client:      s.world.connectJSON(at, s.publisher.realm),
		description: fmt.Sprintf("the subscriber of %s %s with %s on %s", topic, options, agent, at.name),
		site:        at,
		topic:       topic,
		isPlain:     agent == otherAgent && options == "{}",
	}
	s.subscribers = append(s.subscribers, x)

	x.client.agent = agent
	x.client.onEvent = func([]any) { x.received++ }
	x.client.onEnd = func([]any) {
		if s.isPartitioned {
			s.world.reportViolation("%s is closed during the partition", x.description)
		}
	}
	x.client.request(ignoreResponse, wamp.Subscribe, `%s,%q`, options, topic)
}

func (s *lossScene) publish(topic string, bytes int) {
	s.publisher.request(ignoreResponse, wamp.Publish, `{},%q,[%q]`, topic, strings.Repeat("x", bytes))
	s.published[topic]++
}

func (s *lossScene) publishFor(d time.Duration) {
	w := s.world
	for end := w.now + int64(d); w.now < end; w.advanceRandomTime(200*time.Millisecond, 400*time.Millisecond) {
		s.publish("feed.steady", 1)
	}
}

// partition cuts the affected node off. The first event is large, and may be half sent by then.
// The late one usually finds the link down.
func (s *lossScene) partition(d time.Duration) {
	w := s.world
	s.publish("feed.first", 1+w.random.IntN(w.params.linkWindowBytes/3))
	w.advanceRandomTime(0, 4*(w.params.maxPacketDelay+w.params.maxClientDelay))

	others := slices.DeleteFunc(slices.Clone(w.sites), func(x *site) bool { return x == s.affected })
	w.faultInjector.partitionGroups([]*site{s.affected}, others, d)
	s.isPartitioned = true
	w.scheduleAfter(d, func() { s.isPartitioned = false })
	w.scheduleAfter(d-time.Second, func() { s.publish("feed.late", 1) })
	s.publishFor(d)
}

func (s *lossScene) partitionBriefly() {
	s.partition(s.world.randomDuration(time.Second, 1500*time.Millisecond))
}

func (s *lossScene) partitionLong() {
	s.mayLoseEvents = true
	s.partition(s.world.randomDuration(lossLinkTimeout-time.Second, 14*time.Second))
}

// partitionBeyondRetention lets the nodes discard each other's subscriptions.
func (s *lossScene) partitionBeyondRetention() {
	s.mayLoseEvents = true
	s.mayCloseQuiet = true
	s.partition(s.world.randomDuration(2*lossRetention, 2*lossRetention+10*time.Second))
}

// stall pauses the affected node during a burst that exceeds the link's window.
func (s *lossScene) stall() {
	const eventBytes = 12 << 10
	w := s.world
	s.mayLoseEvents = true

	s.affected.process.setPaused(true)
	for range 2 * w.params.linkWindowBytes / eventBytes {
		s.publish("feed.first", eventBytes)
		w.advanceRandomTime(0, time.Millisecond)
	}
	s.publishFor(w.randomDuration(300*time.Millisecond, 2*time.Second))
	s.affected.process.setPaused(false)
}

// restart crashes the affected node. The events that are lost meanwhile were for its old sessions,
// and new ones subscribe as soon as it serves.
func (s *lossScene) restart() {
	w := s.world
	downtime := w.randomDuration(time.Second, 10*time.Second)
	s.affected.crashAndRestart(w.withProbability(0.5), downtime)
	s.publishFor(downtime - 500*time.Millisecond)
	w.waitFor(nodesReadyTimeout, s.allNodesServe)
	s.subscribeEverywhere()
}

func (s *lossScene) checkSubscribers() {
	w := s.world
	for _, x := range s.subscribers {
		isBehindFault := s.mayLoseEvents && x.site != s.source && s.published[x.topic] > 0
		mayBeClosed := x.isPlain && (isBehindFault || s.mayCloseQuiet)

		switch reason := x.client.closeReason; {
		case x.client.hasJoined && x.isPlain && x.received != s.published[x.topic]:
			w.reportViolation("%s is still connected with %d of %d events",
				x.description, x.received, s.published[x.topic])
		case x.client.hasJoined:
			s.counters.SparedAfterLoss++
		case !mayBeClosed || reason != wamp.CloseEventsLost:
			w.reportViolation("%s is closed needlessly, with the reason %q", x.description, reason)
		default:
			s.counters.ClosedAfterLoss++
		}
	}
}
