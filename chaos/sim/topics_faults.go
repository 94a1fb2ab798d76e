package sim

import (
	"slices"
	"time"
)

// runFaultFor increments the counter inProgress for the duration of a fault. Afterwards it decrements the counter and calls
// the repair function.
func (r *historyScenario) runFaultFor(inProgress *int, duration time.Duration, repair func()) {
	*inProgress++
	r.recordActiveFaults()
	r.world.scheduleAfter(duration, func() {
		r.recordActiveFaults()
		*inProgress--
		repair()
		r.workload.busyUntil = r.world.now + int64(3*time.Second)
	})
}

// crashHost kills a host's process, and sometimes powers its machine off. It may restart the host soon afterwards.
func (r *historyScenario) crashHost(h *historyHost) {
	w := r.world
	if h == nil || h.isDown() {
		return
	}
	r.killHost(h, w.withProbability(0.4))
	if w.withProbability(0.4) {
		w.advanceRandomTime(0, pickRandom(w.random, []time.Duration{time.Second, 15 * time.Second}))
		r.startStoppedHost(h)
	}
}

func (r *historyScenario) killHost(h *historyHost, powerOff bool) {
	w := r.world
	w.logf("%v crashes, with its machine: %v", h.process, powerOff)
	w.counters.Crashes++
	h.isPoweredOff = powerOff
	// Reads normally wait for a crashed node. The exception is a node without a disk store whose peers see that its
	// process is dead, because they then remove it from the roll automatically.
	h.awaitedByReads = powerOff || r.isDurable || r.countHosts(func(peer *historyHost) bool {
		return peer.isRunningAndNotDraining() && peer.knownRollGenerations[h.index] == h.rollGeneration && peer != h
	}) == 0
	h.process.kill()
	r.lastFaultAt = w.now
	if !h.awaitedByReads {
		r.lastNodeAbsentAt = w.now + int64(w.params.leaveGrace)
	}
}

func (r *historyScenario) crashOne() { r.crashHost(r.randomHostWhere((*historyHost).isRunning)) }

// crashTwoInSequence crashes two processes, with enough time in between for the cluster to repair the first loss.
func (r *historyScenario) crashTwoInSequence() {
	for range 2 {
		if hosts := r.shuffledHostsWhere((*historyHost).acceptsClients); len(hosts) > 2 {
			r.recoverFromFaults()
			if hosts[0].acceptsClients() {
				r.killHost(hosts[0], false)
			}
		}
	}
	r.world.advanceRandomTime(2*replicaRepairTime, 3*replicaRepairTime)
}

// crashPublisher crashes a publisher's node at a moment when its latest events have reached at most one of its peers.
func (r *historyScenario) crashPublisher() {
	w := r.world
	writer := pickRandom(w.random, r.publishers)
	if writer.site == nil || writer.site.process == nil {
		return
	}
	h := r.hostAt(writer.site)
	peers := r.shuffledHostsWhere(func(peer *historyHost) bool { return peer != h && peer.isRunning() })
	r.runFaultFor(&r.activeSlowLinks, time.Second, func() {})
	for _, peer := range peers[min(len(peers), 1):] {
		w.network.holdPacketsUntil(h.site, peer.site, w.now+int64(time.Second))
	}
	for range 3 {
		writer.publish(pickRandom(w.random, r.topics))
	}
	w.advanceRandomTime(0, 200*time.Millisecond)
	r.crashHost(h)
	// wait before the next operation, which could make the nodes copy the events and thereby hide a bug
	w.advanceRandomTime(replicaRepairTime+2*time.Second, 2*replicaRepairTime)
}

func (r *historyScenario) cutPower() {
	r.world.counters.PowerCuts++
	hosts := r.shuffledHostsWhere((*historyHost).isRunning)
	for _, h := range hosts {
		r.killHost(h, true)
	}
	r.startCluster(hosts)
}

// shutDownWithShortTimeout stops a node with a drain_timeout that may be too short.
func (r *historyScenario) shutDownWithShortTimeout() {
	if h := r.randomHostWhere((*historyHost).acceptsClients); h != nil {
		r.lastFaultAt = r.world.now
		r.shutDownGracefully(h, r.world.randomDuration(0, 50*time.Millisecond))
	}
}

// blockPathsFor blocks all network paths between two groups of hosts for the given duration.
func (r *historyScenario) blockPathsFor(side, others []*historyHost, duration time.Duration) {
	set := func(on bool) {
		for _, a := range side {
			for _, b := range others {
				r.world.logf("%s is partitioned from %s: %v", a.name, b.name, on)
				r.world.network.setPairBlocked(a.site, b.site, on)
				a.peerLinkedSince[b.index], b.peerLinkedSince[a.index] = 0, 0
			}
		}
	}
	set(true)
	r.runFaultFor(&r.activePartitions, duration, func() { set(false) })
}

func (r *historyScenario) isolateHosts(side []*historyHost, duration time.Duration) {
	r.world.counters.Partitions++
	r.blockPathsFor(side, r.shuffledHostsWhere(func(h *historyHost) bool { return !slices.Contains(side, h) }), duration)
}

// partitionRandomHosts isolates one or two nodes. During a long partition, the simulated operator either declares those nodes lost
// or tries to clear a history.
func (r *historyScenario) partitionRandomHosts() {
	w, hosts := r.world, r.shuffledHostsWhere((*historyHost).isRunning)
	if len(hosts) < 2 {
		return
	}
	side := hosts[:min(len(hosts)-1, 1+w.random.IntN(2))]
	duration := w.randomDuration(time.Second, pickRandom(w.random, []time.Duration{5 * time.Second, 30 * time.Second, 90 * time.Second}))
	if w.options.swarm && w.withProbability(0.5) {
		duration = 2 * replicaRepairTime
	}
	r.isolateHosts(side, duration)
	if duration < 2*replicaRepairTime {
		return
	}
	w.advanceRandomTime(replicaRepairTime/2, replicaRepairTime)
	if w.withProbability(0.5) {
		r.workload.clearRandomHistory()
		return
	}
	for _, h := range side {
		if via := hosts[len(hosts)-1]; via.acceptsClients() {
			r.declareNodeLost(h, via)
		}
	}
	if w.withProbability(0.5) { // isolate the same nodes a second time, to check that reads wait for them again after their return
		r.recoverFromFaults()
		r.isolateHosts(side, replicaRepairTime)
	}
}

// partitionRandomPair blocks the direct network path between two random nodes, which then have to communicate through a third.
func (r *historyScenario) partitionRandomPair() {
	if hosts := r.shuffledHostsWhere((*historyHost).isRunning); len(hosts) > 1 {
		r.world.counters.PairCuts++
		r.blockPathsFor(hosts[:1], hosts[1:2], r.world.randomDuration(time.Second, 30*time.Second))
	}
}

// throttleRandomNode limits the bandwidth from one node to the others. The node may be restarted meanwhile.
func (r *historyScenario) throttleRandomNode() {
	w := r.world
	h := r.randomHostWhere((*historyHost).isRunning)
	if h == nil {
		return
	}
	delayPerByte := w.randomDuration(10*time.Microsecond, 200*time.Microsecond)
	w.logf("a byte from %s takes %v", h.name, delayPerByte)
	r.counters.SlowLinks++
	add := func(d time.Duration) {
		for _, s := range w.sites {
			w.network.path(h.site, s).delayPerByte += d
		}
	}
	add(delayPerByte)
	r.runFaultFor(&r.activeSlowLinks, w.randomDuration(5*time.Second, 40*time.Second), func() { add(-delayPerByte) })
	if w.withProbability(0.5) {
		r.restartGracefully(h)
	}
}

func (r *historyScenario) pauseRandomNode() {
	if h := r.randomHostWhere((*historyHost).acceptsClients); h != nil {
		p := h.process
		r.world.counters.Stops++
		p.setPaused(true)
		h.peerLinkedSince = [maxHistoryHosts]int64{}
		for _, peer := range r.hosts {
			peer.peerLinkedSince[h.index] = 0
		}
		r.runFaultFor(&r.activePartitions, r.world.randomDuration(200*time.Millisecond, 20*time.Second), func() { p.setPaused(false) })
	}
}

func (r *historyScenario) backUpRunningHostDisks() {
	for _, h := range r.shuffledHostsWhere((*historyHost).isRunning) {
		h.diskBackups = append(h.diskBackups, h.disk.clone())
	}
}

// toggleWrongClock toggles the clock of skewedHost between wrong and correct.
func (r *historyScenario) toggleWrongClock() {
	r.world.counters.Skews++
	r.clockWasSkewed = true
	r.skewedHost.clockSkew = r.clockSkew - r.skewedHost.clockSkew
	r.world.logf("the clock of %s is off by %v", r.skewedHost.name, r.skewedHost.clockSkew)
}

// restartSkewedHostInPartition isolates the node with the wrong clock and restarts it. The partition lasts long enough for
// the node to scan for expired events without a correct clock to compare with.
func (r *historyScenario) restartSkewedHostInPartition() {
	h := r.skewedHost
	if h.clockSkew == 0 {
		r.toggleWrongClock()
	}
	r.isolateHosts([]*historyHost{h}, r.world.randomDuration(15*time.Second, 100*time.Second))
	if h.isRunning() {
		r.killHost(h, false)
	}
	r.startHost(h)
}
