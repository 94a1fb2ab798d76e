package pertopic

import (
	"math"
	"slices"
)

// StartHandover starts to hand all topics over to other nodes. The handover is finished when
// AllEventsReplicated returns true.
func (h *Histories) StartHandover() {
	h.nodes.isLeaving = true
	h.evictions.resendToAll()
	h.invalidatePlacement()
	for _, t := range h.store.topicList { // a skipped peer may have recovered since the last comparison
		t.stopSkipping(func(k *replica) bool { return !k.synced.isStalled() })
	}

	h.queueDelayedForwards()
}

// AllEventsReplicated reports whether the replicas have every event that this node holds, and the
// peers have its table of evicted topics.
func (h *Histories) AllEventsReplicated() bool {
	if slices.ContainsFunc(h.nodes.peers, h.evictions.awaitsPeer) {
		return false
	}
	if h.store.Len() == 0 {
		return true
	}

	return h.unscannedTopicCount == 0 && !slices.ContainsFunc(h.nodes.peers, func(k *replica) bool {
		return k.owesConfirmation(k.transferBacklogs()...)
	})
}

// AwaitsJoiningNode reports whether a link to another node is about to come up. A leaving node
// waits for that link. Otherwise the other node might never learn of the handover, and its reads
// would be incomplete until an operator forgets this node.
func (h *Histories) AwaitsJoiningNode() bool {
	return h.InUse() && h.roll.NodeSummary().AwaitsJoiningNode
}

// StopPublishing records that this node will publish no more events. The node removes itself from
// the roll once its peers have confirmed all its events.
func (h *Histories) StopPublishing() { h.publishingStopped = true }

// ShutdownFinished reports whether this node has nothing more to send to its peers. Call it after
// StopPublishing.
func (h *Histories) ShutdownFinished() bool {
	return h.AllEventsReplicated() && (!h.InUse() || h.IsAnnouncedOnRoll())
}

// isHandoverComplete reports whether peers have all events that this node holds. It is meaningful
// after StopPublishing.
func (h *Histories) isHandoverComplete() bool {
	return h.AllEventsReplicated() && !h.LacksSuccessor() && !h.handoverHasFailed && h.successorsSuffice()
}

// successorsSuffice reports whether every topic has enough replicas without this node.
func (h *Histories) successorsSuffice() bool {
	n := &h.store.deficits
	return n[lacksSecondDisk] == 0 &&
		(n[lacksStandIn] == 0 || !slices.ContainsFunc(h.store.topicList, (*Topic).lacksSyncedStandIn))
}

// lacksSyncedStandIn reports whether t is a synced topic that too few peers can store. A successor
// may evict any other topic at any time, and reads report that, so an eviction on arrival does not
// fail a handover.
func (t *Topic) lacksSyncedStandIn() bool { return t.isSynced() && t.deficit == lacksStandIn }

// AnnounceFailedHandover records on the roll that this node exits with events that no peer may
// have. The peers have that record when IsAnnouncedOnRoll returns true.
func (h *Histories) AnnounceFailedHandover() {
	h.handoverHasFailed = true
	h.hasLeftRoll = false
	h.tickRoll()
}

// LacksSuccessor reports whether this node has topics, and no peer that could take them over.
func (h *Histories) LacksSuccessor() bool { return len(h.nodes.peers) == 0 && h.store.Len() > 0 }

// recordHandoverProgress remembers that the successors have all events so far. If they leave too,
// they pass those events on themselves, so the events do not count as lost if this node has no time
// left to send them again.
func (h *Histories) recordHandoverProgress(now int64) {
	if h.nodes.isLeaving && len(h.nodes.peers) > 0 && h.AllEventsReplicated() {
		h.handedOverBefore = h.clock.timeAt(now)
	}
}

// ConfirmedPushCount returns a number that grows while peers confirm events.
func (h *Histories) ConfirmedPushCount() uint64 { return h.confirmedPushCount }

// UnconfirmedTopic is a topic that a leaving node has not handed over completely.
type UnconfirmedTopic struct {
	Key
	HasSuccessor           bool // some peer can become a replica of the topic
	UnreplicatedEventCount int  // the number of events that no replica of the topic has confirmed
	// LacksRequiredCopies is true if the successors and this node's disk together have fewer copies
	// of some event than they could have, up to two. With disks=2, the same applies to zones.
	LacksRequiredCopies bool
}

// UnconfirmedTopics yields the topics with events that a replica has not confirmed, or that have no
// other replica.
func (h *Histories) UnconfirmedTopics(yield func(UnconfirmedTopic) bool) {
	type destination struct {
		topic   *Topic
		replica *replica
	}

	for _, t := range h.store.topicList {
		h.updateReplicas(t, true)
	}

	unconfirmed := map[destination]int64{}
	for _, k := range h.nodes.peers {
		for _, b := range k.transferBacklogs() {
			for t, from := range b.unconfirmedTopics {
				if earlier, known := unconfirmed[destination{t, k}]; !known || from < earlier {
					unconfirmed[destination{t, k}] = from
				}
			}
		}
	}

	for _, t := range h.store.topicList {
		l, isPending := h.describeHandover(t, func(k *replica) int64 {
			if from, lacks := unconfirmed[destination{t, k}]; lacks {
				return from
			}
			return math.MaxInt64
		})
		if isPending && !yield(l) {
			return
		}
	}
}

// describeHandover returns the state of the handover of t, and whether it is incomplete.
// unconfirmedSince returns the timestamp from which a peer has yet to confirm t, or math.MaxInt64.
func (h *Histories) describeHandover(
	t *Topic,
	unconfirmedSince func(*replica) int64,
) (l UnconfirmedTopic, isPending bool) {
	home := h.nodes.homeNodesOf(t.Key())
	successors := t.replicas
	handedOverBefore := h.handedOverBefore
	// A skipped peer owes no confirmation, so handedOverBefore does not cover a synced topic that
	// it has declined. Any other topic counts as handed over to its home nodes even if they have
	// evicted it.
	if t.lacksSyncedStandIn() {
		handedOverBefore = 0
	} else if t.deficit == lacksStandIn {
		successors = home
	}

	var holders []*replica
	onNoPeerSince := handedOverBefore
	for _, k := range successors {
		if !h.nodes.isPeer(k) {
			continue
		}

		from := max(unconfirmedSince(k), handedOverBefore)
		isPending = isPending || from != math.MaxInt64
		onNoPeerSince = max(onNoPeerSince, from)
		if len(t.recordsSince(from)) == 0 {
			holders = append(holders, k)
		}
	}

	required := redundancyOf(home[:]...)
	// This node's disk outlasts the process, so it counts as a copy.
	if h.policy.Durable(t.realm.name) && h.store.changeListener != nil && !h.nodes.diskIsFailing {
		holders = append(holders, h.nodes.local)
		required = redundancyOf(home[0], home[1], h.nodes.local)
	}
	if t.disks < replicaCount {
		required = min(required, onTwoNodes)
	}

	l = UnconfirmedTopic{
		Key:                    t.Key(),
		HasSuccessor:           h.nodes.isPeer(home[0]),
		UnreplicatedEventCount: len(t.recordsSince(onNoPeerSince)),
	}
	l.LacksRequiredCopies = l.UnreplicatedEventCount > 0 ||
		(l.HasSuccessor && len(t.records) > 0 && redundancyOf(holders...) < required)
	return l, isPending || !l.HasSuccessor || t.lacksSyncedStandIn() || t.deficit == lacksSecondDisk
}
