package pertopic

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/cluster/roll"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	// scanInterval is how often all topics are checked for expired events. Reads omit expired
	// events even before that check.
	scanInterval = int64(time.Minute)
	// maxTopicsPerScan bounds the topics that one loop iteration checks.
	maxTopicsPerScan = 1024
	// unconfiguredTopicRetention is how long a node stores an idle topic that has a history in its
	// peers' configuration but not in its own. The delay allows a new history to be added by
	// reloading the nodes one after the other.
	unconfiguredTopicRetention = 10 * time.Minute
	// minAnnouncedClockJumpMicros is the smallest forward jump of the event-ordering clock, in
	// microseconds, that makes a node send its clock to its peers.
	minAnnouncedClockJumpMicros = 100_000
)

// Host is the cluster loop.
type Host interface {
	roll.Host // OnCaughtUp of roll.Host also reports that the result of Startup.AwaitsHandover may have changed
	// WallMillis returns the median of the nodes' wall clocks in Unix milliseconds, or an earlier
	// time while the median is unknown. This time decides when events expire. It also advances the
	// clock that orders events, which can never be set back.
	WallMillis() int64
	// StampLead returns by how many milliseconds the time of new events is ahead of that median,
	// and whether it is provisional.
	StampLead() (millis int64, isProvisional bool)
	// ClocksAgree reports whether a majority of the clocks confirms that median.
	ClocksAgree() bool
	// KnowsPeerClocks reports whether that median includes the clock of every connected peer.
	KnowsPeerClocks() bool
	// Incarnation returns the epoch of this node's gossip.Incarnation.
	Incarnation() uint64
	// NoSeedHasResponded reports whether none of the node's configured seed nodes has responded
	// yet.
	NoSeedHasResponded() bool
	// IsServing reports whether the node has begun to serve clients.
	IsServing() bool
	// AcknowledgePublications reports that the next n publications that a worker passed to Record
	// with awaited set may be acknowledged to their publishers. clock is at least as late as their
	// ordering timestamps (see AdvanceClock).
	AcknowledgePublications(worker, n int, clock int64)
	// AcknowledgeSynced is the same for publications that were passed to RecordSynced. tickets is a
	// list of route.AppendSyncTicket.
	AcknowledgeSynced(worker int, tickets string, clock int64)
	// AfterCommit starts a commit, and calls f once all changes that the ChangeListener has
	// received so far are on disk. It calls the functions in order, and never before it has
	// returned.
	AfterCommit(f func())
	// DiskIsFailing reports whether the last commit has failed.
	DiskIsFailing() bool
}

// Stats describe the per-topic histories of one node.
type Stats struct {
	Topics, Bytes int    // the number of stored topics, and their total size
	Evicted       uint64 // the number of events that were evicted because of the memory budget
	TooLarge      uint64 // the number of events that were too large to be recorded
	ReadsRefused  uint64 // the number of reads that were refused because too many were waiting
	ClearsRefused uint64 // the number of Clear calls that were refused because of the memory limit for cleared topics
	// AbsentNodes are the nodes that make reads incomplete until they return or an operator runs
	// "kleeblatt forget", sorted by name.
	AbsentNodes []string
	// StrandedNodes are those of AbsentNodes that have failed to hand over their events.
	StrandedNodes []string
	// NodesLostTogether are the nodes that may have held both copies of some topics, if they were
	// lost recently.
	NodesLostTogether []string
	// UnderReplicatedTopics is the number of this node's topics that lack their second copy, zone
	// or disk. Several nodes may count the same topic.
	UnderReplicatedTopics int
	// BytesAwaitingEviction is by how much Bytes exceeds the budget, or 0 if the histories have
	// lost events to it before.
	BytesAwaitingEviction int

	// The following fields concern the histories with the option disks.
	SyncedBytes   int    // their total size, which Bytes does not include
	SyncedRefused uint64 // the number of pushes and events without an acknowledgement that their budget has refused
	WithheldAcks  int    // the number of changes that wait for disks
	WithheldCause string // why this node cannot acknowledge changes, or ""
	// NodesWithOtherDisks are the peers that have the option on other histories than this node.
	NodesWithOtherDisks []string
	// CostliestPeer is the peer after whose loss the synced topics would exceed their budget, or
	// "".
	CostliestPeer     string
	NeededSyncedBytes int64 // the budget that would then suffice
}

// Histories is one node's part of the per-topic histories. It moves the topics between the nodes,
// and drives the types that acknowledge and read them.
type Histories struct {
	// Unless they are 0, StepLimit replaces the bounds on the topics of a scan or offer, and
	// BatchBytes the size of a push or fetch.
	StepLimit, BatchBytes int
	// Headroom has to be configured before any event is stored.
	Headroom Headroom
	// Startup reports whether a starting node has received its topics.
	Startup Startup

	host          Host
	policy        *route.Policy
	store         Store
	roll          *roll.Roll
	clock         orderingClock
	scratchFrame  wire.Frame
	fetchResponse []byte // the buffer that ServeFetch reuses

	replicationState
	nodes         nodeSet
	evictions     evictionReplicator
	pendingAcks   pendingAckQueue
	syncWaits     syncWaits
	reader        topicReader
	comparisons   comparisonSchedule
	verifier      verifier
	commitWaiters commitWaiters

	hasDurableHistory bool // a durable realm has a per-topic history
	publishingStopped bool
	// hasLeftRoll is set once StopPublishing was called and the peers have all events of this node.
	// It stays set, because the node may announce its exit before a further change of its roll
	// entry would reach the peers.
	hasLeftRoll       bool
	handoverHasFailed bool

	worstLoss worstLoss

	oversizedEventCount, clearsRefused, syncedRefusedCount uint64

	unscannedTopicCount int   // the topics below this index in the store have yet to be checked by scanTopics
	nextScanAt          int64 // when the next periodic scan of all topics starts; 0 if none is scheduled
}

// New returns the histories of a node without peers. budget is in bytes.
func New(config roll.Config, budget int, policy *route.Policy, host Host) *Histories {
	h := &Histories{host: host, store: Store{BudgetBytes: budget, syncedBudget: new(route.RealmBudget)}}
	config.HasRepaired = h.hasRepaired
	h.roll = roll.New(config, host)

	h.nodes = nodeSet{host: host, local: newReplica(Peer{Name: config.Name}), choiceVersion: 1}
	h.clock = orderingClock{host: host, nodes: &h.nodes}
	h.evictions = evictionReplicator{host: host, nodes: &h.nodes, store: &h.store}
	h.pendingAcks = pendingAckQueue{host: host, nodes: &h.nodes, clock: &h.clock, evictions: &h.evictions}
	h.syncWaits = syncWaits{host: host, topics: h, nodes: &h.nodes, clock: &h.clock, pendingAcks: &h.pendingAcks}
	h.reader = topicReader{host: host, topics: h, nodes: &h.nodes, clock: &h.clock, store: &h.store, roll: h.roll}
	h.Startup = Startup{host: host, topics: h, nodes: &h.nodes, clock: &h.clock, store: &h.store}
	h.Headroom = Headroom{store: &h.store, clock: host}

	h.store.headroom = &h.Headroom
	h.store.onlyForwards = h.nodes.onlyForwards
	h.store.onTopicEvicted = h.evictions.record
	h.store.onRetryReplaced = func(k Key, retry, original int64) {
		t := h.store.Get(k)
		h.syncWaits.moveWaitsToOriginal(t, retry, original)
		h.pendingAcks.moveAcksToOriginal(t, retry, original)
	}

	h.topicDropTimes.latestAt = host.Now() - 1
	h.reader.queue.pool = reserve.NewSlotPool(maxQueuedReads)
	h.SetPolicy(policy)
	return h
}

// Roll returns the list of the nodes that may have events.
func (h *Histories) Roll() *roll.Roll { return h.roll }

// Stats returns the counters.
func (h *Histories) Stats() Stats {
	s := Stats{
		Topics:        h.store.Len(),
		Bytes:         h.store.Bytes(),
		Evicted:       h.store.EvictedEventCount(),
		TooLarge:      h.oversizedEventCount,
		ReadsRefused:  h.reader.queue.refusedCount,
		ClearsRefused: h.clearsRefused,
		SyncedBytes:   int(h.store.syncedBudget.Used()),
		SyncedRefused: h.syncedRefusedCount,
		WithheldAcks:  h.syncWaits.count,
	}

	if h.policy.HistoryDisks() > 0 {
		s.WithheldCause = h.syncWaits.withheldCause()
		s.NodesWithOtherDisks = h.nodesWithOtherOption()
		shortfall := h.syncedShortfall()
		s.CostliestPeer = shortfall.Peer
		s.NeededSyncedBytes = shortfall.NeededLimitBytes
	}

	if h.policy.HasTopicHistories() {
		s.AbsentNodes = h.roll.NodeSummary().AbsentNodes
		s.StrandedNodes = h.roll.NodeSummary().StrandedNodes
		s.NodesLostTogether = h.roll.NodesLostTogether()
		s.UnderReplicatedTopics = h.countUnderReplicated(s.AbsentNodes)
		s.BytesAwaitingEviction = h.Headroom.bytesAwaitingFirstEviction(h.comparisons.round, h.hasEvictionMarks)
	}
	return s
}

// InUse reports whether the node has a per-topic history configured, or still has events, roll
// entries or pending requests. If not, Tick has no work.
func (h *Histories) InUse() bool {
	return h.policy.HasTopicHistories() ||
		h.store.Len() > 0 ||
		!h.roll.IsEmpty() ||
		h.verifier.isWaiting() ||
		h.reader.queue.hasWaitingReads() ||
		len(h.Startup.waiters) > 0 ||
		len(h.pendingAcks.queue) > 0 ||
		len(h.syncWaits.all)+len(h.syncWaits.confirmed) > 0
}

func (h *Histories) currentPolicy() *route.Policy { return h.policy }

// SetPolicy applies the current configuration. The events of histories that it has removed are
// dropped.
func (h *Histories) SetPolicy(p *route.Policy) {
	if p == h.policy {
		return
	}

	h.policy = p
	h.unscannedTopicCount = h.store.Len()
	h.hasDurableHistory = slices.ContainsFunc(p.DurableRealms(), func(name string) bool {
		c := p.DurableConfig(name)
		return c != nil && len(c.TopicHistories) > 0
	})
	h.Headroom.usesDisk = h.hasDurableHistory
}

// describeLocalNode returns this node's current entry for the roll.
func (h *Histories) describeLocalNode() roll.LocalNode {
	holds := h.policy.HasTopicHistories() || h.store.Len() > 0
	return roll.LocalNode{
		Incarnation:          h.host.Incarnation(),
		MayHoldEvents:        holds && !h.hasLeftRoll && !(h.publishingStopped && h.isHandoverComplete()),
		HasDisk:              h.hasDurableHistory && h.store.changeListener != nil,
		HasVolatileHistories: h.policy.HasVolatileTopicHistories(),
		HandoverFailed:       h.handoverHasFailed,
	}
}

// IsAnnouncedOnRoll reports whether the reachable peers have this node's current entry on their
// rolls.
func (h *Histories) IsAnnouncedOnRoll() bool {
	return h.roll.LocalNode() == h.describeLocalNode() && h.roll.PeersAreUpToDate()
}

// AdvanceClock orders the following events after those that some node has acknowledged with the
// given clock. A publisher brings that clock along in its receipt, so its events stay in order on a
// node that is isolated and has a slow clock.
func (h *Histories) AdvanceClock(clock int64) {
	// The clock never goes back, so a value near the limit would soon make the peers reject this
	// node's messages.
	if clock < maxTimestamp/2 {
		h.clock.advanceAndAnnounce(clock + 1)
	}
}

// Record adds a publication of one of this node's workers to the history of its topic. If awaited
// is true, Host.AcknowledgePublications is called once the event is replicated.
func (h *Histories) Record(frame string, worker uint8, awaited bool) {
	t, stamp := h.storePublication(frame, awaited)
	h.replicateChange(t, stamp, worker, awaited)
}

// RecordOmission is Record for a publication that is too large for the history of the topic k. It
// leaves the mark of an eviction, so that reads which reach back to the event have a notice.
func (h *Histories) RecordOmission(k Key, worker uint8, awaited bool) {
	var t *Topic
	var stamp int64
	if entry, ok := h.policy.TopicHistories(k.Realm).Entry(k.Topic); ok {
		t, stamp = h.storeOmission(k, entry)
	}
	h.replicateChange(t, stamp, worker, awaited)
}

func (h *Histories) storeOmission(k Key, entry route.TopicHistory) (t *Topic, stamp int64) {
	stamp, _ = h.clock.stampNewEvent()
	t = h.mergeLocalEvents(k, entry, &dropSummary{Bounds: Bounds{evictedUpToTimestamp: stamp}}, nil)
	if t.IsRemoved() && entry.Disks > 0 { // the store does this only for the topics that it may evict
		h.evictions.record(cellOfTopic(k, entryHashOf(entry.Match, entry.Pattern), entry.MaxAge, stamp))
	}
	return t, stamp
}

// replicateChange sends a change of t, which may be nil, to its replicas.
func (h *Histories) replicateChange(t *Topic, stamp int64, worker uint8, awaited bool) {
	if t != nil && !t.IsRemoved() {
		h.nodes.queueLocalChange(t, stamp)
	}
	if awaited {
		h.pendingAcks.awaitConfirmation(pendingAck{topic: t, changeTimestamp: stamp, worker: worker})
	}
}

// storePublication stores a publication, and returns its topic and ordering timestamp. t is nil if
// the publication is not recorded, and removed if it was evicted at once. For an x_once retry,
// stamp is the timestamp of the original publication.
//
// A worker has checked the budget of the synced topics for the awaited publications, but cannot
// count the others that are in flight.
func (h *Histories) storePublication(frame string, awaited bool) (t *Topic, stamp int64) {
	f := &h.scratchFrame
	if f.Parse(wamp.UnsafeBytes(frame)) != nil {
		return nil, 0
	}

	k := Key{wamp.UnsafeString(f.Realm), wamp.UnsafeString(f.URI)}
	entry, ok := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	if !ok {
		return nil, 0 // a reload has just removed the topic's history
	}

	if !entry.Fits(len(frame) - f.Filter.TemporaryBytes()) {
		h.oversizedEventCount++ // a reload has just lowered the limit
		return h.storeOmission(k, entry)
	}

	stamp, at := h.clock.stampNewEvent()
	r := wire.HistoryRecord{Stamp: stamp, At: at, ID: f.ID, Key: f.Key(), Frame: frame}
	records := []wire.HistoryRecord{r}
	if entry.Disks > 0 && !awaited && !h.hasCapacityFor(topicSection{Key: k, records: records}) {
		h.syncedRefusedCount++
		return nil, 0
	}

	t = h.mergeLocalEvents(k, entry, nil, records)
	for _, x := range slices.Backward(t.records) {
		if x.Key == r.Key {
			return t, x.Stamp
		}
	}
	return t, r.Stamp // the event was dropped at once, but the topic still has to reach its replicas
}

// mergeLocalEvents merges dropSummary and events that originate on this node into the topic k. The
// caller must then queue the topic for its replicas, unless Topic.IsRemoved returns true.
func (h *Histories) mergeLocalEvents(
	k Key,
	entry route.TopicHistory,
	m *dropSummary,
	records []wire.HistoryRecord,
) *Topic {
	// A new topic needs no offer, because the caller queues all that it contains.
	known := h.store.Get(k) != nil
	t := h.store.merge(h.host.WallMillis(), k, entry, m, records)
	if !t.IsRemoved() {
		t.wasConfigured = true
		h.updateReplicas(t, known)
	}
	return t
}

// Tick does a bounded amount of the pending work. The host calls it at the end of each loop
// iteration.
func (h *Histories) Tick() {
	now := h.host.Now()
	h.tickRoll()
	h.reviewLocalDisk()

	if h.Headroom.isOpen() {
		h.Headroom.tick(now, len(h.roll.NodeSummary().AbsentNodes) > 0)
	}

	h.scanTopics(now)
	h.expireSyncedTopics(now)
	h.comparisons.tick(now, &h.store, h.queueComparisons)
	h.tickDelayedForwards(now)
	h.dropConfirmedEvents()
	h.pendingAcks.sendOverdueChangesToFallback(now)
	h.syncWaits.tick(now)

	for _, k := range h.nodes.peers {
		h.pushBacklog(k, &k.newEventBacklog)
		h.sendOffers(k, &k.backlogSet)
		h.pushBacklog(k, &k.handoverBacklog)
		h.sendComparisons(k, &k.backlogSet)
		h.evictions.send(k, now)
		if machine.IsDue(h.nextOptionQueryAt(k), now) {
			h.queryOption(k)
		}
		h.sendSyncedBacklogs(k, now)
	}

	h.recordHandoverProgress(now)
	h.reader.startReads(now)
	h.Startup.tick(now)
	h.verifier.tick(now, h.obstaclesUpTo)

	h.pendingAcks.release()
	h.syncWaits.release()
}

func (h *Histories) tickRoll() {
	h.hasLeftRoll = h.hasLeftRoll || (h.publishingStopped && h.isHandoverComplete())
	h.roll.SetLocalNode(h.describeLocalNode())
	h.roll.Tick()
	h.roll.SetCopiesSeparated(h.nodes.separatesCopies())

	if discards := h.roll.PeerDiscardCount(); discards != h.peerDiscardCount {
		h.peerDiscardCount = discards
		h.comparisons.startRound(&h.store)
	}

	if losses := h.roll.LostPeerCount(); losses != h.lostPeerCount {
		h.lostPeerCount = losses
		h.repairGeneration++
		h.placementChangedAt = h.clock.latestTimestamp()
		h.evictions.resendToAll()
		h.unscannedTopicCount = h.store.Len()
	}
}

// scanTopics calls reconcileTopic for up to maxTopicsPerScan unscanned topics, and schedules the
// next periodic scan.
func (h *Histories) scanTopics(now int64) {
	if machine.IsDue(h.nextScanAt, now) {
		h.nextScanAt = 0
		h.unscannedTopicCount = h.store.Len()
		if now >= h.expiryPausedUntil {
			h.evictions.table.removeExpired(h.host.WallMillis())
		}
	}

	if h.unscannedTopicCount > 0 {
		h.store.clockLead = h.clock.leadMicros()
	}

	for range cmp.Or(h.StepLimit, maxTopicsPerScan) {
		h.unscannedTopicCount = min(h.unscannedTopicCount, h.store.Len())
		if h.unscannedTopicCount == 0 {
			break
		}
		h.unscannedTopicCount--
		h.reconcileTopic(h.store.TopicAt(h.unscannedTopicCount))
	}

	if h.nextScanAt == 0 && h.store.Len()+h.evictions.table.size > 0 {
		h.nextScanAt = now + scanInterval
	}
}

// reconcileTopic applies the configuration, the maximum age and the current replicas to a topic.
func (h *Histories) reconcileTopic(t *Topic) {
	wallMillis := h.host.WallMillis()
	entry, ok := h.policy.TopicHistories(t.realm.name).Entry(t.name)
	switch {
	case ok:
		t.wasConfigured = true
		h.store.Configure(t, entry)
		h.redateFutureEvents(wallMillis, t)
		h.trimToLimits(wallMillis, t)
	case t.hasOutlivedItsHistory(wallMillis):
		h.store.Remove(t)
		// The peers may still have the history, and count on this copy.
		h.roll.ReportDiscardedCopies()
	default:
		h.trimToLimits(wallMillis, t)
	}

	h.dropIfHandedOver(t)
}

// hasOutlivedItsHistory reports whether t, which has no history in this node's configuration, is to
// be dropped.
func (t *Topic) hasOutlivedItsHistory(wallMillis int64) bool {
	return t.wasConfigured || wallMillis-t.changedAt() > unconfiguredTopicRetention.Milliseconds()
}

// trimToLimits applies the size limits to t. It also drops expired events, except shortly after a
// peer has joined, because that peer's clock may still change the median wall clock.
func (h *Histories) trimToLimits(wallMillis int64, t *Topic) {
	if h.host.Now() < h.expiryPausedUntil {
		h.store.applySizeLimits(wallMillis, t)
	} else {
		h.store.TrimToLimits(wallMillis, t)
	}
}

// WakeAt returns when Tick is due, or 0.
func (h *Histories) WakeAt() int64 {
	if !h.InUse() {
		return 0
	}

	now := max(h.host.Now(), 1)
	at := h.nextScanAt
	// No callback reports a change of the disk or of the roll, so the values that Tick has last
	// acted on are compared here.
	if h.unscannedTopicCount > 0 || h.nodes.diskIsFailing != h.host.DiskIsFailing() ||
		h.roll.LocalNode() != h.describeLocalNode() {
		return now
	}

	for _, k := range h.nodes.peers {
		at = machine.EarlierDeadline(at, k.nextSendAt(&k.backlogSet, now))
		at = machine.EarlierDeadline(at, k.nextSendAt(&k.synced.backlogSet, now))
		at = machine.EarlierDeadline(at, h.nextOptionQueryAt(k))
		at = machine.EarlierDeadline(at, h.evictions.nextSendAt(k, now))
		at = machine.EarlierDeadline(at, k.synced.nextStallCheckAt)
	}

	at = machine.EarlierDeadline(at, machine.EarlierDeadline(h.comparisons.wakeAt(now), h.verifier.nextCheckAt))
	for _, other := range [...]int64{
		h.Headroom.endsAt,
		h.forwardAt,
		h.healingEndsAt,
		h.reader.wakeAt(),
		h.pendingAcks.wakeAt(now),
		h.syncWaits.wakeAt(now),
		h.Startup.wakeAt(),
		h.roll.WakeAt(),
	} {
		at = machine.EarlierDeadline(at, other)
	}
	at = machine.EarlierDeadline(at, h.syncedExpiryWakeAt(now))

	// This comes last, because the queries above can refresh the roll, and so reveal a loss.
	if !h.hasNoticedLosses() {
		return now
	}
	return at
}
