package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/wamp"
)

// With the feature backends, a run is followed by a second world of near nodes, which are split once
// or several times. Each node has a subscriber that stays, and an HTTP backend that chooses the node
// for each publication as the nginx configuration of init does, by Cluster.ConfirmMajority. Then:
//
//   - Each check ends once, within cluster.MajorityTimeout.
//   - Without a fault, every node accepts at once.
//   - During a split, a side with less than half of the nodes declines from the first request on.
//     Any other side accepts during the first split.
//   - Each subscriber gets each event once and in order. An event may be late only if it was in
//     flight when a split began. One that all nodes have declined has no order, because it goes to
//     the backend's own node, wherever the others have gone.

const (
	ruleBackends = "a backend leaves a cut-off node"

	backendTopic = "backend.events"
	// backendTransitTime bounds the way of a message between two healthy nodes, with their loops.
	backendTransitTime = int64(30 * time.Millisecond)
	// backendRecoveryTime follows the last split. All events are due by its end.
	backendRecoveryTime = 20 * time.Second
)

// backendScene is such a world.
type backendScene struct {
	world    *World
	counters *strictnessCounters
	sides    [][]*site
	splits   []backendSplit
	backends []*httpBackend
	// subscribers has one for each site.
	subscribers []*jsonClient

	isHealthy, isStopped bool
}

type backendSplit struct {
	beganAt, endsAt int64
	eventsBefore    []int // how many events each subscriber had when it began
}

// httpBackend awaits the response to each publication.
type httpBackend struct {
	index    int
	sites    []*site // in the order of its checks, beginning with its own
	sessions map[*site]*jsonClient
	maxPause time.Duration
	events   []*backendEvent
}

type backendEvent struct {
	checkedAt, ackedAt int64 // checkedAt is when the check began that its node has passed
	wasDeclinedByAll   bool
}

func backendHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		sizes := pickRandom(outer.randomFor("backend scene"),
			[][]int{{1, 2}, {1, 2}, {1, 2}, {2, 3}, {2, 3}, {1, 3}, {1, 1}, {2, 2}, {1, 2, 2}})

		s := newBackendScene(outer, sizes)
		s.play()
		for _, v := range s.world.result().Violations {
			outer.reportViolation("%s (%v): at %s", ruleBackends, sizes, v)
		}
	}}
}

func newBackendScene(outer *World, sizes []int) *backendScene {
	nodeCount := 0
	for _, size := range sizes {
		nodeCount += size
	}

	w := NewWorld(Options{Seed: outer.options.Seed, Nodes: nodeCount, Durable: true, Trace: outer.options.Trace})
	w.healthHistory.world = w
	w.faultInjector.world = w
	w.params.hidePeerAfter = 30 * time.Second
	w.params.linkDownAfter = 30 * time.Second
	w.params.leaveGrace = 30 * time.Second
	w.params.goneSetRetention = 10 * time.Minute
	w.params.maxGoneSetBytes = 1 << 20
	w.params.maxClientDelay = min(w.params.maxClientDelay, time.Millisecond)

	s := &backendScene{world: w, counters: &outer.counters.strictness}
	sites := slices.Clone(w.sites)
	w.random.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	for _, size := range sizes {
		s.sides = append(s.sides, sites[:size])
		sites = sites[size:]
	}
	return s
}

func (s *backendScene) play() {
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

	for _, x := range w.sites {
		c := w.connectJSON(x, "realm1")
		c.request(ignoreResponse, wamp.Subscribe, `{},%q`, backendTopic)
		s.subscribers = append(s.subscribers, c)
		s.addBackend(x)
	}
	w.advanceRandomTime(2*time.Second, 2*time.Second)

	s.isHealthy = true
	for _, b := range s.backends {
		s.publishNext(b)
	}
	w.advanceRandomTime(2*time.Second, 5*time.Second)

	s.isHealthy = false
	for range pickRandom(w.random, []int{1, 1, 3}) {
		s.split()
	}
	w.advanceRandomTime(backendRecoveryTime, backendRecoveryTime)

	s.isHealthy = true
	w.advanceRandomTime(3*time.Second, 3*time.Second)
	s.isStopped = true
	w.advanceRandomTime(time.Second, time.Second)

	for i, c := range s.subscribers {
		for _, b := range s.backends {
			s.checkEvents(w.sites[i], c, b)
		}
	}
}

func (s *backendScene) addBackend(home *site) {
	w := s.world
	b := &httpBackend{
		index:    len(s.backends),
		sites:    slices.Concat(w.sites[home.index:], w.sites[:home.index]),
		sessions: map[*site]*jsonClient{},
		maxPause: pickRandom(
			w.random,
			[]time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second},
		),
	}
	for _, x := range w.sites {
		b.sessions[x] = w.connectJSON(x, "realm1")
		b.sessions[x].agent = wamp.BridgeAgent
	}
	s.backends = append(s.backends, b)
}

// split separates the sides for a while. The paths between them then return one by one.
func (s *backendScene) split() {
	const maxStagger = 500 * time.Millisecond
	w := s.world
	d := w.randomDuration(500*time.Millisecond, pickRandom(w.random, []time.Duration{2 * time.Second, 6 * time.Second}))

	split := backendSplit{beganAt: w.now, endsAt: w.now + int64(d)}
	for _, c := range s.subscribers {
		split.eventsBefore = append(split.eventsBefore, len(c.events))
	}
	s.splits = append(s.splits, split)
	w.logf("fault: split for %v, with the smallest side %s", d, joinSiteNames(s.sides[0]))

	for i, side := range s.sides {
		for _, x := range slices.Concat(s.sides[i+1:]...) {
			w.faultInjector.partitionGroups(side, []*site{x}, d+w.randomDuration(0, maxStagger))
		}
	}
	w.advanceRandomTime(d+maxStagger, d+pickRandom(w.random, []time.Duration{time.Second, 5 * time.Second}))
}

func (s *backendScene) publishNext(b *httpBackend) {
	s.world.scheduleAfter(s.world.randomDuration(0, b.maxPause), func() {
		if !s.isStopped {
			s.search(b, b.sites)
		}
	})
}

// search publishes through the first of the candidates that accepts, or else through the backend's
// own node.
func (s *backendScene) search(b *httpBackend, candidates []*site) {
	e := &backendEvent{checkedAt: s.world.now}
	if len(candidates) == 0 {
		e.wasDeclinedByAll = true
		s.publish(b, b.sites[0], e)
		return
	}

	s.checkNode(candidates[0], func(isConfirmed bool) {
		if isConfirmed {
			s.publish(b, candidates[0], e)
		} else {
			s.search(b, candidates[1:])
		}
	})
}

func (s *backendScene) publish(b *httpBackend, at *site, e *backendEvent) {
	countIf(&s.counters.BackendEventsElsewhere, at != b.sites[0])
	number := len(b.events)
	b.events = append(b.events, e)
	s.world.logf("the backend of %s publishes event %d through %s", b.sites[0].name, number, at.name)

	b.sessions[at].request(func(reply []any) {
		if reply[0] != float64(wamp.Published) {
			s.world.reportViolation("%s responds to a publication with %v", at.name, reply)
		}
		e.ackedAt = s.world.now
		s.publishNext(b)
	}, wamp.Publish, `{"acknowledge":true},%q,[%d,%d]`, backendTopic, b.index, number)
}

// checkNode asks a node whether it reaches the majority, and checks its result.
func (s *backendScene) checkNode(at *site, done func(isConfirmed bool)) {
	w := s.world
	n := at.process.simNode
	beganAt := w.now
	results := 0

	n.Later(0, func() {
		n.Cluster().ConfirmMajority(func(isConfirmed bool) {
			results++
			s.checkResult(at, beganAt, isConfirmed)
			w.scheduleAfter(0, func() { done(isConfirmed) })
		})
	})
	w.scheduleAfter(cluster.MajorityTimeout+time.Duration(backendTransitTime), func() {
		if results != 1 {
			w.reportViolation("a check of %s has %d results after its timeout", at.name, results)
		}
	})
}

func (s *backendScene) checkResult(at *site, beganAt int64, isConfirmed bool) {
	w := s.world
	s.counters.MajorityChecks++
	took := w.now - beganAt
	if s.isHealthy && (!isConfirmed || took > 2*backendTransitTime) {
		w.reportViolation("without a fault, a check of %s returns %t after %v",
			at.name, isConfirmed, time.Duration(took))
	}

	i := slices.IndexFunc(s.splits, func(x backendSplit) bool {
		return beganAt > x.beganAt+backendTransitTime && w.now < x.endsAt
	})
	side := s.sides[slices.IndexFunc(s.sides, func(side []*site) bool { return slices.Contains(side, at) })]
	hasHalf := 2*len(side) >= len(w.sites)

	switch {
	case i >= 0 && isConfirmed && !hasHalf:
		w.reportViolation("%s accepts a request although it is cut off", at.name)
	case i == 0 && !isConfirmed && hasHalf:
		w.reportViolation("%s declines a request although it reaches half of the nodes", at.name)
	}
}

// mayBeLate reports whether an event may arrive after newer ones. arrival is its index among the
// events of the subscriber at a site. The links return one by one, so an acknowledged event can
// still be on its way to that site when the next split begins.
func (s *backendScene) mayBeLate(e *backendEvent, at *site, arrival int) bool {
	return e.wasDeclinedByAll || slices.ContainsFunc(s.splits, func(x backendSplit) bool {
		wasInFlight := e.ackedAt >= x.beganAt || arrival >= x.eventsBefore[at.index]
		return e.checkedAt <= x.beganAt+backendTransitTime && wasInFlight
	})
}

func (s *backendScene) checkEvents(at *site, subscriber *jsonClient, b *httpBackend) {
	w := s.world
	description := fmt.Sprintf("the subscriber on %s gets, from the backend of %s,", at.name, b.sites[0].name)
	hasArrived := map[int]bool{}
	newest := -1

	for arrival, event := range subscriber.events {
		args := event[4].([]any)
		number := int(args[1].(float64))
		switch {
		case int(args[0].(float64)) != b.index:
			continue
		case hasArrived[number]:
			w.reportViolation("%s event %d twice", description, number)
		case number < newest && !s.mayBeLate(b.events[number], at, arrival):
			w.reportViolation("%s event %d after %d", description, number, newest)
		}

		countIf(&s.counters.BackendEventsLate, number < newest)
		hasArrived[number] = true
		if !b.events[number].wasDeclinedByAll {
			newest = max(newest, number)
		}
	}

	if len(hasArrived) != len(b.events) {
		w.reportViolation("%s %d of %d events", description, len(hasArrived), len(b.events))
	}
}
