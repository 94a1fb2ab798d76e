package sim

import (
	"slices"
	"time"
)

// runFaultFor increments the counter inProgress for the duration of a fault. Afterwards it
// decrements the counter and calls the repair function.
func (hs *historyScenario) runFaultFor(inProgress *int, duration time.Duration, repair func()) {
	*inProgress++
	hs.recordActiveFaults()

	hs.world.scheduleAfter(duration, func() {
		hs.recordActiveFaults()
		*inProgress--
		repair()
		hs.workload.busyUntil = hs.world.now + int64(3*time.Second)
	})
}

// crashHost kills a host's process, and sometimes powers its machine off. It may restart the host
// soon afterwards.
func (hs *historyScenario) crashHost(h *historyHost) {
	w := hs.world
	if h == nil || h.isDown() {
		return
	}

	hs.killHost(h, w.withProbability(0.4))
	if w.withProbability(0.4) {
		w.advanceRandomTime(0, pickRandom(w.random, []time.Duration{time.Second, 15 * time.Second}))
		hs.startStoppedHost(h)
	}
}

func (hs *historyScenario) killHost(h *historyHost, powerOff bool) {
	w := hs.world
	w.logf("%v crashes, with its machine: %v", h.process, powerOff)
	w.counters.Crashes++
	h.isPoweredOff = powerOff

	// Reads normally wait for a crashed node. The exception is a node without a disk store whose
	// peers see that its process is dead, because they then remove it from the roll automatically.
	knowsHost := func(peer *historyHost) bool {
		return peer.isRunningAndNotDraining() && peer.knownRollGenerations[h.index] == h.rollGeneration && peer != h
	}
	h.awaitedByReads = powerOff || hs.isDurable || hs.countHosts(knowsHost) == 0

	h.process.kill()
	hs.lastFaultAt = w.now
	if !h.awaitedByReads {
		hs.lastNodeAbsentAt = w.now + int64(w.params.leaveGrace)
	}
}

func (hs *historyScenario) crashOne() { hs.crashHost(hs.randomHostWhere((*historyHost).isRunning)) }

// crashTwoInSequence crashes two processes, with enough time in between for the cluster to repair
// the first loss.
func (hs *historyScenario) crashTwoInSequence() {
	for range 2 {
		if hosts := hs.shuffledHostsWhere((*historyHost).acceptsClients); len(hosts) > 2 {
			hs.recoverFromFaults()
			if hosts[0].acceptsClients() {
				hs.killHost(hosts[0], false)
			}
		}
	}
	hs.world.advanceRandomTime(2*replicaRepairTime, 3*replicaRepairTime)
}

// crashPublisher crashes a publisher's node at a moment when its latest events have reached at most
// one of its peers.
func (hs *historyScenario) crashPublisher() {
	w := hs.world
	writer := pickRandom(w.random, hs.publishers)
	if writer.site == nil || writer.site.process == nil {
		return
	}

	h := hs.hostAt(writer.site)
	peers := hs.shuffledHostsWhere(func(peer *historyHost) bool { return peer != h && peer.isRunning() })
	hs.runFaultFor(&hs.activeSlowLinks, time.Second, func() {})
	for _, peer := range peers[min(len(peers), 1):] {
		w.network.holdPacketsUntil(h.site, peer.site, w.now+int64(time.Second))
	}

	for range 3 {
		writer.publish(pickRandom(w.random, hs.topics))
	}
	w.advanceRandomTime(0, 200*time.Millisecond)
	hs.crashHost(h)

	// wait before the next operation, which could make the nodes copy the events and thereby hide a
	// bug
	w.advanceRandomTime(replicaRepairTime+2*time.Second, 2*replicaRepairTime)
}

func (hs *historyScenario) cutPower() {
	hs.world.counters.PowerCuts++
	hosts := hs.shuffledHostsWhere((*historyHost).isRunning)
	for _, h := range hosts {
		hs.killHost(h, true)
	}
	hs.startCluster(hosts)
}

// shutDownWithShortTimeout stops a node with a drain_timeout that may be too short.
func (hs *historyScenario) shutDownWithShortTimeout() {
	if h := hs.randomHostWhere((*historyHost).acceptsClients); h != nil {
		hs.lastFaultAt = hs.world.now
		hs.shutDownGracefully(h, hs.world.randomDuration(0, 50*time.Millisecond))
	}
}

// blockPathsFor blocks all network paths between two groups of hosts for the given duration.
func (hs *historyScenario) blockPathsFor(side, others []*historyHost, duration time.Duration) {
	set := func(on bool) {
		for _, a := range side {
			for _, b := range others {
				hs.world.logf("%s is partitioned from %s: %v", a.name, b.name, on)
				hs.world.network.setPairBlocked(a.site, b.site, on)
				a.peerLinkedSince[b.index] = 0
				b.peerLinkedSince[a.index] = 0
			}
		}
	}

	set(true)
	hs.runFaultFor(&hs.activePartitions, duration, func() { set(false) })
}

func (hs *historyScenario) isolateHosts(side []*historyHost, duration time.Duration) {
	hs.world.counters.Partitions++
	others := hs.shuffledHostsWhere(func(h *historyHost) bool { return !slices.Contains(side, h) })
	hs.blockPathsFor(side, others, duration)
}

// partitionRandomHosts isolates one or two nodes. During a long partition, the simulated operator
// either declares those nodes lost or tries to clear a history.
func (hs *historyScenario) partitionRandomHosts() {
	w := hs.world
	hosts := hs.shuffledHostsWhere((*historyHost).isRunning)
	if len(hosts) < 2 {
		return
	}

	side := hosts[:min(len(hosts)-1, 1+w.random.IntN(2))]
	duration := w.randomDuration(time.Second,
		pickRandom(w.random, []time.Duration{5 * time.Second, 30 * time.Second, 90 * time.Second}))
	if w.options.swarm && w.withProbability(0.5) {
		duration = 2 * replicaRepairTime
	}
	hs.isolateHosts(side, duration)
	if duration < 2*replicaRepairTime {
		return
	}

	w.advanceRandomTime(replicaRepairTime/2, replicaRepairTime)
	if w.withProbability(0.5) {
		hs.workload.clearRandomHistory()
		return
	}

	for _, h := range side {
		if via := hosts[len(hosts)-1]; via.acceptsClients() {
			hs.declareNodeLost(h, via)
		}
	}

	// isolate the same nodes a second time, to check that reads wait for them again after their
	// return
	if w.withProbability(0.5) {
		hs.recoverFromFaults()
		hs.isolateHosts(side, replicaRepairTime)
	}
}

// partitionRandomPair blocks the direct network path between two random nodes, which then have to
// communicate through a third.
func (hs *historyScenario) partitionRandomPair() {
	if hosts := hs.shuffledHostsWhere((*historyHost).isRunning); len(hosts) > 1 {
		hs.world.counters.PairCuts++
		hs.blockPathsFor(hosts[:1], hosts[1:2], hs.world.randomDuration(time.Second, 30*time.Second))
	}
}

// throttleRandomNode limits the bandwidth from one node to the others. The node may be restarted
// meanwhile.
func (hs *historyScenario) throttleRandomNode() {
	w := hs.world
	h := hs.randomHostWhere((*historyHost).isRunning)
	if h == nil {
		return
	}

	delayPerByte := w.randomDuration(10*time.Microsecond, 200*time.Microsecond)
	w.logf("a byte from %s takes %v", h.name, delayPerByte)
	hs.counters.SlowLinks++

	add := func(d time.Duration) {
		for _, s := range w.sites {
			w.network.path(h.site, s).delayPerByte += d
		}
	}
	add(delayPerByte)
	hs.runFaultFor(&hs.activeSlowLinks, w.randomDuration(5*time.Second, 40*time.Second), func() { add(-delayPerByte) })

	if w.withProbability(0.5) {
		hs.restartGracefully(h)
	}
}

func (hs *historyScenario) pauseRandomNode() {
	if h := hs.randomHostWhere((*historyHost).acceptsClients); h != nil {
		p := h.process
		hs.world.counters.Stops++
		p.setPaused(true)
		h.peerLinkedSince = [maxHistoryHosts]int64{}
		for _, peer := range hs.hosts {
			peer.peerLinkedSince[h.index] = 0
		}

		hs.runFaultFor(&hs.activePartitions, hs.world.randomDuration(200*time.Millisecond, 20*time.Second), func() {
			p.setPaused(false)
		})
	}
}

func (hs *historyScenario) backUpRunningHostDisks() {
	for _, h := range hs.shuffledHostsWhere((*historyHost).isRunning) {
		h.diskBackups = append(h.diskBackups, h.disk.clone())
	}
}

// toggleWrongClock toggles the clock of skewedHost between wrong and correct.
func (hs *historyScenario) toggleWrongClock() {
	hs.world.counters.Skews++
	hs.clockWasSkewed = true
	hs.skewedHost.clockSkew = hs.clockSkew - hs.skewedHost.clockSkew
	hs.world.logf("the clock of %s is off by %v", hs.skewedHost.name, hs.skewedHost.clockSkew)
}

// restartSkewedHostInPartition isolates the node with the wrong clock and restarts it. The
// partition lasts long enough for the node to scan for expired events without a correct clock to
// compare with.
func (hs *historyScenario) restartSkewedHostInPartition() {
	h := hs.skewedHost
	if h.clockSkew == 0 {
		hs.toggleWrongClock()
	}

	hs.isolateHosts([]*historyHost{h}, hs.world.randomDuration(15*time.Second, 100*time.Second))
	if h.isRunning() {
		hs.killHost(h, false)
	}
	hs.startHost(h)
}
