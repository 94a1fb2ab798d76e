package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With the feature paused-peer, a run is followed by a second world of near nodes. One of them is
// paused rarely, then again and again as by a CPU limit, and then rarely again:
//
//   - A rare pause is awaited. The scenes of causality.go pass among all nodes, and no node counts
//     a timeout.
//   - Frequent pauses cost a client of another node one full wait, a short one per pause, and a
//     tenth of the time.
//   - If a subscriber of that node misses an event from the paused one, its node has counted a
//     timeout between its SUBSCRIBE and SUBSCRIBED.

const (
	rulePausedPeer = "a slow peer does not set the pace"

	// These are the figures of docs/start/guarantees.md.
	fullNearWait      = 250 * time.Millisecond
	shortNearWait     = 40 * time.Millisecond
	nearWaitTimeShare = 10

	// rarePauseInterval lets a peer earn back its allowance.
	rarePauseInterval = 3 * time.Second
	// throttledTime outlasts the time for which a node remembers a short round trip.
	throttledTime = 14 * time.Second
)

// pausedPeerScene is such a world.
type pausedPeerScene struct {
	world         *World
	counters      *strictnessCounters
	healthy, slow *site

	isThrottled bool
	pauseCount  int
	lostTime    time.Duration // what the requests have taken beyond their usual time
}

func pausedPeerHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		nodes := 3 + int(outer.options.Seed%2)
		w := NewWorld(Options{Seed: outer.options.Seed, Nodes: nodes, Durable: true, Trace: outer.options.Trace})
		w.healthHistory.world = w
		w.params.maxClientDelay = min(w.params.maxClientDelay, time.Millisecond)
		w.params.usesQueryDirectory = false // such lists wait for every peer
		w.plan.speeds[withCausality] = 1    // its realm is checked
		w.hooks = append(w.hooks, featureHooks{configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: causalityRealm})
		}})

		(&pausedPeerScene{world: w, counters: &outer.counters.strictness}).play()
		for _, v := range w.result().Violations {
			outer.reportViolation("%s: at %s", rulePausedPeer, v)
		}
	}}
}

func (s *pausedPeerScene) play() {
	w := s.world
	w.startAll()
	isReady := w.waitFor(nodesReadyTimeout, func() bool {
		return !slices.ContainsFunc(w.sites, func(x *site) bool { return x.process == nil || !x.process.isServing })
	})
	if !isReady {
		w.reportViolation("the nodes do not become ready")
		return
	}
	w.advanceRandomTime(5*time.Second, 6*time.Second)

	order := w.random.Perm(len(w.sites))
	s.healthy = w.sites[order[0]]
	s.slow = w.sites[order[1]]

	s.pauseRarely()
	s.throttle()
	s.pauseRarely()
}

func (s *pausedPeerScene) pause(d time.Duration, then func()) {
	s.pauseCount++
	s.slow.process.setPaused(true)
	s.world.scheduleAfter(d, func() {
		s.slow.process.setPaused(false)
		then()
	})
}

func (s *pausedPeerScene) pauseRarely() {
	w := s.world
	for range 3 {
		w.advanceRandomTime(rarePauseInterval, rarePauseInterval)
		timeoutsBefore := w.nearWaitTimeouts()

		scene := &causalScene{world: w, startedAt: w.now, uri: fmt.Sprint("scene.", w.now)}
		scene.first = scene.connect()
		scene.second = scene.connect()
		scene.third = scene.connect()
		pickRandom(w.random, patternsBesideSlowNode)(scene)

		w.advanceRandomTime(time.Millisecond, 10*time.Millisecond)
		s.pause(w.randomDuration(50*time.Millisecond, 200*time.Millisecond), func() {})

		if !w.waitFor(causalSceneTime, func() bool { return !scene.isIncomplete() }) {
			w.reportViolation("in a rare pause of %s, %s", s.slow.name, scene.missing)
		}
		w.advanceRandomTime(fullNearWait, fullNearWait)
		if w.nearWaitTimeouts() > timeoutsBefore {
			w.reportViolation("a rare pause of %s causes a timeout", s.slow.name)
		}
		s.counters.RarePausesJudged++
	}
}

func (s *pausedPeerScene) throttle() {
	w := s.world
	page := w.connectJSON(s.healthy, causalityRealm)
	backend := w.connectJSON(s.healthy, causalityRealm)
	backend.agent = wamp.BridgeAgent
	remote := w.connectJSON(s.slow, causalityRealm)
	remote.request(ignoreResponse, wamp.Subscribe, `{},"posts"`)
	w.advanceRandomTime(time.Second, time.Second)

	stopped := w.randomDuration(100*time.Millisecond, 450*time.Millisecond)
	running := w.randomDuration(15*time.Millisecond, 50*time.Millisecond)
	if w.withProbability(0.3) { // the heartbeats of a busy link then keep their place in the cycle
		stopped = 219*time.Millisecond - running
	}

	var cycle func()
	cycle = func() {
		if s.isThrottled {
			s.pause(stopped, func() { w.scheduleAfter(running, cycle) })
		}
	}
	s.isThrottled = true
	cycle()

	// One client awaits one request after the other, of some or all of these kinds.
	uncounted := map[int]bool{} // the events that have to arrive
	page.onEvent = func(event []any) { delete(uncounted, firstArgumentAsInt(event[4])) }
	requests := []func(n int, then func([]any)){
		func(_ int, then func([]any)) { backend.request(then, wamp.Publish, `{"acknowledge":true},"posts"`) },
		func(_ int, then func([]any)) { page.request(then, wamp.Call, `{},%q`, wamp.ProcedureSessionList) },
		func(n int, then func([]any)) {
			timeoutsBefore := nearWaitTimeoutsOf(s.healthy.process)
			page.request(func(m []any) {
				if nearWaitTimeoutsOf(s.healthy.process) == timeoutsBefore {
					uncounted[n] = true
				}
				remote.request(ignoreResponse, wamp.Publish, `{},"view.%d",[%[1]d]`, n)
				then(m)
			}, wamp.Subscribe, `{},"view.%d"`, n)
		},
	}
	if only := w.random.IntN(len(requests) + 1); only < len(requests) {
		requests = requests[only : only+1]
	}

	// An idle link has few heartbeats.
	w.advanceRandomTime(0, throttledTime)
	s.pauseCount = 1
	s.repeatRequests(requests, 0)
	w.advanceRandomTime(throttledTime, throttledTime)
	s.isThrottled = false
	w.advanceRandomTime(time.Second, time.Second)

	limit := fullNearWait + time.Duration(s.pauseCount)*shortNearWait + throttledTime/nearWaitTimeShare
	if s.lostTime > limit {
		w.reportViolation("%d pauses of %v have cost a client %v, want at most %v",
			s.pauseCount, stopped, s.lostTime, limit)
	}
	if len(uncounted) > 0 {
		w.reportViolation("%d events after SUBSCRIBED are lost without a timeout", len(uncounted))
	}
	s.counters.FrequentPausesJudged += uint64(s.pauseCount)
}

func (s *pausedPeerScene) repeatRequests(requests []func(n int, then func([]any)), n int) {
	w := s.world
	if !s.isThrottled {
		return
	}

	usualTime := 2*(w.params.maxPacketDelay+w.params.packetJitter) + 4*time.Millisecond
	sentAt := w.now
	pickRandom(w.random, requests)(n, func([]any) {
		s.lostTime += max(time.Duration(w.now-sentAt)-usualTime, 0)
		w.logf("a request beside the paused node has taken %v", time.Duration(w.now-sentAt))
		w.scheduleAfter(w.randomDuration(0, 20*time.Millisecond), func() { s.repeatRequests(requests, n+1) })
	})
}

// nearWaitTimeoutsOf returns the value of kleeblatt_near_wait_timeouts_total.
func nearWaitTimeoutsOf(p *process) uint64 {
	count := p.simNode.Cluster().Counters().ListReadsOverLimit
	for i := range p.loops {
		count += p.simNode.Worker(i).Stats().NearWaitTimeouts
	}
	return count
}

// nearWaitTimeouts sums that metric over the running nodes.
func (w *World) nearWaitTimeouts() (count uint64) {
	for _, s := range w.sites {
		if s.process != nil {
			count += nearWaitTimeoutsOf(s.process)
		}
	}
	return count
}
