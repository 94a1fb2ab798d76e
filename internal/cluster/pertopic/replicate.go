package pertopic

import (
	"cmp"
	"math"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

const (
	// replicaCount is how many nodes store a topic, so that one can fail without losing events.
	replicaCount = 2
	// maxPushBytes is the approximate size limit of one push request. Each backlog has at most
	// maxPushesInFlight requests, and about maxUnconfirmedBytes, in flight.
	maxPushBytes        = 256 << 10
	maxPushesInFlight   = 64
	maxUnconfirmedBytes = 1 << 20
	// maxReusedPushBodyBytes bounds the buffer that is reused for the next push.
	maxReusedPushBodyBytes = 64 << 10
	// pushTimeout rarely takes effect, because a request fails as soon as its link does.
	pushTimeout = time.Minute
	retryDelay  = peer.RetryDelay
	// peerClockWaitTime is how long it may take until the median wall clock includes a new peer's
	// clock. No expired events are deleted during that time. This node's clock may be ahead, so it
	// could otherwise delete events that it has just confirmed to that peer.
	peerClockWaitTime = int64(2 * time.Second)
)

// Peer is an incarnation that can be a replica of topics.
type Peer struct {
	Name        string
	Incarnation gossip.Incarnation
	Zone        string // "" if the peer has no zone
	// Suspect is true while the link to the peer is silent or broken. The peer remains a replica,
	// but is sent no requests.
	Suspect bool
}

// isSameProcess reports whether the replication to p continues with q.
func (p Peer) isSameProcess(q Peer) bool {
	p.Suspect = q.Suspect
	return p == q
}

// replicationState is the state of moving events to their replicas.
type replicationState struct {
	// the ordering timestamp of the last change of nodeSet.choiceVersion, or of a later loss of a
	// peer
	placementChangedAt int64
	handedOverBefore   int64  // while leaving: some successor has confirmed all events with an earlier timestamp
	confirmedPushCount uint64 // the number of requests with topics that peers have confirmed
	topicDropTimes     topicDropTimes
	overfullTopics     []*Topic // the forwarded topics that dropConfirmedEvents has yet to check
	healingEndsAt      int64    // see healingTime; 0 if no partition is healing
	expiryPausedUntil  int64    // scans delete no expired events before this time
	pushBody           []byte   // the buffer that is reused for the body of the next request

	delayedForwards topicBacklog // the pushed topics that wait to be passed on to their replicas (see forwardPush)
	forwardAt       int64        // when they are passed on; 0 if there are none

	// After the loss of a peer, every topic is offered to both of its replicas, because the lost
	// peer may have sent an event to only one of them.
	lostPeerCount    uint64 // the last observed value of roll.Roll.LostPeerCount
	repairGeneration uint32 // increases with lostPeerCount, so that every topic is offered again
	peerDiscardCount uint64 // the last observed value of roll.Roll.PeerDiscardCount
}

// replica is a node that can store topics. A peer that disappears and returns is a new replica, so
// it gets its topics again.
type replica struct {
	Peer
	nameHash          uint64
	isGone            bool
	wasSkipped        bool // some topic has skipped the peer
	clockExchanged    bool // the two nodes have exchanged their clocks
	getsOnlyNewEvents bool // see SetAwaitsPeers
	// lackedCapacityInRound is the last comparisonSchedule.round in which the peer has had no
	// capacity for events that it had evicted.
	lackedCapacityInRound uint64
	// These are the last rounds in which the peer has lacked events that it had evicted, and has
	// refused a topic that is not synced.
	evictedInRound, refusedInRound uint64

	backlogSet
	synced syncedBacklogs // the backlogs of the synced topics, so that a slow disk delays no other topic
	option peerOption

	evictionSync evictionSync

	incomingHandover // the progress of this peer's handover of topics to this node while it starts
}

// backlogSet holds the topics that a peer has yet to confirm.
type backlogSet struct {
	// New events have a backlog of their own, so that they overtake the topics that are being
	// handed over.
	newEventBacklog, offerBacklog, handoverBacklog topicBacklog
	comparisonBacklog                              topicBacklog
	retryAt                                        int64
}

func (s *backlogSet) backlogs() []*topicBacklog {
	return []*topicBacklog{&s.newEventBacklog, &s.offerBacklog, &s.handoverBacklog, &s.comparisonBacklog}
}

// transferBacklogs returns the backlogs with the changes that r has yet to confirm.
func (r *replica) transferBacklogs() []*topicBacklog {
	s := &r.synced
	return []*topicBacklog{
		&r.newEventBacklog, &r.offerBacklog, &r.handoverBacklog, &s.newEventBacklog, &s.offerBacklog,
		&s.handoverBacklog,
	}
}

func (r *replica) allBacklogs() []*topicBacklog {
	return slices.Concat(r.backlogs(), r.synced.backlogs())
}

// nextSendAt returns when some backlog of s, a set of r, is due to be sent, or 0.
func (r *replica) nextSendAt(s *backlogSet, now int64) int64 {
	if slices.ContainsFunc(s.backlogs(), r.canSend) {
		return max(s.retryAt, now)
	}
	return 0
}

// owesConfirmation reports whether one of these backlogs of r has a topic for which r is not
// skipped.
func (r *replica) owesConfirmation(backlogs ...*topicBacklog) bool {
	return slices.ContainsFunc(backlogs, func(b *topicBacklog) bool {
		return b.containsFunc(func(t *Topic, _ int64) bool { return !t.skips(r) })
	})
}

// rendezvousScore returns the node's rendezvous score for the topic with this hash.
func (r *replica) rendezvousScore(topic uint64) uint64 { return topics.Prefers(r.nameHash, topic) }

func topicHash(key Key) uint64 {
	return topics.Prefers(topics.Hash(key.Realm), 0) ^ topics.Hash(key.Topic)
}

func (r *replica) is(other *replica) bool { return r == other }

func newReplica(p Peer) *replica { return &replica{Peer: p, nameHash: topics.Hash(p.Name)} }

// SetPeers sets the peers that can be replicas. After a change, Tick moves the topics to their new
// replicas.
func (h *Histories) SetPeers(peers []Peer) {
	if !slices.EqualFunc(h.nodes.peers, peers, func(k *replica, p Peer) bool { return k.isSameProcess(p) }) {
		h.replacePeers(peers)
	}
	for i, p := range peers {
		h.nodes.peers[i].Peer = p
	}

	h.nodes.reviewZones()
}

func (h *Histories) replacePeers(peers []Peer) {
	before := h.nodes.peers
	h.nodes.peers = make([]*replica, len(peers))
	for i, p := range peers {
		if j := slices.IndexFunc(before, func(k *replica) bool { return k.isSameProcess(p) }); j >= 0 {
			h.nodes.peers[i] = before[j]
		} else {
			h.nodes.peers[i] = newReplica(p)
			h.nodes.peers[i].evictionSync.resendAll()
			h.expiryPausedUntil = h.host.Now() + peerClockWaitTime
		}
	}

	for _, k := range before {
		if slices.Contains(h.nodes.peers, k) {
			continue
		}
		k.isGone = true
		for _, b := range k.allBacklogs() {
			b.clear()
		}
	}

	h.invalidatePlacement()
}

func (r *replica) canSend(b *topicBacklog) bool {
	// An empty push carries the clock to a peer that lacks it.
	hasDataToSend := len(b.queue) > 0 || (!r.clockExchanged && b == &r.newEventBacklog)
	if r.Suspect || !hasDataToSend {
		return false
	}

	// During getsOnlyNewEvents, acknowledgements must still make progress.
	return len(b.inFlight) < maxPushesInFlight && b.inFlightBytes < maxUnconfirmedBytes &&
		(!r.getsOnlyNewEvents || b == &r.newEventBacklog || b == &r.synced.newEventBacklog)
}

// pushBacklog pushes as much of a replica's backlog as may be in flight.
func (h *Histories) pushBacklog(k *replica, b *topicBacklog) {
	for k.canSend(b) && h.host.Now() >= k.retryAt {
		kind := wire.RequestTopicPush
		if b == &k.handoverBacklog {
			kind = wire.RequestTopicHandover
		}

		body, p := h.nextPush(k, b)
		k.clockExchanged = true
		h.host.Call(k.Name, kind, body, pushTimeout, func(response []byte, err error) {
			evicted, ok := h.clock.decodePeerMessage(response, err == nil)
			h.excludeEvictedEvents(k, p, evicted)
			h.finishPush(k, b, p, ok)
		})
	}
}

// nextPush takes topics from the front of a backlog. A topic that does not fit stays there with its
// remaining events. The body is valid until the next call.
func (h *Histories) nextPush(k *replica, b *topicBacklog) (body []byte, p *pushRequest) {
	body = appendClock(h.pushBody[:0], h.clock.nowMicros())
	p = &pushRequest{
		lastAckSerial: h.pendingAcks.lastAckSerial(),
		topicRanges:   make([]sentRange, 0, min(len(b.queue), maxIdleBacklogTopics)),
	}

	maxBytes := cmp.Or(h.BatchBytes, maxPushBytes)
	for len(b.queue) > 0 && len(body) < maxBytes {
		t := b.queue[0]
		records := t.recordsSince(b.unsentSince[t])

		// The remaining events are identified by their first timestamp, so events with equal
		// timestamps are sent together.
		n := 0
		for size := len(body); n < len(records) && (size < maxBytes || records[n].Stamp == records[n-1].Stamp); n++ {
			size += len(records[n].Frame)
		}

		if m := h.dropSummaryToSend(k, b, t, records[:n]); n > 0 || m != nil {
			body = appendSection(body, topicSection{t.Key(), t.limits, records[:n], m})
		}

		if n < len(records) {
			p.topicRanges = append(p.topicRanges, sentRange{t, b.unsentSince[t], records[n].Stamp})
			b.unsentSince[t] = records[n].Stamp
			// The topic is now both in flight and queued.
			t.pendingSendCount++
			break
		}

		p.topicRanges = append(p.topicRanges, sentRange{t, b.unsentSince[t], math.MaxInt64})
		b.removeFirstTopic()
	}

	b.addInFlight(p, len(body))
	if cap(body) <= maxReusedPushBodyBytes {
		h.pushBody = body
	}
	return body, p
}

// dropSummaryToSend returns the dropSummary to send to k along with the given records of t, or nil.
// A handover sends all of it, and so does a node that will delete its copy. Otherwise new events
// need only the bounds, and the entries of two kinds of publisher sequences: their own, and those
// with an event that was dropped before it could be sent.
func (h *Histories) dropSummaryToSend(
	k *replica,
	b *topicBacklog,
	t *Topic,
	records []wire.HistoryRecord,
) *dropSummary {
	all := t.dropSummary
	switch {
	case all == nil:
		return nil
	case b == &k.handoverBacklog || t.role != roleReplica || len(t.records) == 0:
		return all
	case k.isSyncedBacklog(b) && (b == &k.synced.handoverBacklog || len(records) == 0):
		return all
	case len(records) == 0 && (all.clearedAt != 0 || all.evictedUpToTimestamp != 0):
		return all
	}

	m := &dropSummary{Bounds: all.Bounds}
	unsentSince := b.unsentSince[t]
	for _, s := range all.droppedSequences {
		isOfSequence := func(r wire.HistoryRecord) bool { return r.Key.Sequence == s.Sequence }
		if s.timestamp >= unsentSince || slices.ContainsFunc(records, isOfSequence) {
			m.droppedSequences = append(m.droppedSequences, s)
		}
	}

	if len(records)+len(m.droppedSequences) == 0 {
		return nil
	}
	return m
}

// finishPush handles the outcome of a push, and queues its topics again if it has failed.
func (h *Histories) finishPush(k *replica, b *topicBacklog, p *pushRequest, ok bool) {
	b.inFlightBytes -= p.bytes
	b.inFlight = slices.DeleteFunc(b.inFlight, func(x *pushRequest) bool { return x == p })

	switch {
	case !ok && k.isSyncedBacklog(b):
		k.synced.retryAt = h.host.Now() + retryDelay
	case !ok:
		k.clockExchanged = false
		k.retryAt = h.host.Now() + retryDelay
	case len(p.topicRanges) > 0:
		h.confirmedPushCount++
		b.silentCheckCount = 0
	}

	for _, s := range p.topicRanges {
		// A failed range is queued again before dropIfHandedOver reads the count. If k is gone,
		// that call queues the topic for its successor.
		s.topic.pendingSendCount--
		if ok {
			h.pendingAcks.markConfirmed(s, p.lastAckSerial, h.nodes.isInOtherZone(k))
		} else if !k.isGone {
			b.add(s.topic, s.fromTimestamp)
		}
		h.dropIfHandedOver(s.topic)
	}
}

// ServePush stores the events that a peer has pushed. If this node is not a replica of their topic,
// because the peer used an outdated list of nodes, it forwards the events to the replicas. A
// leaving node accepts nothing.
func (h *Histories) ServePush(kind wire.RequestKind, body []byte) (response []byte, ok bool) {
	h.Startup.recordPush(kind, len(body))
	sections, ok := h.clock.decodePeerMessage(body, !h.nodes.isLeaving)

	evictedBefore := h.store.EvictedEventCount()
	var refusals []byte
	for _, s := range sections {
		if !h.mergePushed(s, kind) {
			refusals = appendRefusal(refusals, s)
		}
	}

	response = append(appendClock(nil, h.clock.nowMicros()), refusals...)
	// Only new events have acknowledgements that could wait for another peer. The comparisons deal
	// with evicted handovers.
	if kind == wire.RequestTopicPush && h.store.EvictedEventCount() != evictedBefore {
		response = h.appendEvictedOnArrival(response, sections)
	}
	return response, ok
}

// mergePushed merges a section of a peer's push. It returns false if the budget of the synced
// topics refuses it, or if the next scan would drop the topic.
func (h *Histories) mergePushed(s topicSection, kind wire.RequestKind) bool {
	entry, configured := h.policy.TopicHistories(s.Realm).Entry(s.Topic)
	if !configured {
		// The sender may have been reloaded first (see unconfiguredTopicRetention).
		entry.TopicLimits = s.limits
	}

	if entry.Disks > 0 && !h.hasCapacityFor(s) {
		h.syncedRefusedCount++
		return false
	}

	known := h.store.Get(s.Key) != nil
	t := h.store.merge(h.host.WallMillis(), s.Key, entry, s.dropSummary, s.records)
	if t.IsRemoved() {
		return true
	}

	t.wasConfigured = t.wasConfigured || configured
	if slices.ContainsFunc(s.records, hasProvisionalTime) {
		h.redateFutureEvents(h.host.WallMillis(), t)
	}
	h.updateReplicas(t, known)

	if t.role != roleReplica {
		from := int64(maxTimestamp)
		if len(s.records) > 0 {
			from = s.records[0].Stamp
		}

		// A handover to a node that is no replica usually makes it the stand-in of a full one.
		// Passing the events on to that node would make it evict others, which may be the last
		// copies.
		if kind == wire.RequestTopicHandover && !known && !t.isSynced() && h.store.hasPlentyOfMemory(0) {
			for k := h.comparisons.findEvictingReplica(t); k != nil; k = h.comparisons.findEvictingReplica(t) {
				t.startSkipping(k)
				h.updateReplicas(t, false)
			}
		}
		h.forwardPush(t, from)
	}

	return configured || !t.hasOutlivedItsHistory(h.host.WallMillis())
}
