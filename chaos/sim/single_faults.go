package sim

import (
	"slices"
	"time"
)

// singleFault is a fault in a run with --single-faults.
type singleFault struct {
	name          string
	beganAt       int64
	safeAt        int64 // when a node reported that it is safe to stop the next one; never until then
	allowsNotices bool  // a node is absent, so reads may have the notice unreachable until safeAt

	isolatedHost *singleFaultHost
	// ackedAlone are the events without the option disks that isolatedHost has acknowledged before safeAt.
	ackedAlone []*historyEvent
}

func (r *singleFaultScenario) currentFault() *singleFault { return r.faults[len(r.faults)-1] }

// singleFaultKind is one kind of fault. Its inject function returns when the cluster has only itself to repair.
type singleFaultKind struct {
	name          string
	inject        func(*singleFaultHost)
	counter       *uint64
	weight        int
	needsDisk     bool
	allowsNotices bool
}

func (r *singleFaultScenario) injectFault() {
	w, c := r.world, r.counters
	var choices []singleFaultKind
	for _, k := range []singleFaultKind{
		{name: "crash", inject: r.crash, counter: &c.Crashes, weight: 2, allowsNotices: true},
		{name: "stall", inject: r.stall, counter: &c.Stalls, weight: 2, allowsNotices: true},
		{name: "isolation", inject: r.isolate, counter: &c.Isolations, weight: 2, allowsNotices: true},
		{name: "loss of the machine", inject: r.loseMachine, counter: &c.LostMachines, weight: 3, allowsNotices: true},
		{name: "loss of the disk", inject: r.loseDisk, counter: &c.LostDisks, weight: 3, needsDisk: true, allowsNotices: true},
		{name: "full disk", inject: r.fillDisk, counter: &c.FullDisks, weight: 2, needsDisk: true},
		{name: "drain", inject: r.drain, counter: &c.Drains, weight: 3},
		{name: "wrong clock", inject: r.skewClock, counter: &c.WrongClocks, weight: 1},
		{name: "reload", inject: r.discardCopies, counter: &c.Reloads, weight: 2},
	} {
		if r.isDurable || !k.needsDisk {
			choices = append(choices, slices.Repeat([]singleFaultKind{k}, k.weight)...)
		}
	}
	kind, h := pickRandom(w.random, choices), r.randomHostWhere((*singleFaultHost).isRunning)
	if w.withProbability(0.4) {
		r.publishBurst()
	}
	*kind.counter++
	r.faults = append(r.faults, &singleFault{name: kind.name + " of " + h.name, beganAt: w.now, safeAt: never, allowsNotices: kind.allowsNotices})
	w.logf("fault: %s", r.currentFault().name)
	kind.inject(h)
}

// randomFaultDuration returns a time that is far below forget_after, close to it, or above it.
func (r *singleFaultScenario) randomFaultDuration() time.Duration {
	w := r.world
	if w.withProbability(0.6) {
		return w.randomDuration(0, pickRandom(w.random, []time.Duration{time.Second, r.forgetAfter}))
	}
	return r.forgetAfter + w.randomDuration(0, 12*time.Second)
}

func (r *singleFaultScenario) letFaultLast() {
	d := r.randomFaultDuration()
	r.world.advanceRandomTime(d, d)
}

func (r *singleFaultScenario) kill(h *singleFaultHost, losesPower bool) {
	r.world.logf("%s crashes, and loses power: %v", h.name, losesPower)
	r.world.counters.Crashes++
	h.isPoweredOff = losesPower
	h.process.kill()
}

func (r *singleFaultScenario) crash(h *singleFaultHost) {
	r.kill(h, r.world.withProbability(0.5))
	r.letFaultLast()
	r.startHost(h)
}

func (r *singleFaultScenario) loseDisk(h *singleFaultHost) {
	h.installBlankDisk() // the running process keeps the old one
	r.crash(h)
}

func (r *singleFaultScenario) stall(h *singleFaultHost) {
	h.process.setPaused(true)
	r.checkUnsafeFor(r.randomFaultDuration())
	h.process.setPaused(false)
	for _, x := range r.publishers {
		x.onStallEnd()
	}
	r.awaitReturn(h)
}

func (r *singleFaultScenario) isolate(h *singleFaultHost) {
	setBlocked := func(on bool) {
		r.world.logf("%s is isolated: %v", h.name, on)
		for _, other := range r.hosts {
			if other != h {
				r.world.network.setPairBlocked(h.site, other.site, on)
			}
		}
	}
	r.world.counters.Partitions++
	r.currentFault().isolatedHost = h
	setBlocked(true)
	r.checkUnsafeFor(r.randomFaultDuration())
	setBlocked(false)
	r.awaitReturn(h)
}

// awaitReturn waits until a node that may have been forgotten is linked to a peer again. Until then, the others are right to
// report a safe cluster without it.
func (r *singleFaultScenario) awaitReturn(h *singleFaultHost) {
	isLinked := func(peer *singleFaultHost) bool {
		return peer.isRunning() && peer.process.canReach(h.process) && h.process.canReach(peer.process)
	}
	if !r.world.waitFor(replicaRepairTime, func() bool { return r.countHosts(isLinked) > 0 }) {
		r.reportUnrepaired("%s does not rejoin the cluster", h.name)
	}
}

// loseMachine ends a node for good. Its address usually stays silent, and otherwise refuses connections.
func (r *singleFaultScenario) loseMachine(h *singleFaultHost) {
	r.kill(h, r.world.withProbability(0.8))
	r.replace(h)
}

// replace starts a host with a new name in the zone of a stopped one. At times it shrinks or grows the cluster instead.
func (r *singleFaultScenario) replace(h *singleFaultHost) {
	w, running := r.world, r.countHosts((*singleFaultHost).isRunning)
	zoneSurvives := r.countHosts(func(other *singleFaultHost) bool { return other.isRunning() && other.zoneName == h.zoneName }) > 0
	if running >= minSingleFaultNodes && zoneSurvives && w.withProbability(0.3) {
		return
	}
	r.letFaultLast()
	r.startHost(r.addHost(h.zoneName))
	if running+1 < maxSingleFaultNodes && w.withProbability(0.2) {
		r.startHost(r.addHost(pickRandom(w.random, r.zoneNames)))
	}
}

func (r *singleFaultScenario) fillDisk(h *singleFaultHost) {
	h.disk.space = pickRandom(r.world.random, []diskSpace{spaceScarce, spaceExhausted})
	r.letFaultLast()
	r.world.logf("the disk of %s has space again", h.name)
	h.disk.space = spaceAvailable
	if !r.world.waitFor(diskRecoveryTime, func() bool { return h.process.simNode.Cluster().Report().Storage.Err == nil }) {
		r.reportUnrepaired("%s does not commit again", h.name)
	}
}

// drain stops a node gracefully, and then restarts or replaces it.
func (r *singleFaultScenario) drain(h *singleFaultHost) {
	w := r.world
	h.process.drain(drainTimeout)
	if r.isNeededAsSecondZone(h) {
		r.currentFault().allowsNotices = true
	}
	w.waitFor(2*drainTimeout, func() bool { return !h.isRunning() })
	if w.withProbability(0.4) {
		r.replace(h)
		return
	}
	w.advanceRandomTime(0, 3*time.Second)
	r.startHost(h)
}

// isNeededAsSecondZone reports whether the run uses disks=2, and all other nodes are in one zone. They cannot take over the
// copies of h, so reads wait for its disk.
func (r *singleFaultScenario) isNeededAsSecondZone(h *singleFaultHost) bool {
	otherZones := map[string]bool{}
	for _, other := range r.hosts {
		if other != h && other.isRunning() {
			otherZones[other.zoneName] = true
		}
	}
	return len(r.histories) > 1 && h.zoneName != "" && len(otherZones) < 2
}

// skewClock sets a clock wrong for a while. The node may be restarted or replaced meanwhile.
func (r *singleFaultScenario) skewClock(h *singleFaultHost) {
	w := r.world
	h.clockSkew = pickRandom(w.random, []time.Duration{-48 * time.Hour, 5 * time.Minute, 48 * time.Hour})
	w.logf("the clock of %s is off by %v", h.name, h.clockSkew)
	r.letFaultLast()
	if w.withProbability(0.5) {
		r.drain(h)
	}
	w.logf("the clock of %s is correct", h.name)
	h.clockSkew = 0
}

// discardCopies removes the histories from one node's configuration, and adds them again. Clients avoid the node meanwhile,
// because it would not record their events.
func (r *singleFaultScenario) discardCopies(h *singleFaultHost) {
	h.lacksHistories = true
	for _, x := range r.publishers {
		if x.host == h {
			x.reconnect()
		}
	}
	r.world.advanceRandomTime(500*time.Millisecond, 500*time.Millisecond) // for the reads in flight
	r.reloadHistories(h, nil)
	r.world.advanceRandomTime(0, 5*time.Second)
	r.reloadHistories(h, r.histories)
	h.lacksHistories = false
}
