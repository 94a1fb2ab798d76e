package sim

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// A run with --disks checks the guarantee of the histories with disks=2, and that other histories
// survive the loss of a zone:
//
//	operator (disks.go, disks_faults.go) ─▶ nodes ◀─ publishers and readers (disks_clients.go)
//	                                          │                 │
//	                       disks (disks_storage.go) ─▶ checks (check_disks.go)
//
// The run consists of rounds. Each injects a few faults under load, repairs them all, and then
// reads every topic.

const (
	defaultDiskRunDuration = time.Minute
	// diskRecoveryTime is how long a node may need to commit again after its disk was repaired.
	diskRecoveryTime = 4500 * time.Millisecond
	// spareCopyRepairTime is how long the nodes may take to copy events to a replica that has
	// declined them.
	spareCopyRepairTime = time.Minute + replicaRepairTime
	// maxDiskEventBytes is the option bytes of the histories that displace events.
	maxDiskEventBytes = 8 << 10
	never             = math.MaxInt64
)

// zoneSet is a set of zones, with one bit for each.
type zoneSet uint16

func (s zoneSet) count() int { return bits.OnesCount16(uint16(s)) }

// diskScenario is the scenario of a run with --disks.
type diskScenario struct {
	hostPool[diskHost]
	historyLoad
	counters       *diskCounters
	histories      route.TopicHistories
	diskPublishers []*diskPublisher // by historyPublisher.index
	isLoaded       bool             // the clients publish and read

	blockedPairs [][2]*diskHost
	// destroyedZone is the zone in which disks were destroyed since the last repair, if any. The
	// guarantee allows only one.
	destroyedZone zoneSet
	// outageCount counts the partitions, stops and crashed zones of this round. Histories without
	// disks survive one.
	outageCount  int
	hadDiskFault bool // in this round
	lastChangeAt int64
}

// diskHost is a simulated host in a run with --disks.
type diskHost struct {
	*site
	zoneName    string  // "" if the node has no zone
	zone        zoneSet // a node without a zone has a bit of its own
	budgetBytes int     // limits.synced_history_bytes; 0 selects the default, which a run never reaches

	disk               *cachedDisk
	eventsByKey        map[string]*historyEvent // the events that are synced to the disk
	usualCommitLatency time.Duration
	maxCommitLatency   time.Duration
	isDiskStuck        bool
	diskHealthyAt      int64  // the time from which the node has to commit without delay
	runningCommit      func() // the job that the disk has yet to finish, or nil

	isDraining bool
	isRemoved  bool // the operator does not start this node again, except to scale up
	hasLeft    bool // the last process has shut down gracefully, or was removed
	// These are reset at the end of a round.
	hasBlankDisk bool // the node has started without data, so it may not know the other nodes
	hasRejoined  bool // the node has started after hasLeft, so the other nodes may not know it
	// Reads wait for the events of a failed handover until its disk returns with them, or the node
	// is forgotten.
	hasFailedHandover, hasFailedLastCommit bool
}

func (h *diskHost) needsForget() bool {
	return h.isRemoved || (h.hasFailedHandover && (h.hasBlankDisk || h.hasFailedLastCommit))
}

func (h *diskHost) isRunning() bool      { return h.process != nil }
func (h *diskHost) isMember() bool       { return !h.isRemoved }
func (h *diskHost) acceptsClients() bool { return h.process != nil && h.process.isServing }
func (h *diskHost) hasSmallBudget() bool { return h.budgetBytes > 0 }

func (w *World) randomizeDiskParams(d *runParams) {
	w.randomizeHistoryParams(d)
	d.nodeCount = pickRandom(w.random, []int{2, 3, 3, 3, 4, 4, 5, 6})
}

func (w *World) runDiskScenario() Result {
	r := &diskScenario{hostPool: hostPool[diskHost]{world: w}, counters: &w.counters.diskCounters}
	w.scenario = r
	w.traffic.mayDeclineCopies = func() bool { return r.countHosts((*diskHost).hasSmallBudget) > 0 }
	w.healthHistory.world = w
	r.historyLoad = historyLoad{realm: durableRealm, observer: r}

	r.createHosts()
	r.createTopics()
	r.startPublishers()
	w.repeat(2*time.Second, r.readRandomTopic)
	r.heal()

	for w.now < w.endsAt && !w.isAborted() {
		r.injectFaults()
		r.heal()
	}

	return w.result()
}

func (d *diskScenario) createHosts() {
	w := d.world
	hasBudgets := w.withProbability(0.2)
	for _, s := range w.sites {
		s.clockSkew = 0
		h := &diskHost{
			site: s,
			usualCommitLatency: pickRandom(w.random,
				[]time.Duration{2 * time.Millisecond, 10 * time.Millisecond, healthyCommitLatency}),
		}
		h.maxCommitLatency = h.usualCommitLatency
		if hasBudgets && w.withProbability(0.6) {
			h.budgetBytes = 8<<10 + w.random.IntN(120<<10)
		}

		d.installBlankDisk(h)
		d.hosts = append(d.hosts, h)
	}

	for d.zonesWhere((*diskHost).isMember).count() < 2 {
		d.assignZones()
	}
	for _, h := range d.hosts {
		w.logf("%s is in zone %q, with the budget %d", h.name, h.zoneName, h.budgetBytes)
	}

	labelledCount := len(d.shuffledHostsWhere(func(h *diskHost) bool { return h.zoneName != "" }))
	countIf(&d.counters.RunsWithoutZones, labelledCount == 0)
	countIf(&d.counters.RunsWithSomeZones, labelledCount > 0 && labelledCount < len(d.hosts))
	countIf(&d.counters.RunsWithZones, labelledCount == len(d.hosts))
}

// assignZones gives the hosts no zones, equal zones, unequal zones, or zones on only some hosts.
func (d *diskScenario) assignZones() {
	w := d.world
	layout := w.random.IntN(5)
	zoneCount := 2 + w.random.IntN(2)

	for i, h := range d.hosts {
		zone := w.random.IntN(zoneCount)
		if layout <= 2 {
			zone = i % zoneCount
		}
		h.zoneName = fmt.Sprintf("%c", 'a'+zone)
		h.zone = 1 << (maxHistoryHosts + zone)

		if layout == 0 || (layout == 4 && w.withProbability(0.4)) {
			h.zoneName = ""
			h.zone = 1 << i
		}
	}
}

func (d *diskScenario) createTopics() {
	add := func(prefix string, topicCount, disks, events, bytes int) {
		limits := route.TopicLimits{Events: events, Bytes: bytes, MaxAge: time.Hour}
		d.histories = append(d.histories,
			route.TopicHistory{Match: wamp.Prefix, Pattern: prefix, TopicLimits: limits, Disks: disks})
		for range topicCount {
			d.addTopic(d.histories[len(d.histories)-1])
		}
	}

	add(syncedTopicPrefix+"long.", 8, 2, route.MaxTopicHistoryEvents, 1<<20)
	add(syncedTopicPrefix+"short.", 4, 2, 1+d.world.random.IntN(15), maxDiskEventBytes)
	add(roomTopicPrefix, 6, 0, route.MaxTopicHistoryEvents, 1<<20)
}

func (d *diskScenario) installBlankDisk(h *diskHost) {
	h.disk = &cachedDisk{random: d.world.random, onSync: func(changes []durable.Record) { d.observeSync(h, changes) }}
	h.eventsByKey = map[string]*historyEvent{}
	h.hasBlankDisk = true
}

func (d *diskScenario) zonesWhere(is func(*diskHost) bool) (zones zoneSet) {
	for _, h := range d.hosts {
		if is(h) {
			zones |= h.zone
		}
	}
	return zones
}

func (d *diskScenario) configure(p *process, c *simnode.Config) {
	w := d.world
	h := d.hosts[p.site.index]

	c.Realms = []string{durableRealm}
	c.TokenLifetimes = nil
	c.Histories = nil
	c.Frame = nil
	c.Rules = historyAuthRules
	c.TopicHistories = d.histories
	c.Zone = h.zoneName

	c.Durable = true
	c.Storage = h.disk
	c.RetainFor = time.Hour

	c.Ready = func() {
		w.logf("%v is ready", p)
		p.isServing = !h.isDraining
		w.faultJournal.recordSiteUp(p.site)
	}
	c.Config = func(c *config.Config) {
		w.adjustNodeConfig(c)
		c.Limits.SyncedHistoryBytes = h.budgetBytes
		c.Cluster.ReadyWithoutHistories = h.hasSmallBudget() // its share may never fit
	}
	c.Commit = func(job func()) {
		h.runningCommit = job
		d.finishCommitLater(h, p)
	}
}

func (d *diskScenario) finishCommitLater(h *diskHost, p *process) {
	d.world.scheduleAfter(d.world.randomDuration(h.maxCommitLatency/4, h.maxCommitLatency), func() {
		switch job := h.runningCommit; {
		case p.hasExited:
		case h.isDiskStuck:
			d.world.scheduleAfter(clusterPollInterval, func() { d.finishCommitLater(h, p) })
		default:
			h.runningCommit = nil
			job()
		}
	})
}

func (d *diskScenario) afterIteration(*process) {}

func (d *diskScenario) onProcessExit(p *process) {
	w := d.world
	h := d.hosts[p.site.index]
	p.checkNoFailure()

	switch {
	case h.isDiskStuck:
	case p.shutdownComplete:
		p.flushStorage(h.disk.space == spaceAvailable)
	case h.runningCommit != nil:
		d.interruptCommit(h)
	}

	if h.isDraining && p.simNode.Cluster().HandoverError() != nil {
		h.hasFailedHandover = true
		hasCommitted := p.shutdownComplete && !h.isDiskStuck && h.disk.space == spaceAvailable
		h.hasFailedLastCommit = h.hasFailedLastCommit || !hasCommitted
	}

	h.runningCommit = nil
	h.hasLeft = h.isDraining
	h.isDraining = false
	d.lastChangeAt = w.now
}

// interruptCommit ends a commit before its write, between its write and its sync, or after its
// sync.
func (d *diskScenario) interruptCommit(h *diskHost) {
	d.counters.InterruptedCommits++
	progress := d.world.random.IntN(3)
	if progress > 0 {
		h.disk.diesBeforeSync = progress == 1
		h.runningCommit()
		h.disk.diesBeforeSync = false
	}
}

func (d *diskScenario) startHost(h *diskHost) {
	if h.isRunning() {
		return
	}

	h.hasRejoined = h.hasRejoined || h.hasLeft || h.isRemoved
	h.isRemoved = false
	h.powerOn()
	h.start()
}

// startStoppedMembers starts the nodes in random order, with pauses in which the first ones may
// serve clients alone.
func (d *diskScenario) startStoppedMembers() {
	w := d.world
	maxPause := pickRandom(w.random, []time.Duration{0, 300 * time.Millisecond, 3 * time.Second})
	for _, h := range d.shuffledHostsWhere(func(h *diskHost) bool { return h.isMember() && !h.isRunning() }) {
		d.startHost(h)
		w.advanceRandomTime(0, maxPause)
	}
}

func (d *diskScenario) areConnected(a, b *diskHost) bool {
	if !a.isRunning() || !b.isRunning() {
		return false
	}
	if a == b {
		return true
	}

	isBlocked := d.world.network.isTCPBlocked(a.site, b.site)
	return !isBlocked && a.process.canReach(b.process) && b.process.canReach(a.process)
}

func (d *diskScenario) allMembersAreConnected() bool {
	for _, a := range d.hosts {
		for _, b := range d.hosts {
			if a.isMember() && b.isMember() && !(a.acceptsClients() && d.areConnected(a, b)) {
				return false
			}
		}
	}
	return true
}

// heal ends a round. It repairs all faults, waits until the nodes have recovered, and reads every
// topic.
func (d *diskScenario) heal() {
	w := d.world
	d.repairNetwork()
	d.repairDisks()
	w.waitFor(2*drainTimeout, func() bool {
		return !slices.ContainsFunc(d.hosts, func(h *diskHost) bool { return h.isDraining })
	})
	d.startStoppedMembers()

	d.isLoaded = false
	areConnected := d.require(replicaRepairTime, "the nodes are not ready and connected", d.allMembersAreConnected)
	if !areConnected {
		return
	}

	// A node at its budget confirms nothing, so publications may wait and copies may be missing for
	// good.
	hasCapacity := !slices.ContainsFunc(d.hosts, (*diskHost).hasSmallBudget)
	if hasCapacity {
		d.require(replicaRepairTime, "publications are not acknowledged", d.publishersAreIdle)
	}

	w.advanceRandomTime(time.Second, time.Second)
	d.require(replicaRepairTime, "reads have the notice unreachable", d.readsAreComplete)
	d.checkRepair(hasCapacity)
	d.readAllTopics()

	for _, h := range d.hosts {
		w.waitFor(diskRecoveryTime, func() bool { return w.now >= h.diskHealthyAt })
		h.hasBlankDisk = h.isRemoved
		h.hasRejoined = false
		h.hasFailedHandover = false
		h.hasFailedLastCommit = false
	}

	d.outageCount = 0
	d.hadDiskFault = false
}

// require waits for a condition that must hold after all faults were repaired.
func (d *diskScenario) require(limit time.Duration, failure string, holds func() bool) bool {
	hasHeld := d.world.waitFor(limit, holds)
	if !hasHeld && !d.world.isAborted() {
		d.world.reportViolation("%v after all faults were repaired, %s", limit, failure)
	}
	return hasHeld
}

// readsAreComplete reports whether a read on each node reaches all nodes. If not, it forgets the
// lost ones, as an operator would.
func (d *diskScenario) readsAreComplete() bool {
	for _, via := range d.shuffledHostsWhere((*diskHost).acceptsClients) {
		if d.readIsComplete(via) {
			continue
		}

		for _, h := range d.hosts {
			if h.needsForget() {
				reply := d.callInNewSession(via.site, wamp.ProcedureForget, h.name)
				countIf(&d.counters.ForgottenNodes, callSucceeded(reply))
			}
		}

		d.world.advanceRandomTime(time.Second, time.Second)
		return false
	}
	return true
}
