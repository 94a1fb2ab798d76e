package sim

import (
	"slices"
	"time"

	"kleeblatt/chaos/simnode"
	"kleeblatt/internal/store/safety"
)

const swarmTopicCount = 10

// storageFeature is a storageRun among the other clients of a swarm run. With an operator, the run has single faults. Otherwise
// it has the ordinary faults, which overlap.
type storageFeature struct {
	*storageRun
	hasOperator    bool
	clientInterval time.Duration
	diskBackups    map[*site]*cachedDisk // the disks as of the last start
}

func storageHooks(w *World) featureHooks {
	r := &storageFeature{
		storageRun: w.newStorageRun(w.plan.has, swarmTopicCount), hasOperator: w.plan.has(withOperator),
		clientInterval: w.plan.interval(withStorage, 2*time.Second), diskBackups: map[*site]*cachedDisk{},
	}
	r.keepsHosts = true
	hooks := featureHooks{adjustParams: r.adjustParams, configure: r.configure, stopActions: func() { r.isLoaded = false }}
	if r.hasOperator {
		hooks.drive, hooks.onProcessExit, hooks.runFinalChecks = r.driveSingleFaults, r.onProcessExit, r.checkAllNodes
		return hooks
	}
	hooks.start, hooks.onProcessExit, hooks.runFinalChecks = r.startAmidFaults, r.countLosses, r.repairAndCheck
	if r.isDurable {
		hooks.faults = []faultKind{{3, r.fillRandomDisk}}
	}
	return hooks
}

func (r *storageFeature) adjustParams(d *runParams) {
	d.maxRetainedEvents, d.forgetAfter = 0, r.forgetAfter
	if !r.hasOperator {
		return
	}
	r.world.faultsStopped = true
	d.nodeCount = max(d.nodeCount, minSingleFaultNodes)
	d.mode, d.faultRegime, d.restartsWithoutPause = Safety, regimeNodeLosses, false
	d.packetLossRate, d.meanFalseFailureInterval = 0, 0
	d.maxUsualAliveReportDelay, d.maxRareAliveReportDelay = fastAliveReportDelay, fastAliveReportDelay
}

func (r *storageFeature) configure(p *process, c *simnode.Config) {
	for len(r.hosts) < len(r.world.sites) {
		r.adoptSite(r.nextZone())
	}
	r.diskBackups[p.site] = r.hostAt(p.site).disk.clone()
	r.configureStorage(p, c)
}

func (r *storageFeature) driveSingleFaults() {
	w := r.world
	for _, s := range w.sites {
		s.clockSkew = 0
	}
	r.monitorRepeatedly(0)
	w.advanceRandomTime(faultFreeStartupTime, faultFreeStartupTime)
	r.operate(r.clientInterval, w.endsAt-int64(idleTimeBeforeRunEnd))
}

// startAmidFaults starts the clients once the cluster has formed, and runs kleeblatt wait now and then.
func (r *storageFeature) startAmidFaults(*workload) {
	w, f := r.world, r.currentFault()
	f.name, f.isUnapproved, f.losses = "final repair", true, &lossCount{}
	r.monitorRepeatedly(0)
	hasStarted := false
	w.repeat(2*r.clientInterval, func() {
		if hasStarted && !r.isLoaded || w.now > w.endsAt-int64(idleTimeBeforeRunEnd) {
			return
		}
		r.pollWait(safety.Options{}, func(x *waitResult) {
			if !hasStarted && x.IsSafe() && len(x.processes) == w.params.nodeCount {
				hasStarted = true
				r.startClients(r.clientInterval)
			}
		})
	})
}

// lossCount counts the ordinary faults that may have destroyed a copy.
type lossCount struct{ processes, disks int }

// countLosses counts the end of a process. It replaces the disk if the fault has chosen an empty or old data directory.
func (r *storageFeature) countLosses(p *process) {
	r.onProcessExit(p)
	h, losses := r.hostAt(p.site), r.faults[0].losses
	if r.world.params.faultRegime != regimeRestarts || !p.shutdownComplete {
		losses.processes++
	}
	switch h.diskEpoch {
	case p.simNode.Life().Epoch:
		return
	case 0:
		h.installBlankDisk()
	default:
		h.disk = r.diskBackups[p.site]
	}
	losses.disks++
}

// exceedsOneLoss reports whether overlapping faults may have destroyed two copies in memory or, if isOnDisks is set, on disks.
func (r *storageRun) exceedsOneLoss(isOnDisks bool) bool {
	switch losses := r.faults[0].losses; {
	case losses == nil:
		return false
	case r.world.counters.Twins > 0: // the duplicate replaces a node with an empty one, and then ends
		return true
	case isOnDisks:
		return losses.disks > 1
	default:
		return losses.processes > 1
	}
}

// presumedCrashes returns the number of running nodes that a read need not wait for, because a firewall has refused the connections
// to them for leave_grace. Reads do wait for a crashed node with a store.
func (r *storageRun) presumedCrashes(x *historyRead) int {
	return r.countHosts(func(h *storageHost) bool {
		return !r.isDurable && h.isRunning() && h.process.mayCountAsCrashed && h.process.wasCutOffFrom(x.site, x.sentAt)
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
	crashes := losses.processes + r.presumedCrashes(x)
	return r.exceedsOneLoss(false) || crashes > 1 || mayHaveOneCopy && (crashes > 0 || r.forgetAfter > 0 && r.faults[0].safeAt == never)
}

func (r *storageFeature) fillRandomDisk(f *faultInjector) string {
	h := r.hostAt(f.randomSite())
	disk := h.disk
	r.counters.FullDisks++
	disk.space = pickRandom(r.world.random, []diskSpace{spaceScarce, spaceExhausted})
	r.world.scheduleAfter(min(f.randomFaultDuration(), r.timeUntilRepair()), func() { disk.space = spaceAvailable })
	return "the disk of " + h.name + " is full"
}

func (r *storageFeature) timeUntilRepair() time.Duration {
	w := r.world
	if w.params.mode == Liveness {
		return max(0, w.params.healAt-time.Duration(w.now-w.startedAt))
	}
	return max(0, time.Duration(w.endsAt-w.now))
}

// repairAndCheck ends all faults. Every node must then become ready, and kleeblatt wait must succeed.
func (r *storageFeature) repairAndCheck() {
	w := r.world
	if len(w.violations) > 0 {
		return
	}
	r.isLoaded = false
	w.faultInjector.repairAll()
	members := r.hosts[:w.params.nodeCount]
	for _, h := range members {
		r.awaitExit(h)
		h.start()
	}
	for _, h := range members {
		r.awaitReady(h)
		r.awaitLinks(h, len(members)-1)
	}
	r.checkAllNodes()
}
