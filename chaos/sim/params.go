package sim

import "time"

// maxNodes is the size of the largest simulated cluster.
const maxNodes = 20

// runParams are the parameters of a run, drawn from its seed.
type runParams struct {
	nodeCount         int
	workerCountBySite []int // the number of workers of each site
	mode              Mode

	// The longest scheduling delays: of a worker's loop (maxWorkerDelay), of loop 0
	// (maxClusterLoopDelay), of a mailbox's wake-up (maxMailboxDelay), and of a client's message
	// (maxClientDelay).
	maxWorkerDelay, maxClusterLoopDelay, maxMailboxDelay, maxClientDelay time.Duration

	// The delay, loss, duplication and reordering of packets on the network.
	minPacketDelay, maxPacketDelay, packetJitter             time.Duration
	packetLossRate, packetDuplicationRate, packetReorderRate float64
	// the longest wait for a retransmission in a stream
	maxRetransmitDelay time.Duration

	// The delays and errors of the membership model.
	// the range of the delay until an unreachable node is reported as failed
	minFailureReportDelay, maxFailureReportDelay time.Duration
	// the longest usual and the longest rare delay until a reachable node is reported as alive
	maxUsualAliveReportDelay, maxRareAliveReportDelay time.Duration
	// mean time between false failure reports in the cluster; 0: none
	meanFalseFailureInterval time.Duration
	// A node that has been reported as failed for longer than reapFailedNodeAfter may take up to
	// maxRareAliveReportDelay to be reported as alive.
	reapFailedNodeAfter time.Duration

	// The timeouts of the routing tables and links, and size limits that are small enough for a
	// short run to reach.
	hidePeerAfter, leaveGrace, goneSetRetention time.Duration
	linkDownAfter                               time.Duration
	linkWindowBytes, linkInFlightBytes          int
	maxGoneSetBytes, maxBufferedDeltaBytes      int
	maxChangeLogEntries                         int
	idBits                                      int
	outboxBytes                                 int
	usesStandbyPolicy                           bool // the nodes run with conflict: standby
	usesQueryDirectory                          bool // the nodes run with directory: query
	// the limit on retained events per realm; 0 selects the default, which exceeds the number of
	// topics
	maxRetainedEvents int
	limits            shrunkenLimits

	faultRegime          faultRegime
	restartsWithoutPause bool // with regimeRestarts, a restart may begin as soon as all nodes are ready
	maxReplayBufferBytes int  // the setting limits.kept_bytes; 0 selects the default
	// the size limit of the event store's messages, which must fit the small link windows of a run
	eventStorePageBytes int
	// the number of readers that the event store serves in one batch; 0 selects the default
	subscribersPerBatch     int
	detachLanes             bool          // the nodes run with lane_connections: always
	dropsSlowLinkEvents     bool          // the nodes run with slow_link: drop
	dropsSlowConsumerEvents bool          // the nodes run with slow_consumer: drop
	forgetAfter             time.Duration // the setting cluster.forget_after, or 0
	resumeGrace             time.Duration
	faultInterval           time.Duration
	healAt                  time.Duration // when a liveness run repairs all faults among a subset of the nodes
	convergenceTimeout      time.Duration // the time that the repaired nodes have to converge after healAt
}

// hasNearNetwork reports whether every path is at least as fast as in a run with causality, so that
// the nodes wait for each other.
func (p *runParams) hasNearNetwork() bool {
	return p.maxPacketDelay <= maxCausalPacketDelay && p.packetJitter <= maxCausalJitter && p.packetLossRate == 0
}

// One run in standbyOneInNRuns uses conflict: standby.
const standbyOneInNRuns = 5

// One run in queryDirectoryOneInNRuns uses directory: query.
const queryDirectoryOneInNRuns = 4

// One run in defaultLanesOneInNRuns uses the default lane_connections setting. In the others, every
// lane with traffic is detached.
const defaultLanesOneInNRuns = 3

// One run in lowRetainedLimitOneInNRuns allows fewer retained events than there are topics.
const lowRetainedLimitOneInNRuns = 6

// faultRegime selects which kinds of fault a run injects. Every regime but regimeAnyFaults injects
// one fault at a time on a network without packet loss. Under those conditions,
// docs/build/recovery.md promises that no event is missing.
type faultRegime uint8

const (
	regimeAnyFaults  faultRegime = iota
	regimeNodeLosses             // a node crashes or restarts
	regimeRestarts               // a node restarts gracefully
	regimePartitions             // a partition of less than 25 s, with the default timeouts
)

// fastAliveReportDelay is how long membership takes to report a new node in runs that inject one
// fault at a time.
const fastAliveReportDelay = 200 * time.Millisecond

// weightedFaultRegimes is the table from which a run draws its regime. The entries that are not
// listed are regimeAnyFaults.
var weightedFaultRegimes = [16]faultRegime{
	regimeNodeLosses, regimeNodeLosses, regimeNodeLosses, regimeRestarts, regimePartitions,
}

// One run in smallBuffersOneInNRuns has small replay buffers. One run in dropSlowOneInNRuns drops
// the events of slow consumers, and likewise for slow links.
const smallBuffersOneInNRuns, dropSlowOneInNRuns = 6, 6

// randomizeParams draws the run's parameters from its seed. The timeouts are short, so that a run
// of 150 s covers the state changes of an hour in production.
func (w *World) randomizeParams() runParams {
	d := runParams{mode: w.options.Mode, nodeCount: w.options.Nodes}
	if d.mode == "" {
		d.mode = []Mode{Safety, Liveness}[w.random.IntN(2)]
	}
	if d.nodeCount == 0 {
		d.nodeCount = w.randomNodeCount()
	}
	for range d.nodeCount + maxDuplicateNodes {
		d.workerCountBySite = append(d.workerCountBySite, 1+w.random.IntN(3))
	}

	w.randomizeSchedulingDelays(&d)
	w.randomizeNetwork(&d)

	// The membership model.
	d.minFailureReportDelay = w.randomDuration(time.Second, 4*time.Second)
	d.maxFailureReportDelay = w.randomDuration(5*time.Second, 15*time.Second)
	d.maxUsualAliveReportDelay = w.randomDuration(200*time.Millisecond, 5*time.Second)
	d.maxRareAliveReportDelay = w.randomDuration(5*time.Second, 20*time.Second)
	if w.withProbability(0.15) {
		d.maxRareAliveReportDelay = w.randomDuration(40*time.Second, 80*time.Second)
	}
	if w.withProbability(0.6) {
		d.meanFalseFailureInterval = w.randomDuration(4*time.Second, 40*time.Second)
	}
	d.reapFailedNodeAfter = w.randomDuration(10*time.Second, time.Minute)

	// The timeouts and limits of the routing tables and links.
	d.hidePeerAfter = w.randomDuration(3*time.Second, 30*time.Second)
	d.linkDownAfter = d.hidePeerAfter
	d.leaveGrace = w.randomDuration(2*time.Second, 15*time.Second)
	d.goneSetRetention = d.leaveGrace + w.randomDuration(2*time.Second, 30*time.Second)
	d.linkInFlightBytes = 64 << 10 << w.random.IntN(4)
	d.linkWindowBytes = d.linkInFlightBytes * (4 + w.random.IntN(5))
	d.outboxBytes = 1 << 20 << w.random.IntN(4)
	d.maxChangeLogEntries = 1 << 14
	if w.withProbability(0.7) {
		d.maxChangeLogEntries = 16 + w.random.IntN(48)
	}
	d.idBits = 53
	if w.withProbability(0.5) {
		d.idBits = 7 + w.random.IntN(3)
	}
	d.faultInterval = w.randomDuration(2*time.Second, 12*time.Second)
	d.maxGoneSetBytes = 1 << 10 << w.random.IntN(12)
	d.maxBufferedDeltaBytes = 1 << 10 << w.random.IntN(11)

	d.convergenceTimeout = 30*time.Second + d.maxRareAliveReportDelay
	d.healAt = max(w.options.Duration-d.convergenceTimeout, w.options.Duration/5)
	if w.options.Calm {
		d.mode = Safety
		d.packetLossRate = 0
		d.packetDuplicationRate = 0
		d.packetReorderRate = 0
		d.meanFalseFailureInterval = 0
	}
	d.convergenceTimeout = w.options.Duration - d.healAt

	// The remaining choices hash the seed, and so leave the sequence of random draws unchanged.
	d.usesStandbyPolicy = mixBits(w.options.Seed^0x7374616e64)%standbyOneInNRuns == 0
	d.faultRegime = weightedFaultRegimes[mixBits(w.options.Seed^0x616c6f6e65)%uint64(len(weightedFaultRegimes))]
	if d.faultRegime != regimeAnyFaults {
		d.packetLossRate = 0
		d.meanFalseFailureInterval = 0
		d.maxUsualAliveReportDelay = fastAliveReportDelay
		d.maxRareAliveReportDelay = fastAliveReportDelay
		if w.options.Mode == "" {
			d.mode = Safety
		}
	}

	pageShift := mixBits(w.options.Seed^0x70616765) % 8
	// Liveness runs and runs with much packet loss need larger pages, which are the messages that
	// transfer stored events. If a page held only one event per round trip, a subscriber would
	// never catch up, even after all faults are repaired. With frequent packet loss, a new replica
	// would also take longer to catch up than a publisher waits for its acknowledgement.
	if d.mode == Liveness || d.packetLossRate > 0.1 {
		pageShift = min(pageShift, 2)
	}
	d.eventStorePageBytes = d.linkWindowBytes / 8 >> pageShift

	d.subscribersPerBatch = int(mixBits(w.options.Seed^0x6261746368) % 2)
	if x := mixBits(w.options.Seed ^ 0x6b657074); x%smallBuffersOneInNRuns == 0 {
		d.maxReplayBufferBytes = 16 << 10 << (x >> 32 % 6)
	}
	d.dropsSlowConsumerEvents = mixBits(w.options.Seed^0x64726f70)%dropSlowOneInNRuns == 0
	if d.dropsSlowConsumerEvents {
		d.outboxBytes = 1 << 20
	}

	d.resumeGrace = 8*time.Second + time.Duration(mixBits(w.options.Seed^0x6772616365)%uint64(22*time.Second))
	if d.faultRegime == regimePartitions {
		d.hidePeerAfter = 30 * time.Second
		d.linkDownAfter = 30 * time.Second
		d.resumeGrace = defaultResumeGrace
	}

	d.detachLanes = mixBits(w.options.Seed^0x6c616e6573)%defaultLanesOneInNRuns != 0
	d.dropsSlowLinkEvents = d.faultRegime == regimeAnyFaults &&
		mixBits(w.options.Seed^0x73686564)%dropSlowOneInNRuns == 0
	d.usesQueryDirectory = mixBits(w.options.Seed^0x7175657279)%queryDirectoryOneInNRuns == 0
	if x := mixBits(w.options.Seed ^ 0x72657461696e); x%lowRetainedLimitOneInNRuns == 0 {
		d.maxRetainedEvents = 2 + int(x>>32%3)
	}
	return d
}

// randomNodeCount picks a random number of nodes. It prefers small clusters, because three nodes
// are enough to expose most bugs.
func (w *World) randomNodeCount() int {
	switch r := w.random.IntN(100); {
	case r < 70:
		return 3 + w.random.IntN(4)
	case r < 95:
		return 5 + w.random.IntN(6)
	}
	return 8 + w.random.IntN(13)
}

func (w *World) randomizeSchedulingDelays(d *runParams) {
	lag := func() time.Duration {
		return [...]time.Duration{
			20 * time.Microsecond, time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond,
		}[min(w.random.IntN(5), 3)]
	}

	d.maxWorkerDelay = lag()
	d.maxClusterLoopDelay = lag()
	d.maxMailboxDelay = lag()
	d.maxClientDelay = w.randomDuration(100*time.Microsecond, 5*time.Millisecond)
}

func (w *World) randomizeNetwork(d *runParams) {
	d.minPacketDelay = 50 * time.Microsecond
	d.maxPacketDelay = 500 * time.Microsecond
	if w.withProbability(0.3) { // a wide area network
		d.minPacketDelay = time.Millisecond
		d.maxPacketDelay = 80 * time.Millisecond
	}
	d.packetJitter = w.randomDuration(0, d.maxPacketDelay)

	if w.withProbability(0.5) {
		d.packetLossRate = 0.3 * w.random.Float64()
	}
	if w.withProbability(0.5) {
		d.packetDuplicationRate = 0.2 * w.random.Float64()
	}
	if w.withProbability(0.5) {
		d.packetReorderRate = 0.3 * w.random.Float64()
	}
	d.maxRetransmitDelay = w.randomDuration(100*time.Millisecond, 2*time.Second)
}
