package sim

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
)

// With slow-viewers, a backend publishes to a viewer whose line is slower than the feed. Each scene
// has new clients on random nodes, in a realm that the ledger does not record. These rules apply
// while no fault affects the nodes of a scene:
//
//   - A healthy viewer of the same backend gets every event in order, and never waits long for one,
//     unless the run's large events fill a link that the feed needs.
//   - In a transfer, the slow viewer gets every event in order, and stays connected.
//
// Whatever happens to other nodes, a paused backend must not take its own node for dead.

const (
	viewerRealm = "viewers"

	sceneSetupTime = time.Second
	sceneDuration  = 12 * time.Second

	// The feed has 400 KB/s, which is below the default limits.min_read_rate.
	feedEventBytes    = 8000
	feedEventInterval = 20 * time.Millisecond

	// A pause for a slow viewer would last at least 2 s, which is what a quarter of the smallest
	// outbox takes on the fastest of these lines.
	slowestViewerRate, fastestViewerRate = 90_000, 120_000
	maxViewerOutboxBytes                 = 2 << 20
	maxViewerSilence                     = int64(1800 * time.Millisecond)
)

type sceneKind int

const (
	sceneSharedTopic sceneKind = iota
	sceneTopicPerUser
	sceneTransfer
	sceneKindCount
)

func slowViewerHooks(w *World) featureHooks {
	var current *viewerScene
	isStopped := false

	var playNext func(t *workload)
	playNext = func(t *workload) {
		current.end()
		if !isStopped {
			current = startViewerScene(t)
			w.scheduleAfter(sceneSetupTime+sceneDuration, func() { playNext(t) })
		}
	}

	return featureHooks{
		adjustParams: func(d *runParams) {
			d.outboxBytes = min(d.outboxBytes, maxViewerOutboxBytes)

			// The links must keep up with the feed.
			d.linkInFlightBytes = max(d.linkInFlightBytes, 256<<10)
			d.linkWindowBytes = max(d.linkWindowBytes, 4*d.linkInFlightBytes)
		},
		configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: viewerRealm})
		},
		start: func(t *workload) {
			w.scheduleAfter(w.randomDuration(2*time.Second, 10*time.Second), func() { playNext(t) })
		},
		stopActions: func() {
			isStopped = true
			current.end()
		},
	}
}

// viewerScene is one backend with its viewers.
type viewerScene struct {
	workload  *workload
	kind      sceneKind
	startedAt int64
	hasEnded  bool

	backend, slowViewer *viewerClient
	healthyViewer       *viewerClient // nil in a transfer
	eventCount          int
	linkWasFullAt       int64
}

func startViewerScene(t *workload) *viewerScene {
	w := t.world
	s := &viewerScene{workload: t, kind: sceneKind(w.random.IntN(int(sceneKindCount))), startedAt: w.now}

	s.backend = s.connect("backend", "")
	s.slowViewer = s.connect("slow viewer", s.topic("slow"))
	s.slowViewer.conn.readBytesPerSecond = slowestViewerRate + w.random.IntN(fastestViewerRate-slowestViewerRate)
	switch s.kind {
	case sceneSharedTopic:
		s.healthyViewer = s.connect("healthy viewer", s.topic("slow"))
	case sceneTopicPerUser:
		s.healthyViewer = s.connect("healthy viewer", s.topic("healthy"))
	}

	w.scheduleAfter(sceneSetupTime, s.step)
	return s
}

func (s *viewerScene) topic(name string) string {
	return "scene" + time.Duration(s.startedAt).Truncate(time.Second).String() + "." + name
}

func (s *viewerScene) clients() []*viewerClient {
	if s.healthyViewer == nil {
		return []*viewerClient{s.backend, s.slowViewer}
	}
	return []*viewerClient{s.backend, s.slowViewer, s.healthyViewer}
}

// isUndisturbed reports whether no fault has affected the scene's nodes since it began.
func (s *viewerScene) isUndisturbed() bool {
	for _, c := range s.clients() {
		if !s.isHealthy(s.backend, c) || !s.isHealthy(c, c) {
			return false
		}
	}
	return true
}

func (s *viewerScene) isHealthy(a, b *viewerClient) bool {
	w := s.workload.world
	since := s.startedAt - s.workload.ledger.tolerances.faultRecovery
	return w.faultJournal.faultLevel(a.conn.site.index, b.conn.site.index, since, w.now) == faultLevelHealthy
}

// step publishes the next event and checks the clients' waits. The feed stops at a fault, because
// it would fill the links' windows sooner than the other checkers expect.
func (s *viewerScene) step() {
	if s.hasEnded {
		return
	}

	for _, c := range s.clients() {
		if !c.isReady {
			s.end()
			return
		}
	}

	w := s.workload.world
	if s.backend.isWaitingLongForNode() && s.isHealthy(s.backend, s.backend) {
		s.fail("the paused backend has heard nothing from its node for %v", time.Duration(maxViewerSilence))
		return
	}

	if s.isUndisturbed() {
		s.publish()
		s.sampleLinks()
		if v := s.healthyViewer; v != nil && w.now-max(v.lastMessageAt, s.linkWasFullAt) > maxViewerSilence {
			s.fail("the healthy viewer has got no event for %v", time.Duration(maxViewerSilence))
		}
	}
	w.scheduleAfter(feedEventInterval, s.step)
}

// sampleLinks records whether large events fill a link from the backend to a viewer. A full link
// pauses all of its publishers.
func (s *viewerScene) sampleLinks() {
	p := s.backend.conn.site.process
	if !s.workload.world.plan.has(withLargeEvents) || p == nil {
		return
	}

	for _, c := range s.clients() {
		if x, ok := p.simNode.PeerView(c.conn.site.name); ok && x.Full {
			s.linkWasFullAt = s.workload.world.now
		}
	}
}

func (s *viewerScene) publish() {
	if s.backend.isSocketFull() {
		return
	}

	s.eventCount++
	s.backend.publish(s.topic("slow"), s.eventCount, feedEventBytes)
	if s.kind == sceneTopicPerUser {
		s.backend.publish(s.topic("healthy"), s.eventCount, 0)
	}
	s.backend.ping()
}

// onEvent checks the event with this number, which follows the viewer's event with the number last.
func (s *viewerScene) onEvent(c *viewerClient, number, last int) {
	counters := &s.workload.world.counters
	isOwedAll := s.isOwedEveryEvent(c)
	if number <= last || (isOwedAll && number != last+1) {
		s.fail("the %s gets event %d after event %d", c.name, number, last)
	}

	countIf(&counters.ViewerEvents, isOwedAll && c == s.healthyViewer)
	countIf(&counters.TransferEvents, isOwedAll && c == s.slowViewer)
}

func (s *viewerScene) isOwedEveryEvent(c *viewerClient) bool {
	return (c != s.slowViewer || s.kind == sceneTransfer) && s.isUndisturbed()
}

// onClosed is called when the node has ended the connection of a client that was ready.
func (s *viewerScene) onClosed(c *viewerClient) {
	if s.isOwedEveryEvent(c) {
		s.fail("the %s was disconnected", c.name)
	}
	countIf(&s.workload.world.counters.ViewersCutOff, c == s.slowViewer && s.isUndisturbed())

	// Without the slow viewer, the others carry on.
	if c != s.slowViewer {
		s.end()
	}
}

func (s *viewerScene) fail(format string, args ...any) {
	s.workload.world.reportViolation("slow viewers: "+format, args...)
	s.end()
}

// end disconnects the scene's clients. s may be nil.
func (s *viewerScene) end() {
	if s == nil || s.hasEnded {
		return
	}

	s.hasEnded = true
	for _, c := range s.clients() {
		c.conn.close()
	}
}
