package sim

import (
	"time"

	"kleeblatt/transport/link"
)

// transition is a change in the state of a node or a client.
type transition int

const (
	processStarted transition = iota
	processReady
	processReborn
	processLeaving
	processEnded
	peerStateChanged
	networkRepaired
	connectionOpened
	clientResuming
	clientRecovered
	clientSubscribed
	clientGotGap
	transitionCount
)

// faultAimer starts faults and actions of clients at transitions, which are too brief for a random
// time to hit. Only a swarm run has one. The methods of a nil faultAimer do nothing.
type faultAimer struct {
	world                                   *World
	faultProbability, disruptionProbability [transitionCount]float64
	remainingFaults, remainingDisruptions   int
	actionsPerTransition                    int // the extra actions of resuming clients at a node's transition
	lastActionsAt                           int64
	// is called once, with the site that accepts the next link; may be nil
	onNextConnection func(*site)
	isOperationDue   bool // a scenario should start its next operation now
}

func newFaultAimer(w *World) *faultAimer {
	random := w.randomFor("aim")
	a := &faultAimer{
		world:                w,
		remainingFaults:      1 << random.IntN(4),
		remainingDisruptions: 30,
		actionsPerTransition: pickRandom(random, []int{0, 2, 6}),
	}

	for t := range transitionCount {
		a.faultProbability[t] = pickRandom(random, []float64{0, 0, 0, 0.1, 0.5})
		a.disruptionProbability[t] = pickRandom(random, []float64{0, 0, 0.1, 0.5})
	}

	if w.plan.has(withLargeEvents) { // the links must keep up
		a.remainingDisruptions = 4
		a.actionsPerTransition = 0
	}
	if w.plan.has(withSteadyResumers) {
		a.remainingDisruptions = 0
	}

	return a
}

// soon runs f within a few round trips, unless the clients have stopped by then.
func (a *faultAimer) soon(f func()) {
	w := a.world
	maxDelay := w.params.maxPacketDelay * pickRandom(w.random, []time.Duration{0, 1, 4, 16})
	w.scheduleAfter(w.randomDuration(0, maxDelay), func() {
		if load, ok := w.trafficDriver.(*workload); !ok || !load.clients.isStopped {
			f()
		}
	})
}

// onTransition reports a transition at a site, which is nil if no running node is concerned.
func (a *faultAimer) onTransition(t transition, at *site) {
	if a == nil {
		return
	}

	w := a.world
	if f := a.onNextConnection; f != nil && t == connectionOpened {
		a.onNextConnection = nil
		f(at)
	}

	w.hooks.onTransition(t)
	if t == processReady {
		a.publishFirst(at)
	}
	if t < connectionOpened { // the others are frequent
		a.addClientActions()
	}

	allowsFaults := !w.options.Calm && w.now-w.startedAt >= int64(faultFreeStartupTime)
	if allowsFaults && a.remainingFaults > 0 && w.withProbability(a.faultProbability[t]) {
		a.soon(func() { a.injectFault(at) })
	}
}

// publishFirst publishes through a node as soon as it accepts clients.
func (a *faultAimer) publishFirst(at *site) {
	w := a.world
	load, ok := w.trafficDriver.(*workload)
	if !ok || len(load.clients.resumingClients) == 0 || load.clients.isStopped || at.index >= load.nodeCount() {
		return
	}

	for range a.actionsPerTransition / 2 {
		s := load.clients.newSession(at.index)
		s.afterWelcome = func() {
			s.publish(pickRandom(w.random, resumingClientTopics), 0, publication{})
			s.sendGoodbye()
		}
	}
}

func (a *faultAimer) addClientActions() {
	w := a.world
	load, ok := w.trafficDriver.(*workload)
	if !ok || len(load.clients.resumingClients) == 0 || w.now-a.lastActionsAt < int64(100*time.Millisecond) {
		return
	}

	a.lastActionsAt = w.now
	for range a.actionsPerTransition {
		a.soon(pickRandom(w.random, load.clients.resumingClients).runRandomAction)
	}
}

func (a *faultAimer) injectFault(target *site) {
	w := a.world
	if w.withProbability(0.4) {
		target = nil
	}

	if w.scenario != nil {
		a.isOperationDue = true
		return
	}
	if w.faultsStopped || a.remainingFaults <= 0 {
		return
	}

	wasInjected := w.faultInjector.injectFault(target)
	if wasInjected {
		a.remainingFaults--
	}
}

// onClientTransition is onTransition for a resuming client, whose connection it may also disrupt.
func (a *faultAimer) onClientTransition(t transition, x *resumingConnection) {
	if a == nil {
		return
	}

	w := a.world
	a.onTransition(t, w.sites[x.node])

	if a.remainingDisruptions > 0 && w.withProbability(a.disruptionProbability[t]) {
		a.remainingDisruptions--
		a.soon(pickRandom(w.random,
			[]func(){x.client.disruptConnection, x.client.disruptConnection, x.client.addSubscription}))
	}
}

func handshakeHooks(*World) featureHooks {
	r := &relayInterrupter{}
	return featureHooks{
		faults:         []faultKind{{12, (*faultInjector).isolateDuringHandshake}, {24, r.forceRelay}},
		afterIteration: r.afterIteration,
	}
}

// isolateDuringHandshake restarts a node, and isolates one end of its first connection within a few
// round trips.
func (f *faultInjector) isolateDuringHandshake() string {
	w := f.world
	description := f.restartRandomNode()
	if description == "" {
		return ""
	}

	w.aimer.onNextConnection = func(s *site) {
		w.scheduleAfter(w.randomDuration(0, 6*w.params.maxPacketDelay), func() {
			if !w.faultsStopped {
				f.target = s
				w.logf("fault: %s", f.isolateNode())
				w.healthHistory.recordFaultLevels()
			}
		})
	}

	return description + ", and its handshake is to be interrupted"
}

// relayInterrupter isolates a node at the moment at which a peer replaces their relayed connection
// with a direct one.
type relayInterrupter struct {
	observer, victim *site // nil until the fault has begun
	wasRelayed       bool
}

func (r *relayInterrupter) forceRelay(f *faultInjector) string {
	w := f.world
	if len(f.pendingRepairs) > 0 {
		return ""
	}

	a, b := f.splitSitesRandomly()
	*r = relayInterrupter{observer: a[0], victim: b[0]}

	w.counters.PairCuts++
	f.partitionGroups(a[:1], b[:1], w.randomDuration(3*time.Second, 6*time.Second))
	return "cut: " + a[0].name + " - " + b[0].name + ", and the return from the relay is to be interrupted"
}

func (r *relayInterrupter) afterIteration(p *process) {
	w := p.site.world
	if p.site != r.observer || w.faultsStopped {
		return
	}

	peer, found := p.simNode.PeerView(r.victim.name)
	isUp := found && peer.Path == link.Up
	if isUp && r.wasRelayed && !peer.Relayed() {
		r.observer = nil
		w.faultInjector.target = r.victim
		w.logf("fault: %s", w.faultInjector.isolateNode())
		w.healthHistory.recordFaultLevels()
	}

	r.wasRelayed = isUp && peer.Relayed()
}

// pauseBetweenOperations advances a scenario by a random time. In a swarm run, a transition may end
// the pause.
func (w *World) pauseBetweenOperations(limit time.Duration) {
	if w.aimer == nil {
		w.advanceRandomTime(0, limit)
		return
	}

	w.aimer.isOperationDue = false
	end := w.now + int64(w.randomDuration(0, limit))
	for !w.aimer.isOperationDue && !w.isAborted() {
		next, ok := w.eventQueue.nextEventTime()
		if !ok || next > end {
			w.now = end
			return
		}

		w.runUntil(next)
	}
}
