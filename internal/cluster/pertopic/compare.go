package pertopic

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// In each round of comparisons, a node sends the digest of every topic to its replicas and to the
// peers that it skips. That repairs a copy whatever has damaged it, and ends the skips that are no
// longer needed.
//
// Healthy copies often differ, because events are in flight, and each node expires and evicts on
// its own. A peer with another digest therefore responds with an inventory, and gets the log only
// from the first event that it lacks.
//
//	request:   the sender's clock, whether to respond after a commit, then for each topic:
//	           realm, topic, digest, the size of its events, whether it is synced
//	response:  for each topic: copyIsEqual, copyIsRefused, or copyDiffers and an inventory
//	inventory: clearedAt, trimmedUpTo, evictedUpTo, and a string with a hash of 8 bytes for each event

const (
	copyIsEqual = iota
	copyDiffers
	copyIsRefused
)

const (
	// The pause between two rounds is comparisonPausePerTopic for each topic, and at least
	// minComparisonPause. The average cost thus does not grow with the store.
	minComparisonPause      = int64(10 * time.Second)
	comparisonPausePerTopic = int64(time.Millisecond)
	// maxInventoryBytes bounds a response. Beyond it, inventories list only their first event, so
	// the others are sent again.
	maxInventoryBytes = 1 << 20
	eventHashBytes    = 8
	// wouldEvictAll is the inventory.evictedUpTo of a node that is not a home node of the topic,
	// and has no memory to spare for it.
	wouldEvictAll = maxTimestamp
)

// comparisonSchedule decides when each topic is compared.
type comparisonSchedule struct {
	remainingCount int    // the topics below this index in the store are due
	nextRoundAt    int64  // 0 during a round, and while there are no topics
	round          uint64 // the number of rounds that have begun
}

func (c *comparisonSchedule) startRound(s *Store) {
	*c = comparisonSchedule{remainingCount: s.Len(), round: c.round + 1}
}

// tick calls compare for up to maxTopicsPerScan topics that are due.
func (c *comparisonSchedule) tick(now int64, s *Store, compare func(*Topic)) {
	if machine.IsDue(c.nextRoundAt, now) {
		c.startRound(s)
	}

	c.remainingCount = min(c.remainingCount, s.Len())
	for range min(c.remainingCount, maxTopicsPerScan) {
		c.remainingCount--
		compare(s.TopicAt(c.remainingCount))
	}

	if c.remainingCount == 0 && c.nextRoundAt == 0 && s.Len() > 0 {
		c.nextRoundAt = now + max(minComparisonPause, int64(s.Len())*comparisonPausePerTopic)
	}
}

func (c *comparisonSchedule) wakeAt(now int64) int64 {
	if c.remainingCount > 0 {
		return now
	}
	return c.nextRoundAt
}

// isRecent reports whether a round is the current one, whose responses may be incomplete, or the
// one before.
func (c *comparisonSchedule) isRecent(round uint64) bool { return round != 0 && round+1 >= c.round }

// lacksOnlyEvictedCopies reports whether t lacks a stand-in only because the budgets of the skipped
// peers have evicted its events. That is normal in a full cluster, so kleeblatt wait treats it as a
// question of capacity.
func (c *comparisonSchedule) lacksOnlyEvictedCopies(t *Topic) bool {
	return t.deficit == lacksStandIn && !t.isSynced() && !slices.ContainsFunc(t.skippedPeers(), func(k *replica) bool {
		return !c.isRecent(k.evictedInRound) || c.isRecent(k.refusedInRound)
	})
}

// findEvictingReplica returns a peer among the replicas of t that has recently had no memory for
// this node's events, or nil.
func (c *comparisonSchedule) findEvictingReplica(t *Topic) *replica {
	for _, k := range t.replicas {
		if k != nil && c.isRecent(k.evictedInRound) {
			return k
		}
	}
	return nil
}

// queueComparisons queues t to be compared with its replicas and its skipped peers.
func (h *Histories) queueComparisons(t *Topic) {
	if h.nodes.isLeaving || !t.wasConfigured {
		return
	}

	mayHaveRecovered := func(k *replica) bool { return !t.isSynced() || (!k.lacksOption() && !k.synced.isStalled()) }
	h.updateReplicas(t, true)

	for _, k := range t.replicas {
		if h.nodes.isPeer(k) {
			k.backlogsOf(t).comparisonBacklog.add(t, 0)
		}
	}

	for _, k := range t.skippedPeers() {
		if mayHaveRecovered(k) {
			k.backlogsOf(t).comparisonBacklog.add(t, 0)
		}
	}
}

// sendComparisons sends k the digests in the comparisonBacklog of one of its sets, up to the limit
// on requests in flight.
func (h *Histories) sendComparisons(k *replica, set *backlogSet) {
	b := &set.comparisonBacklog
	for k.canSend(b) && h.host.Now() >= set.retryAt {
		// Only a verification has to prove that an equal copy is on disk. A periodic round must not
		// keep idle disks busy.
		needsCommit := k.isSyncedBacklog(b) && h.verifier.isWaiting()
		body := appendNumbers(appendClock(h.pushBody[:0], h.clock.nowMicros()), boolToUint(needsCommit))
		p := &pushRequest{topicRanges: make([]sentRange, 0, min(len(b.queue), maxTopicsPerOffer))}

		maxTopics := cmp.Or(h.StepLimit, maxTopicsPerOffer)
		inventoryBytes := 0
		for len(b.queue) > 0 && len(p.topicRanges) < maxTopics && len(body)+inventoryBytes < maxPushBytes {
			t := b.queue[0]
			b.removeFirstTopic()
			p.topicRanges = append(p.topicRanges, sentRange{topic: t})
			body = msgp.AppendString(msgp.AppendString(body, t.realm.name), t.name)
			body = appendNumbers(body, t.digest(), uint64(t.syncedEventBytes()), boolToUint(t.isSynced()))
			inventoryBytes += eventHashBytes * len(t.records)
		}

		b.addInFlight(p, len(body)+inventoryBytes)
		h.host.Call(k.Name, wire.RequestTopicCompare, body, pushTimeout, func(response []byte, err error) {
			h.finishPush(k, b, p, err == nil && h.applyComparisons(k, p, response))
		})
	}
}

// applyComparisons acts on k's response to p, and reports whether that response is valid.
func (h *Histories) applyComparisons(k *replica, p *pushRequest, response []byte) bool {
	r := wire.Reader{Unread: response}
	for _, s := range p.topicRanges {
		t := s.topic
		result := r.ReadUint(copyIsRefused)
		var theirs inventory
		if result == copyDiffers {
			theirs = readInventory(&r)
		}

		switch {
		case r.HasFailed:
			return false
		case k.isGone || t.IsRemoved():
			continue
		case result == copyIsRefused:
			if !t.isSynced() {
				k.refusedInRound = h.comparisons.round
			}
			h.skip(t, k)
		case result == copyIsEqual:
			t.stopSkipping(k.is)
		default:
			h.repairCopy(t, k, theirs)
		}
	}
	return true
}

// repairCopy acts on the inventory of k's copy of t. Events that k has evicted are not sent again
// if they would evict others. They go to a stand-in if both this node and the stand-in have plenty
// of memory. Otherwise the cluster is full, and nothing is repaired.
func (h *Histories) repairCopy(t *Topic, k *replica, theirs inventory) {
	if theirs.evictedUpTo == wouldEvictAll &&
		h.comparisons.mustRepairFullNode(t, h.nodes.homeNodesOf(t.Key()), k, theirs) {
		theirs.evictedUpTo = 0
	}

	from, isLacking := theirs.firstLacking(t, 0, h.host.WallMillis())
	if isLacking && from <= theirs.evictedUpTo {
		k.evictedInRound = h.comparisons.round
		// A skip begins below half of the budget, but lasts until this node evicts. With one
		// threshold, the copies that a stand-in takes would end the skips that have brought them.
		if h.store.hasPlentyOfMemory(0) || (t.skips(k) && h.store.keepsStandInCopies(0)) {
			h.skip(t, k)
			return
		}
		if !t.skips(k) {
			k.lackedCapacityInRound = h.comparisons.round
		}
		// The evicted events stay without a second copy. Later ones are missing for another reason,
		// and are still repaired.
		from, isLacking = theirs.firstLacking(t, theirs.evictedUpTo+1, h.host.WallMillis())
	}

	switch {
	// The peer has judged its capacity by the difference in size, which is exact only if it has no
	// events (synced_trial.go).
	case t.skips(k) && t.isSynced() && len(theirs.eventHashes) > 0:
		k.synced.startTrial(t)
	case t.skips(k):
		t.stopSkipping(k.is)
	case isLacking && h.isStillReplica(t, k):
		k.backlogsOf(t).handoverBacklog.add(t, from)
	}
}

// mustRepairFullNode reports whether k has to get what its copy of t lacks, although it has no
// memory to stand in.
func (c *comparisonSchedule) mustRepairFullNode(
	t *Topic,
	home [replicaCount]*replica,
	k *replica,
	theirs inventory,
) bool {
	isHomeNode := slices.Contains(home[:], k) // k has yet to notice that a node has left
	lacksClear := len(theirs.eventHashes) > 0 && theirs.clearedAt < t.bounds().clearedAt
	// A peer that refuses the topic has evicted nothing, so reads would have no notice if the only
	// copy were lost.
	replacesRefusal := slices.ContainsFunc(t.skippedPeers(), func(x *replica) bool {
		return c.isRecent(x.refusedInRound)
	})
	return isHomeNode || lacksClear || replacesRefusal
}

// ServeCompare handles a peer's wire.RequestTopicCompare.
func (h *Histories) ServeCompare(from string, body []byte, respond func(response []byte, ok bool)) {
	r := wire.Reader{Unread: body}
	clock := int64(r.ReadUint(maxTimestamp))
	needsCommit := r.ReadUint(1) == 1

	var response []byte
	refillBytes := h.refillAllowance()
	for n := 0; len(r.Unread) > 0 && n < maxTopicsPerOffer; n++ {
		k := Key{wamp.UnsafeString(r.ReadText()), wamp.UnsafeString(r.ReadText())}
		digest := r.ReadUint(math.MaxUint64)
		bytes := int(r.ReadUint(math.MaxInt32))
		isSynced := r.ReadUint(1) == 1

		t := h.store.Get(k)
		isEqual := t != nil && t.digest() == digest
		switch {
		case h.refusesCopy(k, t, bytes, isSynced):
			h.Startup.recordRefusal(from, k, !isEqual)
			response = appendNumbers(response, copyIsRefused)
		case isEqual:
			response = appendNumbers(response, copyIsEqual)
		default:
			v := h.inventoryOf(k, t, maxInventoryBytes-len(response))
			home := h.nodes.homeNodesOf(k)
			isStandIn := !h.syncsTopic(k) && !slices.Contains(home[:], h.nodes.local)
			growth := max(growthByCopy(k, t, bytes), 1)
			switch {
			case isStandIn && (growth > refillBytes || !h.store.keepsStandInCopies(growth)):
				v.evictedUpTo = wouldEvictAll
			// Reporting no eviction requests the missing events.
			case (isStandIn || v.evictedUpTo != 0) && growth <= refillBytes:
				refillBytes -= growth
				v.evictedUpTo = 0
			}
			response = v.append(appendNumbers(response, copyDiffers))
		}
	}

	isMalformed := r.HasFailed || len(r.Unread) > 0
	if isMalformed || h.nodes.isLeaving || (needsCommit && h.commitWaiters.isFull()) {
		respond(nil, false)
		return
	}

	h.clock.advanceTo(h.host.Now(), clock)
	h.respondAfterCommit(needsCommit && h.policy.HistoryDisks() > 0 && !h.host.DiskIsFailing(), response, respond)
}

// refillAllowance returns how many bytes of evicted events this node requests again in one
// comparison. All peers may respond at once, and a budget that is nearly full would only evict the
// events again.
func (h *Histories) refillAllowance() int {
	return (h.store.BudgetBytes/16*15 - h.store.Bytes()) / (len(h.nodes.peers) + 1)
}

// hasPlentyOfMemory reports whether the store would use at most half of its budget after it has
// grown by some bytes.
func (s *Store) hasPlentyOfMemory(growth int) bool { return s.bytes+growth <= s.BudgetBytes/2 }

// keepsStandInCopies reports whether repairCopy would continue to skip a full home node after the
// store has grown by some bytes. Otherwise a stand-in would return its copy to that node, which
// evicts it, and would be sent the copy again in each round.
func (s *Store) keepsStandInCopies(growth int) bool {
	return s.hasPlentyOfMemory(growth) || s.evictedEventCount == 0
}

// growthByCopy estimates what a peer's copy of the topic k, whose events have the given size, adds
// to t, which may be nil.
func growthByCopy(k Key, t *Topic, bytes int) int {
	if t == nil {
		return emptySyncedTopicBytes(k) + bytes
	}
	return bytes - t.syncedEventBytes()
}

// refusesCopy reports whether this node cannot take or confirm a peer's copy of the topic k, whose
// events have the given size. t is this node's copy, or nil.
func (h *Histories) refusesCopy(k Key, t *Topic, bytes int, isSynced bool) bool {
	if isSynced && (h.host.DiskIsFailing() || !h.syncsTopic(k)) {
		return true
	}
	if t != nil {
		return t.isSynced() && !h.hasCapacityToGrow(k.Realm, growthByCopy(k, t, bytes))
	}

	entry, isConfigured := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	return !isConfigured || (entry.Disks > 0 && !h.hasCapacityToGrow(k.Realm, growthByCopy(k, nil, bytes)))
}

// inventory describes which events of a topic a node has, and which it would not store.
type inventory struct {
	clearedAt   int64
	trimmedUpTo int64 // the log is full, and has trimmed the events up to this timestamp
	evictedUpTo int64 // the node's memory budget may have evicted the events up to this timestamp
	eventHashes []byte
}

// inventoryOf describes this node's copy t, which may be nil, of the topic k.
func (h *Histories) inventoryOf(k Key, t *Topic, maxBytes int) (v inventory) {
	// Marks spread with merges. If this node has never evicted, the mark comes from elsewhere and
	// says nothing about its memory.
	if m := h.dropSummaryOf(k, t); m != nil && h.store.EvictedEventCount() > 0 && !h.syncsTopic(k) {
		v.evictedUpTo = m.evictedUpToTimestamp
	}
	if t == nil {
		return v
	}

	v.clearedAt = t.bounds().clearedAt
	// Only a full log would trim older events again. One with free space wants them, whatever it
	// has trimmed before.
	if t.isFull(t.limits) && len(t.records) > 0 {
		v.trimmedUpTo = min(t.bounds().lastTrimmed.timestamp, t.records[0].Stamp)
	}

	listed := t.records
	if len(listed) > 1 && eventHashBytes*len(listed) > maxBytes {
		listed = listed[:1] // repairCopy has to distinguish this copy from an empty one
	}
	v.eventHashes = make([]byte, 0, eventHashBytes*len(listed))
	for _, r := range listed {
		v.eventHashes = binary.BigEndian.AppendUint64(v.eventHashes, positionOf(r).hash())
	}
	return v
}

func (inv inventory) append(dst []byte) []byte {
	dst = appendNumbers(dst, uint64(inv.clearedAt), uint64(inv.trimmedUpTo), uint64(inv.evictedUpTo))
	return msgp.AppendStringFromBytes(dst, inv.eventHashes)
}

// readInventory decodes the output of inventory.append. The result aliases the input.
func readInventory(r *wire.Reader) inventory {
	return inventory{
		clearedAt:   int64(r.ReadUint(maxTimestamp)),
		trimmedUpTo: int64(r.ReadUint(maxTimestamp)),
		evictedUpTo: int64(r.ReadUint(maxTimestamp)),
		eventHashes: r.ReadText(),
	}
}

// firstLacking returns the timestamp of the first change of t that the inventory's node lacks and
// would store. It ignores the events before the timestamp since.
func (inv inventory) firstLacking(t *Topic, since, wallMillis int64) (timestamp int64, isLacking bool) {
	if at := t.bounds().clearedAt; at > inv.clearedAt && !clearHasExpired(at, t.limits, wallMillis) {
		return at, true
	}

	hashes := make([]uint64, len(inv.eventHashes)/eventHashBytes)
	for i := range hashes {
		hashes[i] = binary.BigEndian.Uint64(inv.eventHashes[i*eventHashBytes:])
	}
	slices.Sort(hashes)

	for _, r := range t.recordsSince(max(inv.clearedAt, inv.trimmedUpTo+1, since)) {
		_, found := slices.BinarySearch(hashes, positionOf(r).hash())
		if !found && !IsExpired(r, t.limits, wallMillis) {
			return r.Stamp, true
		}
	}
	return 0, false
}
