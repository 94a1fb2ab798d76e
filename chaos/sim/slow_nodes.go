package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

// With slow-node, a run ends with a scene in which one node is starved of CPU, or has a line that
// is too thin for a feed. Its clients are in a realm that the ledger does not record. These rules
// apply to the clients of the feed's node, once it has had slowNodeNoticeTime:
//
//   - Shared calls and retained publications succeed promptly, although the slow node has a replica
//     and a caller of the same service.
//   - Under auto and drop, so do the feed's publications and history reads.
//
// Before the fault, no read has a notice. Under wait, the slow node's viewer gets every event. With
// causality, its rules hold among the other nodes throughout (slow_nodes_causality.go).

const (
	slowNodeRealm = "slow"

	lateVerdictTime    = 12 * time.Second // outlasts a verdict that nothing renews
	slowNodeNoticeTime = 10 * time.Second
	slowNodeStep       = 200 * time.Millisecond
	slowFeedEventBytes = 40_000
	// slowNodePauseBytes makes the link full by the end of slowNodeNoticeTime.
	slowNodePauseBytes = 1 << 20
)

// drawSlowLinkPolicy returns the nodes' slow_link.
func (w *World) drawSlowLinkPolicy() config.SlowLinkPolicy {
	policies := []config.SlowLinkPolicy{config.PausePublishers, config.SkipLatePeers}
	switch {
	case w.params.dropsSlowLinkEvents:
		return config.DropEvents
	case !w.options.swarm:
		return config.PausePublishers
	case w.plan.has(withSlowNode):
		policies = append(policies, config.DropEvents)
	}
	return pickRandom(w.randomFor("slow_link"), policies)
}

// starvationHooks adds starved nodes to the ordinary faults, so that all checkers meet late peers.
func starvationHooks(w *World) featureHooks {
	return featureHooks{faults: []faultKind{{20, func(f *faultInjector) string {
		s := f.randomSite()
		if s.process == nil || s.process.isPaused {
			return ""
		}

		until := w.now + int64(w.randomDuration(10*time.Second, 25*time.Second))
		w.starve(s.process, func() bool { return w.now < until && !w.faultsStopped })
		return s.name + " is starved"
	}}}}
}

// starve lets a process run only in short turns, for as long as lasts returns true.
func (w *World) starve(p *process, lasts func() bool) {
	if !lasts() || p.isPaused {
		return
	}

	w.counters.Stops++
	p.setPaused(true)
	w.scheduleAfter(w.randomDuration(2*time.Second, 2500*time.Millisecond), func() {
		p.setPaused(false)
		w.scheduleAfter(500*time.Millisecond+w.redialTime(), func() { w.starve(p, lasts) })
	})
}

// redialTime is what distance adds to a starved node's turns. If they were too short to connect,
// the node would be unreachable and not slow.
func (w *World) redialTime() time.Duration {
	hops := time.Duration(8)

	// If all paths are long, a relay can replace a new direct connection.
	if w.params.minPacketDelay > time.Millisecond {
		hops *= 2
	}
	return hops * (w.params.maxPacketDelay + w.params.packetJitter)
}

// awaitEndOfLateVerdicts follows a repair. Under auto and drop, reads have a notice until a late
// peer has been on time for 10 s.
func (w *World) awaitEndOfLateVerdicts() {
	w.waitFor(lateVerdictTime, func() bool { return !w.readsSkipLatePeer() })
}

func (w *World) readsSkipLatePeer() bool {
	return slices.ContainsFunc(w.sites, (*site).hasLatePeer) && w.drawSlowLinkPolicy() != config.PausePublishers
}

func (s *site) hasLatePeer() bool {
	if s.process == nil {
		return false
	}

	c := s.process.simNode.Cluster()
	for p := range c.Peers {
		// A peer whose link is down never catches up, but gets no verdict either.
		mayBecomeLate := p.Link().State() < link.Down && p.Link().Link().Punctuality(c.Now()) == link.Late
		if p.Link().IsLate() || mayBecomeLate {
			return true
		}
	}
	return false
}

func slowNodeHooks(w *World) featureHooks {
	limits := route.TopicLimits{Events: 10, Bytes: 1 << 20}
	realm := route.RealmConfig{
		Name:           slowNodeRealm,
		TopicHistories: route.TopicHistories{{Match: wamp.Exact, Pattern: "room", TopicLimits: limits}},
	}

	return featureHooks{
		adjustParams: func(d *runParams) { d.linkInFlightBytes = slowNodePauseBytes / 2 },
		configure:    func(_ *process, c *simnode.Config) { c.ExtraRealms = append(c.ExtraRealms, realm) },
		runFinalChecks: func() {
			if len(w.sites) > 2 && len(w.violations) == 0 { // a cluster of two has no late node
				newSlowNodeScene(w).play()
			}
		},
	}
}

type slowNodeScene struct {
	world         *World
	healthy, slow *site
	waits         bool // slow_link is wait
	hasFault      bool

	feed, caller, device, page *jsonClient // on the healthy node
	slowCaller                 *jsonClient
	roomSubscription           any

	publishedEvents, slowViewerEvents int
	awaitedResponses                  int
	causalScenes                      []*causalScene
}

func ignoreResponse([]any) {}

func newSlowNodeScene(w *World) *slowNodeScene {
	order := w.random.Perm(len(w.sites))
	s := &slowNodeScene{world: w, healthy: w.sites[order[0]], slow: w.sites[order[1]]}
	s.waits = w.drawSlowLinkPolicy() == config.PausePublishers

	for _, site := range w.sites {
		replica := w.connectJSON(site, slowNodeRealm)
		replica.isCallee = true
		replica.request(ignoreResponse, wamp.Register, `{"invoke":"roundrobin"},"price"`)
	}

	viewer := w.connectJSON(s.slow, slowNodeRealm)
	viewer.onEvent = func([]any) { s.slowViewerEvents++ }
	viewer.request(ignoreResponse, wamp.Subscribe, `{"match":"prefix"},"feed."`)
	s.slowCaller = w.connectJSON(s.slow, slowNodeRealm)

	s.feed = w.connectJSON(s.healthy, slowNodeRealm)
	s.caller = w.connectJSON(s.healthy, slowNodeRealm)
	s.device = w.connectJSON(s.healthy, slowNodeRealm)
	s.page = w.connectJSON(s.healthy, slowNodeRealm)
	s.page.request(func(m []any) { s.roomSubscription = m[2] }, wamp.Subscribe, `{},"room"`)

	w.advanceRandomTime(2*time.Second, 2*time.Second)
	return s
}

func (s *slowNodeScene) play() {
	w := s.world
	s.run(2*time.Second, true)
	s.awaitResponses()

	s.injectFault()
	s.startCausalScenes()
	s.run(slowNodeNoticeTime+2*w.redialTime(), false)
	s.run(lateVerdictTime, true)
	s.awaitResponses()

	s.hasFault = false
	w.network.path(s.healthy, s.slow).delayPerByte = 0
	s.checkCausalScenes()
	if s.waits && !w.waitFor(time.Minute, func() bool { return s.slowViewerEvents == s.publishedEvents }) {
		s.fail("under wait, the slow viewer got %d of %d events", s.slowViewerEvents, s.publishedEvents)
	}
}

func (s *slowNodeScene) injectFault() {
	w := s.world
	s.hasFault = true
	w.faultJournal.beginIncident(severeFault)

	if w.withProbability(0.5) {
		w.logf("fault: %s is starved", s.slow.name)
		w.starve(s.slow.process, func() bool { return s.hasFault })
		return
	}

	w.logf("fault: the line from %s to %s is thin", s.healthy.name, s.slow.name)
	w.network.path(s.healthy, s.slow).delayPerByte = w.randomDuration(10*time.Microsecond, 12*time.Microsecond)
}

func (s *slowNodeScene) run(d time.Duration, isChecked bool) {
	for range d / slowNodeStep {
		s.step(isChecked)
		s.world.advanceRandomTime(slowNodeStep, slowNodeStep)
	}
}

func (s *slowNodeScene) step(isChecked bool) {
	ignoresSlowNode := isChecked && (!s.waits || !s.hasFault)

	s.publishedEvents++
	s.feed.request(s.expect("publication", ignoresSlowNode), wamp.Publish,
		`{"acknowledge":true},"feed.%d",["%*s"]`, s.publishedEvents%2, slowFeedEventBytes, "")
	s.device.request(s.expect("retained publication", isChecked), wamp.Publish,
		`{"acknowledge":true,"retain":true},"status",[1]`)

	s.caller.request(s.expect("shared call", isChecked), wamp.Call, `{},"price"`)
	s.slowCaller.request(ignoreResponse, wamp.Call, `{},"price"`)

	if ignoresSlowNode {
		s.page.request(s.expect("history read", true), wamp.Call,
			`{},"kleeblatt.session.last",[%.0f,5]`, s.roomSubscription)
	}
}

// maxResponseTime allows for the round trips of a history read between healthy nodes.
func (s *slowNodeScene) maxResponseTime() time.Duration {
	d := &s.world.params
	return time.Second + 6*(d.maxPacketDelay+d.packetJitter+d.maxWorkerDelay+d.maxClusterLoopDelay+d.maxMailboxDelay)
}

// expect returns the check of the response to a request that is sent now.
func (s *slowNodeScene) expect(name string, isChecked bool) func([]any) {
	if !isChecked {
		return ignoreResponse
	}

	w := s.world
	sentAt := w.now
	s.awaitedResponses++
	return func(m []any) {
		s.awaitedResponses--
		countIf(&w.counters.ResponsesBesideSlowNode, s.hasFault)

		details, _ := m[2].(map[string]any)
		switch took := time.Duration(w.now - sentAt); {
		case m[0] == float64(wamp.Error):
			s.fail("a %s gets %v", name, m)
		case took > s.maxResponseTime():
			s.fail("a %s has waited for %v", name, took)
		case !s.hasFault && details["complete"] == false:
			s.fail("a %s gets a notice without a fault", name)
		}
	}
}

func (s *slowNodeScene) awaitResponses() {
	if !s.world.waitFor(s.maxResponseTime(), func() bool { return s.awaitedResponses == 0 }) {
		s.fail("%d requests get no response", s.awaitedResponses)
	}
}

func (s *slowNodeScene) fail(format string, args ...any) {
	s.world.reportViolation("slow node: "+format, args...)
}
