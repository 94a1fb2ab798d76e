package sim

import (
	"slices"
	"syscall"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// This file has the scenario of durable runs, which repeatedly stop and restart the whole cluster.
// Some restarts are interrupted by the next outage. The checker (check_durable.go) queries only the
// running nodes, and never inspects the contents of a disk.

const (
	// defaultDurableRunLength is the default length of a durable run.
	defaultDurableRunLength = 15 * time.Minute
	// stateMergeTime is how long the nodes may take to merge their stored state, once all serve
	// clients and all disks work.
	stateMergeTime = 12 * time.Second
	// nodesReadyTimeout is how long a durable run waits until all nodes serve clients and all disks
	// work.
	nodesReadyTimeout = time.Minute

	roomHistoryCapacity = 6
	logHistoryCapacity  = 12
)

// durableScenario is the scenario that tests durable realms: it writes to the cluster, and restarts
// all nodes with stale, empty or failing disks.
type durableScenario struct {
	hostPool[durableHost]
	retainFor     time.Duration // the default lifetime of retained events; 0 means that they never expire
	writesEnabled bool
	ledger        durableLedger

	partitionedSites     []*site // the sites on one side of the current partition; nil if there is no partition
	lastTopologyChangeAt int64   // when a process or a partition last started or ended
}

// durableHost is a simulated host in a durable run, with its disk and the checker's state for its
// process.
type durableHost struct {
	*site
	disk        *simulatedDisk
	diskBackups []*simulatedDisk // earlier copies of the disk, which the run may restore as stale disks

	maxCommitLatency time.Duration // the longest time that a commit takes
	stalledUntil     int64

	client            *jsonClient
	uncommittedWrites []writeReceipt
	lastDiskFaultAt   int64 // when the disk alarm was last seen, or the disk was last swapped or damaged

	lastPeerSeenAt, lastDiskAlarmAt int64
	// the disk alarm at the last call of observeDiskAlarm, and how often it had been raised
	hadDiskAlarm   bool
	diskAlarmCount uint64

	// Reads wait for the events of a failed handover until its disk returns with them, or the node
	// is forgotten. Stale disks can undo both, so these fields stay set.
	hasFailedHandover, needsForget bool
}

// simulatedDisk is a node's simulated storage, together with the writes that it must contain
// according to the durability guarantee.
type simulatedDisk struct {
	*durable.MemoryStorage
	requiredWrites map[*durableWrite]bool
}

func newDisk() *simulatedDisk {
	return &simulatedDisk{new(durable.MemoryStorage), map[*durableWrite]bool{}}
}

const healthyCommitLatency = 30 * time.Millisecond

// randomizeDurableParams adjusts the parameters for a durable run. It makes the network fast and
// reliable, so that a write reaches the connected nodes within writePropagationTime.
func (w *World) randomizeDurableParams(d *runParams) {
	d.mode = Safety
	if w.options.Nodes == 0 {
		d.nodeCount = min(d.nodeCount, []int{1, 2, 3, 3, 3, 3, 4, 5}[w.random.IntN(8)])
	}

	d.maxWorkerDelay = min(d.maxWorkerDelay, time.Millisecond)
	d.maxClusterLoopDelay = min(d.maxClusterLoopDelay, time.Millisecond)
	d.maxMailboxDelay = min(d.maxMailboxDelay, time.Millisecond)

	d.minPacketDelay = 50 * time.Microsecond
	d.maxPacketDelay = w.randomDuration(100*time.Microsecond, 5*time.Millisecond)
	d.packetJitter = 100 * time.Microsecond
	d.packetLossRate = 0

	d.meanFalseFailureInterval = 0
	d.maxUsualAliveReportDelay = time.Second
	d.maxRareAliveReportDelay = 3 * time.Second

	d.maxRetainedEvents = 0
	d.idBits = 53
}

func (w *World) runDurable() Result {
	scenario := &durableScenario{
		hostPool:  hostPool[durableHost]{world: w},
		retainFor: pickRandom(w.random, []time.Duration{0, 2 * time.Minute, 5 * time.Minute, time.Hour}),
	}
	w.scenario = scenario
	w.healthHistory.world = w
	for _, s := range w.sites {
		s.clockSkew = 0 // the checker orders writes by the true time
		scenario.hosts = append(scenario.hosts,
			&durableHost{site: s, disk: newDisk(), maxCommitLatency: healthyCommitLatency})
	}

	scenario.ledger.init(scenario)
	scenario.writeNext()

	for !w.isAborted() {
		scenario.startAll()

		isInterrupted := w.now < w.endsAt && w.withProbability(0.2)
		if !isInterrupted {
			scenario.awaitMergeAndCheck()
			if w.now >= w.endsAt {
				break
			}
			scenario.writeWithFaults()
		}

		scenario.stopAll()
		scenario.replaceDisks()
		w.advanceRandomTime(0, 10*time.Second)
		if w.withProbability(0.05) {
			w.advanceRandomTime(0, 3*time.Minute)
		}
	}

	return w.result()
}

func (s *durableScenario) configure(p *process, c *simnode.Config) {
	w := s.world
	h := s.hosts[p.site.index]
	s.lastTopologyChangeAt = w.now

	c.RetainFor = s.retainFor
	c.Rules = durableAuthRules
	c.Durable = true
	c.Storage = h.disk.MemoryStorage
	c.ExpectedPeers = len(s.hosts) - 1
	c.Histories = []route.HistoryConfig{{Topic: logHistoryTopic, Events: logHistoryCapacity}}
	c.TopicHistories = route.TopicHistories{
		{Match: wamp.Prefix, Pattern: roomTopicPrefix, TopicLimits: route.TopicLimits{Events: roomHistoryCapacity}},
	}
	c.Frame = nil

	c.Commit = func(job func()) {
		latency := w.randomDuration(h.maxCommitLatency/4, h.maxCommitLatency)
		w.scheduleAt(max(h.stalledUntil, w.now+int64(latency)), func() {
			if !p.hasExited {
				job()
			}
		})
	}

	ready := c.Ready
	c.Ready = func() {
		ready()
		w.scheduleAfter(0, func() {
			s.ledger.checkStartedNode(h)
			h.client = w.connectJSON(h.site, durableRealm)
		})
	}
}

func (s *durableScenario) afterIteration(p *process) {
	for _, other := range s.hosts {
		if peer, known := p.simNode.PeerView(other.name); known && peer.State == gossip.Reachable {
			s.hosts[p.site.index].lastPeerSeenAt = s.world.now
			return
		}
	}
}

func (s *durableScenario) onProcessExit(p *process) {
	h := s.hosts[p.site.index]
	p.checkNoFailure()
	s.markOverdueCommitted(h)

	if p.simNode.Cluster().HandoverError() != nil {
		h.hasFailedHandover = true
		h.needsForget = h.needsForget || !p.shutdownComplete || h.disk.Err != nil
	}

	if p.shutdownComplete {
		isFlushed := p.flushStorage(h.disk.Err == nil)
		if isFlushed {
			h.markCommitted(s.world.now)
		} else {
			h.lastDiskFaultAt = s.world.now
		}
	}

	h.uncommittedWrites = nil
	h.client = nil
	s.lastTopologyChangeAt = s.world.now
}

// startAll starts the nodes in a random order, with random pauses between them. A pause may be
// longer than the time for which a starting node waits for its peers.
func (s *durableScenario) startAll() {
	w := s.world
	s.writesEnabled = w.withProbability(0.7)
	maxPause := pickRandom(w.random, []time.Duration{
		0, 300 * time.Millisecond, 3 * time.Second, 15 * time.Second, 15 * time.Second, 80 * time.Second,
	})

	for _, h := range s.shuffledHosts() {
		if w.withProbability(0.15) {
			s.breakDisk(h)
		}
		h.powerOn()
		h.start()
		w.advanceRandomTime(0, maxPause)
	}
}

// awaitMergeAndCheck waits until all nodes serve clients and have had time to merge their stored
// state and commit it to disk. It then checks the contents of all nodes.
func (s *durableScenario) awaitMergeAndCheck() {
	w := s.world
	s.writesEnabled = false

	isUnready := func(h *durableHost) bool {
		hasDiskFault := h.disk.Err != nil || h.stalledUntil > w.now || h.maxCommitLatency > healthyCommitLatency
		return h.process == nil || !h.process.isServing || hasDiskFault
	}
	allAreReady := w.waitFor(nodesReadyTimeout, func() bool { return !slices.ContainsFunc(s.hosts, isUnready) })
	if !allAreReady {
		w.reportViolation("%v after the last start, not all nodes serve clients", nodesReadyTimeout)
		return
	}

	w.advanceRandomTime(stateMergeTime, stateMergeTime)
	s.forgetLostHandovers()

	for _, h := range s.hosts {
		s.markOverdueCommitted(h)
		if h.lastDiskFaultAt == w.now {
			w.reportViolation("%v still has the disk alarm, %v after its disk has recovered", h.process, stateMergeTime)
		}
	}
	s.ledger.checkAllNodes()
}

// forgetLostHandovers gives up the events of the failed handovers whose disks have not returned, as
// an operator would.
func (s *durableScenario) forgetLostHandovers() {
	for _, h := range s.hosts {
		n := h.process.simNode
		if h.needsForget {
			s.world.logf("the failed handover of %s is forgotten", h.name)
			n.Later(0, func() { n.Cluster().Forget(h.name) })
			s.world.advanceRandomTime(time.Second, time.Second)
		}
	}
}

// writeWithFaults lets the clients write for a random time, during which disks may fail, nodes may
// exit and the network may be partitioned.
func (s *durableScenario) writeWithFaults() {
	w := s.world
	s.writesEnabled = true
	for range 1 + w.random.IntN(4) {
		w.advanceRandomTime(0,
			pickRandom(w.random, []time.Duration{3 * time.Second, 10 * time.Second, 40 * time.Second}))

		h := pickRandom(w.random, s.hosts)
		switch n := w.random.IntN(10); {
		case h.process == nil || h.process.isShuttingDown:
		case n < 3:
			h.backUpDisk(s)
		case n < 6:
			s.breakDisk(h)
		case n == 6:
			s.cutPower(h)
		case n == 7:
			h.process.shutDownGracefully()
		case n == 8 && s.partitionedSites == nil && len(s.hosts) > 1:
			s.partitionedSites, _ = (&faultInjector{world: w}).splitSitesRandomly()
			w.counters.Partitions++
			s.setPartition(true)
		}
	}

	w.advanceRandomTime(0, 6*time.Second)
}

func (s *durableScenario) setPartition(on bool) {
	s.lastTopologyChangeAt = s.world.now
	s.world.logf("partition of %d nodes, including %s: %v", len(s.partitionedSites), s.partitionedSites[0].name, on)

	for _, a := range s.partitionedSites {
		for _, b := range s.world.sites {
			if !slices.Contains(s.partitionedSites, b) {
				s.world.network.setPairBlocked(a, b, on)
			}
		}
	}
}

// breakDisk makes a disk fail, stall or slow down for a while.
func (s *durableScenario) breakDisk(h *durableHost) {
	w := s.world
	store := h.disk.MemoryStorage
	duration := s.world.randomDuration(500*time.Millisecond, 45*time.Second)
	w.counters.DiskFaults++

	switch w.random.IntN(3) {
	case 0:
		w.logf("the disk of %s is full for %v", h.name, duration)
		store.Err = syscall.ENOSPC
		w.scheduleAfter(duration, func() { store.Err = nil })
	case 1:
		w.logf("the disk of %s stalls for %v", h.name, duration/4)
		h.stalledUntil = w.now + int64(duration/4)
	default:
		h.maxCommitLatency = w.randomDuration(300*time.Millisecond, 2*time.Second)
		w.logf("commits on %s take up to %v for %v", h.name, h.maxCommitLatency, duration)
		w.scheduleAfter(duration, func() { h.maxCommitLatency = healthyCommitLatency })
	}
}

func (s *durableScenario) cutPower(h *durableHost) {
	if h.process != nil {
		s.world.counters.Crashes++
		h.isPoweredOff = s.world.withProbability(0.7) // otherwise only the process is killed
		h.process.kill()
	}
}

// stopAll ends all processes: by a power cut, or gracefully, together or one by one.
func (s *durableScenario) stopAll() {
	w := s.world
	if w.withProbability(0.6) {
		w.logf("power cut")
		w.counters.PowerCuts++
		for _, h := range s.hosts {
			s.cutPower(h)
		}
	} else {
		w.counters.OrderlyStops++
		pause := pickRandom(w.random, []time.Duration{0, time.Second, 10 * time.Second})
		for _, h := range s.shuffledHosts() {
			if h.process != nil {
				h.process.shutDownGracefully()
			}
			w.advanceRandomTime(0, pause)
		}
		w.waitFor(maxGracefulShutdownTime, func() bool {
			return !slices.ContainsFunc(s.hosts, func(h *durableHost) bool { return h.process != nil })
		})
	}

	if s.partitionedSites != nil {
		s.setPartition(false)
		s.partitionedSites = nil
	}
}

// replaceDisks gives some nodes a stale, empty or damaged disk. It picks no node, one node, or all
// nodes but one.
func (s *durableScenario) replaceDisks() {
	w := s.world
	hosts := s.shuffledHosts()
	count := pickRandom(w.random, []int{0, 0, 1, 1, 1, len(s.hosts) - 1})
	for _, h := range hosts[:count] {
		h.lastDiskFaultAt = w.now
		h.needsForget = h.needsForget || h.hasFailedHandover

		switch n := w.random.IntN(4); {
		case n < 2 && len(h.diskBackups) > 0:
			w.logf("%s gets a stale disk", h.name)
			w.counters.StaleDisks++
			h.disk = pickRandom(w.random, h.diskBackups).clone()
		case n == 2:
			w.logf("the disk of %s is damaged", h.name)
			w.counters.DamagedDisks++
			damagedFraction := w.random.Float64()
			h.disk.SimulateDamage(func(durable.Record) bool { return w.withProbability(damagedFraction) })
			clear(h.disk.requiredWrites)
		default:
			w.logf("%s gets an empty disk", h.name)
			w.counters.EmptyDisks++
			h.disk = newDisk()
		}
	}

	h := pickRandom(w.random, s.hosts)
	if w.withProbability(0.5) {
		h.backUpDisk(s)
	}
}
