package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
)

// singleFault is a fault of a storageRun.
type singleFault struct {
	name          string
	beganAt       int64
	safeAt        int64 // when a node reported that it is safe to stop the next one; never until then
	allowsNotices bool  // a node is absent, so reads may have the notice unreachable until safeAt
	isUnapproved  bool  // nodes stop without the approval of kleeblatt wait, so handovers may fail
	// leavesLatePeer is set if a peer was late at safeAt, as after three outages in quick
	// succession. Under auto and drop, the notices then continue for lateVerdictTime.
	leavesLatePeer bool
	// redialsUntil is when the connections that peers have dialed during a stall have arrived. Each
	// can interrupt a link that works again.
	redialsUntil int64
	// losses is set if this entry stands for all ordinary faults of a swarm run.
	losses *lossCount

	silentHost   *storageHost // the one that is stalled or isolated
	isolatedHost *storageHost
	// ackedAlone are the events without the option disks that isolatedHost has acknowledged before
	// safeAt.
	ackedAlone []*historyEvent
	// stalledEvents are the publications that wait in a connection to a stalled node.
	stalledEvents []*historyEvent
}

func (r *storageRun) currentFault() *singleFault { return r.faults[len(r.faults)-1] }

func (r *storageRun) beginFault(f *singleFault) {
	f.beganAt = r.world.now
	f.safeAt = never
	r.faults = append(r.faults, f)
	r.world.logf("fault: %s", f.name)
}

// singleFaultKind is one kind of fault. Its inject function returns when the cluster has only
// itself to repair.
type singleFaultKind struct {
	name          string
	inject        func(*storageHost)
	counter       *uint64
	weight        int
	isImpossible  bool
	allowsNotices bool
}

func (r *storageRun) injectFault() {
	w := r.world
	c := r.counters
	canStopAll := r.isDurable && !r.hasTightBudgets // the last node has to take all histories
	// A node without the option disks charges those topics to limits.history_bytes, and may evict
	// them.
	canDiscard := len(r.histories) == 1 || (len(r.histories) > 1 && !r.hasTightBudgets)

	var choices []singleFaultKind
	for _, k := range []singleFaultKind{
		{name: "crash", inject: r.crash, counter: &c.Crashes, weight: 2, allowsNotices: true},
		{name: "stall", inject: r.stall, counter: &c.Stalls, weight: 2, allowsNotices: true},
		{name: "isolation", inject: r.isolate, counter: &c.Isolations, weight: 2, allowsNotices: true},
		{name: "loss of the machine", inject: r.loseMachine, counter: &c.LostMachines, weight: 3, allowsNotices: true},
		{
			name:          "loss of the disk",
			inject:        r.loseDisk,
			counter:       &c.LostDisks,
			weight:        3,
			isImpossible:  !r.isDurable,
			allowsNotices: true,
		},
		{name: "full disk", inject: r.fillDisk, counter: &c.FullDisks, weight: 2, isImpossible: !r.isDurable},
		{name: "drain", inject: r.drain, counter: &c.Drains, weight: 3},
		{name: "wrong clock", inject: r.skewClock, counter: &c.WrongClocks, weight: 1},
		{name: "reload", inject: r.discardCopies, counter: &c.Reloads, weight: 2, isImpossible: !canDiscard},
		{
			name:         "unwritable disk",
			inject:       r.moveToUnwritableDisk,
			counter:      &c.UnwritableDisks,
			weight:       2,
			isImpossible: !r.isDurable,
		},
		{
			name:          "restart of the cluster",
			inject:        r.restartCluster,
			counter:       &c.ClusterRestarts,
			weight:        2,
			isImpossible:  !canStopAll,
			allowsNotices: true,
		},
		{
			name:          "power cut in the cluster",
			inject:        r.cutPower,
			counter:       &c.PowerCuts,
			weight:        1,
			isImpossible:  !canStopAll,
			allowsNotices: true,
		},
	} {
		if !k.isImpossible {
			choices = append(choices, slices.Repeat([]singleFaultKind{k}, k.weight)...)
		}
	}

	kind := pickRandom(w.random, choices)
	h := r.randomHostWhere((*storageHost).isRunning)
	if w.withProbability(0.4) {
		r.publishBurst()
	}

	*kind.counter++
	r.beginFault(&singleFault{name: kind.name + " of " + h.name, allowsNotices: kind.allowsNotices})
	kind.inject(h)
}

// randomFaultDuration returns a time that is far below forget_after, close to it, or above it.
func (r *storageRun) randomFaultDuration() time.Duration {
	w := r.world
	forgetAfter := cmp.Or(r.forgetAfter, w.params.leaveGrace)
	if w.withProbability(0.6) {
		return w.randomDuration(0, pickRandom(w.random, []time.Duration{time.Second, forgetAfter}))
	}
	return forgetAfter + w.randomDuration(0, 12*time.Second)
}

func (r *storageRun) letFaultLast() {
	d := r.randomFaultDuration()
	r.world.advanceRandomTime(d, d)
}

func (r *storageRun) kill(h *storageHost, losesPower bool) {
	r.world.logf("%s crashes, and loses power: %v", h.name, losesPower)
	r.world.counters.Crashes++
	h.isPoweredOff = losesPower
	h.process.kill()
}

func (r *storageRun) crash(h *storageHost) {
	r.kill(h, r.world.withProbability(0.5))
	r.letFaultLast()
	r.startHost(h)
}

func (r *storageRun) loseDisk(h *storageHost) {
	h.installBlankDisk() // the running process keeps the old one
	h.diskEpoch = 0
	r.crash(h)
}

func (r *storageRun) stall(h *storageHost) {
	for _, x := range r.publishers {
		if x.site == h.site {
			r.currentFault().stalledEvents = append(r.currentFault().stalledEvents, x.unackedEvents...)
		}
	}

	r.currentFault().silentHost = h
	h.process.setPaused(true)
	r.checkUnsafeFor(r.randomFaultDuration())
	h.process.setPaused(false)
	r.currentFault().redialsUntil = r.world.now + int64(time.Second)

	for _, e := range r.currentFault().stalledEvents {
		e.lastSentAt = r.world.now // the node receives it only now
	}
	r.awaitLinks(h, 1)
}

func (r *storageRun) isolate(h *storageHost) {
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
	r.currentFault().silentHost = h
	incident := r.world.faultJournal.beginIncident(severeFault)
	setBlocked(true)
	r.checkUnsafeFor(r.randomFaultDuration())

	setBlocked(false)
	incident.until = r.world.now
	r.awaitLinks(h, 1)
}

// loseMachine ends a node for good. Its address usually stays silent, and otherwise refuses
// connections.
func (r *storageRun) loseMachine(h *storageHost) {
	r.kill(h, r.world.withProbability(0.8))
	r.replace(h)
	if !r.keepsHosts && r.world.withProbability(0.6) {
		r.restartBeforeForgetting()
	}
}

// restartBeforeForgetting restarts a node if kleeblatt wait reports that only the time of
// forget_after has yet to pass. That must not cancel the forgetting.
func (r *storageRun) restartBeforeForgetting() {
	r.world.advanceRandomTime(0, r.forgetAfter/2)
	x := r.awaitPoll(safety.Options{})
	if x == nil || len(x.Obstacles) != 1 {
		return
	}

	if text := x.Obstacles[0].Text; strings.Contains(text, "will be forgotten") && !strings.Contains(text, " once ") {
		r.counters.RestartsBeforeForgetting++
		r.restart(r.randomHostWhere((*storageHost).isRunning))
	}
}

// replace starts a host with a new name in the zone of a stopped one. At times it shrinks or grows
// the cluster instead.
func (r *storageRun) replace(h *storageHost) {
	if r.keepsHosts {
		h.installBlankDisk()
		h.diskEpoch = 0
		r.letFaultLast()
		r.startHost(h)
		return
	}

	w := r.world
	running := r.countHosts((*storageHost).isRunning)
	zoneSurvives := r.countHosts(func(other *storageHost) bool {
		return other.isRunning() && other.zoneName == h.zoneName
	}) > 0
	if running >= minSingleFaultNodes && zoneSurvives && w.withProbability(0.3) {
		return
	}

	r.letFaultLast()
	r.startHost(r.addHost(h.zoneName))
	if running+1 < maxSingleFaultNodes && w.withProbability(0.2) {
		r.startHost(r.addHost(pickRandom(w.random, r.zoneNames)))
	}
}

func (r *storageRun) fillDisk(h *storageHost) {
	h.disk.space = pickRandom(r.world.random, []diskSpace{spaceScarce, spaceExhausted})
	r.letFaultLast()
	r.repairDisk(h)
}

// moveToUnwritableDisk restarts a node on a disk that takes no commit, which is its own or an empty
// one.
func (r *storageRun) moveToUnwritableDisk(h *storageHost) {
	r.stop(h)
	if r.world.withProbability(0.5) {
		h.installBlankDisk()
	}

	h.disk.space = spaceExhausted
	h.start()
	r.awaitLinks(h, 1)
	r.checkUnsafeFor(r.world.randomDuration(time.Second, 8*time.Second))

	r.repairDisk(h)
	r.awaitReady(h)
}

// restartCluster stops one node after the other, so that only the last one has the newest writes,
// and then starts them together.
func (r *storageRun) restartCluster(last *storageHost) {
	r.currentFault().isUnapproved = true
	others := r.shuffledHostsWhere(func(h *storageHost) bool { return h.isRunning() && h != last })
	for _, h := range others {
		r.stop(h)
	}

	for range 4 {
		r.state.write(last.site)
	}
	r.world.advanceRandomTime(100*time.Millisecond, time.Second)

	r.stop(last)
	r.startTogether(append(others, last))
}

// cutPower ends all nodes at once. Without the option disks, that may lose the events that
// kleeblatt wait has not covered.
func (r *storageRun) cutPower(*storageHost) {
	w := r.world
	hosts := r.shuffledHostsWhere((*storageHost).isRunning)
	for _, h := range hosts {
		r.kill(h, true)
	}

	for _, e := range r.events {
		if !e.topic.isSynced && !e.wasAckedBefore(r.lastWaitBeganAt) {
			e.isLost = true
			e.topic.doubleLossAt = w.now
		}
	}

	r.startTogether(hosts)
}

func (r *storageRun) startTogether(hosts []*storageHost) {
	for _, h := range hosts {
		r.world.advanceRandomTime(0, 500*time.Millisecond)
		h.powerOn()
		h.start()
	}

	for _, h := range hosts {
		r.awaitReady(h)
		r.awaitLinks(h, len(hosts)-1)
	}
}

func (r *storageRun) repairDisk(h *storageHost) {
	r.world.logf("the disk of %s has space again", h.name)
	h.disk.space = spaceAvailable

	commitsAgain := func() bool { return h.process.simNode.Cluster().Report().Storage.Err == nil }
	if !r.world.waitFor(diskRecoveryTime, commitsAgain) {
		r.reportUnrepaired("%s does not commit again", h.name)
	}
}

// drain stops a node gracefully, and then restarts or replaces it.
func (r *storageRun) drain(h *storageHost) {
	w := r.world
	r.stop(h)
	if w.withProbability(0.4) {
		r.replace(h)
		return
	}

	w.advanceRandomTime(0, 3*time.Second)
	r.startHost(h)
}

// isNeededAsSecondZone reports whether the run uses disks=2, and all other nodes are in one zone.
// They cannot take over the copies of h, so reads wait for its disk.
func (r *storageRun) isNeededAsSecondZone(h *storageHost) bool {
	otherZones := map[string]bool{}
	for _, other := range r.hosts {
		if other != h && other.isRunning() {
			otherZones[other.zoneName] = true
		}
	}
	return len(r.histories) > 1 && h.zoneName != "" && len(otherZones) < 2
}

// skewClock sets a clock wrong for a while. The node may be restarted or replaced meanwhile.
func (r *storageRun) skewClock(h *storageHost) {
	w := r.world
	h.clockSkew = pickRandom(w.random, []time.Duration{-48 * time.Hour, 5 * time.Minute, 48 * time.Hour})
	if !w.options.singleFaults { // the tokens of the other clients must stay valid
		h.clockSkew /= 4
	}
	w.counters.Skews++
	w.logf("the clock of %s is off by %v", h.name, h.clockSkew)

	r.letFaultLast()
	if w.withProbability(0.5) {
		r.drain(h)
	}

	w.logf("the clock of %s is correct", h.name)
	h.clockSkew = 0
}

// discardCopies removes the histories from one node's configuration, and adds them again. Clients
// avoid the node meanwhile, because it would not record their events.
func (r *storageRun) discardCopies(h *storageHost) {
	h.lacksHistories = true
	r.copiesDiscardedUntil = never
	r.followers.leave(h.site)
	r.reader.disconnect()
	for _, x := range r.publishers {
		if x.site == h.site {
			x.reconnect()
		}
	}
	r.world.advanceRandomTime(500*time.Millisecond, 500*time.Millisecond) // for the publications in flight

	r.reloadHistories(h, nil)
	r.world.advanceRandomTime(0, 5*time.Second)
	r.reloadHistories(h, r.histories)

	h.lacksHistories = false
	r.copiesDiscardedUntil = r.world.now
}

// reloadHistories reloads a node's configuration with other histories, and waits until they apply.
func (r *storageRun) reloadHistories(h *storageHost, histories route.TopicHistories) {
	isApplied := false
	h.process.reload(func(c *simnode.Config) { r.setRealm(c, histories) }, func() { isApplied = true })
	r.world.waitFor(callTimeout, func() bool { return isApplied })
}
