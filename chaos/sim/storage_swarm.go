package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
)

const swarmTopicCount = 10

// storageFeature is a storageRun among the other clients of a swarm run. With an operator, the run
// has single faults, and with one-fault those of the table. Otherwise it has the ordinary faults,
// which overlap.
type storageFeature struct {
	*storageRun
	hasOperator    bool
	clientInterval time.Duration
	diskBackups    map[*site]*cachedDisk // the disks as of the last start
}

func storageHooks(w *World) featureHooks {
	r := &storageFeature{
		storageRun: w.newStorageRun(w.plan.has, swarmTopicCount), hasOperator: w.plan.has(withOperator),
		clientInterval: w.storageClientInterval(), diskBackups: map[*site]*cachedDisk{},
	}
	r.keepsHosts = true
	r.hasOnlyHistories = !w.plan.has(withStorage) || w.plan.has(withOneFault)
	for _, t := range r.topics {
		t.isNeverKept = t.index%3 == 1
	}
	w.storage = r

	hooks := featureHooks{adjustParams: r.adjustParams, configure: r.configure, stopActions: func() {
		r.isLoaded = false
	}}
	hooks.onTransition = r.followers.readWhileTopicsMove
	if w.plan.has(withOneFault) {
		hooks.onProcessExit = r.onProcessExit
		hooks.runFinalChecks = r.checkAllNodes
		return hooks
	}

	if r.hasOperator {
		hooks.drive = r.driveSingleFaults
		hooks.onProcessExit = r.onProcessExit
		hooks.runFinalChecks = r.checkAllNodes
		return hooks
	}

	hooks.start = r.startAmidFaults
	hooks.onProcessExit = r.countLosses
	hooks.runFinalChecks = r.repairAndCheck
	if r.isDurable {
		hooks.faults = []faultKind{{3, r.fillRandomDisk}}
	}
	return hooks
}

// varyTopicLimits often raises per_topic, so that hardly an event is displaced and nearly all are
// required. With the correct clocks of one-fault, the events may expire during the run.
func (w *World) varyTopicLimits(limits *route.TopicLimits) {
	if w.withProbability(0.4) {
		limits.Events = 60
	}
	if w.plan.has(withOneFault) && w.withProbability(0.2) {
		limits.MaxAge = w.randomDuration(10*time.Second, 40*time.Second)
	}
}

// storageClientInterval is long unless storage is a subject of the run, because every run has these
// clients.
func (w *World) storageClientInterval() time.Duration {
	switch {
	case w.plan.has(withIdleLinks) && !w.plan.has(withStorage):
		return time.Minute
	case w.plan.has(withOneFault) || !w.plan.has(withStorage):
		return min(w.plan.interval(withHistories, 6*time.Second), 10*time.Second)
	}
	return w.plan.interval(withStorage, 2*time.Second)
}

func (sf *storageFeature) adjustParams(d *runParams) {
	d.forgetAfter = sf.forgetAfter
	if !sf.hasOnlyHistories {
		d.maxRetainedEvents = 0
	}
	if !sf.hasOperator {
		return
	}

	sf.world.faultsStopped = true
	d.nodeCount = max(d.nodeCount, minSingleFaultNodes)
	d.mode = Safety
	d.faultRegime = regimeNodeLosses
	d.restartsWithoutPause = false
	d.packetLossRate = 0
	d.meanFalseFailureInterval = 0
	d.maxUsualAliveReportDelay = fastAliveReportDelay
	d.maxRareAliveReportDelay = fastAliveReportDelay
}

func (sf *storageFeature) configure(p *process, c *simnode.Config) {
	for len(sf.hosts) < len(sf.world.sites) {
		zone := sf.nextZone()
		// it has a copy of the configuration, and peers know zones by node name
		if s := sf.world.sites[len(sf.hosts)]; s.isDuplicateNode {
			zone = sf.hosts[hostIndexOf(s.name)].zoneName
		}
		sf.adoptSite(zone)
	}

	sf.diskBackups[p.site] = sf.hostAt(p.site).disk.clone()
	sf.configureStorage(p, c)
}

func (sf *storageFeature) driveSingleFaults() {
	w := sf.world
	for _, s := range w.sites {
		s.clockSkew = 0
	}

	sf.monitorRepeatedly(0)
	w.advanceRandomTime(faultFreeStartupTime, faultFreeStartupTime)
	sf.operate(sf.clientInterval, w.endsAt-int64(idleTimeBeforeRunEnd))
}

// startAmidFaults starts the clients once the cluster has formed, and runs kleeblatt wait now and
// then.
func (sf *storageFeature) startAmidFaults(*workload) {
	w := sf.world
	f := sf.currentFault()
	f.name = "final repair"
	f.isUnapproved = true
	f.losses = &lossCount{}
	sf.monitorRepeatedly(0)

	hasStarted := false
	w.repeat(min(2*sf.clientInterval, 4*time.Second), func() {
		hasNothingToSecure := hasStarted && (!sf.isLoaded || sf.hasOnlyHistories)
		if hasNothingToSecure || w.now > w.endsAt-int64(idleTimeBeforeRunEnd) {
			return
		}

		sf.pollWait(safety.Options{}, func(x *waitResult) {
			if !hasStarted && x.IsSafe() && len(x.processes) == w.params.nodeCount {
				hasStarted = true
				f.allowsNotices = !w.options.Calm || w.plan.has(withLargeEvents)
				sf.startClients(sf.clientInterval)
			}
		})
	})
}

// lossCount counts the ordinary faults that may have destroyed a copy.
type lossCount struct {
	processes, disks int
	// a node that had become ready has ended, even gracefully, while all other nodes were down or
	// still starting
	hadFullOutage bool
}

// countLosses counts the end of a process. It replaces the disk if the fault has chosen an empty or
// old data directory.
func (sf *storageFeature) countLosses(p *process) {
	sf.onProcessExit(p)

	h := sf.hostAt(p.site)
	losses := sf.faults[0].losses
	if sf.world.params.faultRegime != regimeRestarts || !p.shutdownComplete {
		losses.processes++
	}

	isReadyPeer := func(o *storageHost) bool { return o != h && o.isRunning() && o.process.readyAt != 0 }
	if p.readyAt != 0 && sf.countHosts(isReadyPeer) == 0 {
		losses.hadFullOutage = true
	}

	switch h.diskEpoch {
	case p.simNode.Incarnation().Epoch:
		return
	case 0:
		h.installBlankDisk()
	default:
		h.disk = sf.diskBackups[p.site]
	}
	losses.disks++
}

// exceedsOneLoss reports whether overlapping faults may have destroyed two copies in memory or, if
// isOnDisks is set, on disks.
func (r *storageRun) exceedsOneLoss(isOnDisks bool) bool {
	switch losses := r.faults[0].losses; {
	case losses == nil:
		return false
	case r.world.counters.Twins > 0: // the duplicate replaces a node with an empty one, and then ends
		return true
	case isOnDisks:
		return losses.disks > 1
	default:
		return losses.processes > 1 || (losses.hadFullOutage && !r.isDurable)
	}
}

// presumedCrashes returns the number of running nodes that a read need not wait for, because a
// firewall has refused the connections to them for leave_grace. Reads do wait for a crashed node
// with a store.
func (r *storageRun) presumedCrashes(x *historyRead) int {
	return r.countHosts(func(h *storageHost) bool {
		return !r.isDurable && h.isRunning() && h.process.mayCountAsCrashed && h.process.wasCutOffFrom(x.site, x.sentAt)
	})
}

// failedDepartures returns the number of nodes that have given up their handover. Their peers stop
// waiting for them before their processes end.
func (r *storageRun) failedDepartures() int {
	return r.countHosts(func(h *storageHost) bool {
		return !r.isDurable && h.process != nil && !h.process.hasExited &&
			h.process.simNode.Cluster().HandoverError() != nil
	})
}

// mayBeLostAmidFaults reports whether the ordinary faults allow a complete read to lack an event.
func (r *storageRun) mayBeLostAmidFaults(e *historyEvent, x *historyRead) bool {
	losses := r.faults[0].losses
	if losses == nil || e.topic.isSynced {
		return r.exceedsOneLoss(true)
	}

	mayHaveOneCopy := slices.ContainsFunc(r.world.faultJournal.incidents, func(f *faultIncident) bool {
		return f.overlaps(e.firstSentAt-int64(replicaRepairTime), e.ackedAt)
	})
	crashes := losses.processes + r.presumedCrashes(x) + r.failedDepartures()
	mayLackOneNode := crashes > 0 || (r.forgetAfter > 0 && r.faults[0].safeAt == never)
	return r.exceedsOneLoss(false) || crashes > 1 || (mayHaveOneCopy && mayLackOneNode) || r.isClusterEnding()
}

// isClusterEnding reports whether all nodes are shutting down without a disk, and one of them no
// longer responds. It has had no successor, so its copies have ended with it.
func (r *storageRun) isClusterEnding() bool {
	staying := r.countHosts(func(h *storageHost) bool { return h.isRunning() && !h.process.isShuttingDown })
	exiting := r.countHosts(func(h *storageHost) bool { return !h.isRunning() || h.process.isExiting })
	return !r.isDurable && staying == 0 && exiting > 0
}

func (sf *storageFeature) fillRandomDisk(f *faultInjector) string {
	h := sf.hostAt(f.randomSite())
	disk := h.disk

	sf.counters.FullDisks++
	disk.space = pickRandom(sf.world.random, []diskSpace{spaceScarce, spaceExhausted})
	sf.world.scheduleAfter(min(f.randomFaultDuration(), sf.timeUntilRepair()), func() { disk.space = spaceAvailable })
	return "the disk of " + h.name + " is full"
}

func (sf *storageFeature) timeUntilRepair() time.Duration {
	w := sf.world
	if w.params.mode == Liveness {
		return max(0, w.params.healAt-time.Duration(w.now-w.startedAt))
	}
	return max(0, time.Duration(w.endsAt-w.now))
}

// repairAndCheck ends all faults. Every node must then become ready, and kleeblatt wait must
// succeed.
func (sf *storageFeature) repairAndCheck() {
	w := sf.world
	if len(w.violations) > 0 {
		return
	}

	sf.isLoaded = false
	w.faultInjector.repairAll()
	members := sf.hosts[:w.params.nodeCount]
	for _, h := range members {
		sf.awaitExit(h)
		h.start()
	}

	// A process that has just been paused still lists its links as healthy, until it notices their
	// silence and redials.
	for _, h := range members {
		if p := h.process; p != nil && p.pauseChangedAt != 0 && w.now-p.pauseChangedAt < int64(time.Second) {
			w.advanceRandomTime(time.Second, time.Second)
		}
	}

	for _, h := range members {
		sf.awaitReady(h)
		sf.awaitLinks(h, len(members)-1)
	}

	// A node that its peers had given up refuses reads until it has authorized its sessions again.
	for _, h := range members {
		w.waitFor(time.Duration(defaultTolerances.faultRecovery), func() bool {
			return h.process == nil || !h.process.mayBeQuarantined()
		})
	}

	sf.checkAllNodes()
}
