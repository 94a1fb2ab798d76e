package pertopic

import (
	"math"
	"slices"
)

// StartHandover starts to hand all topics over to other nodes. The handover is finished when AllEventsReplicated returns true.
func (h *Histories) StartHandover() {
	h.isLeaving = true
	h.resendEvictionsToAll()
	h.replicaChoiceVersion++
	h.unscannedTopicCount = h.store.Len()
	h.queueDelayedForwards()
}

// AllEventsReplicated reports whether the replicas have every event that this node holds, and the peers have its table of
// evicted topics.
func (h *Histories) AllEventsReplicated() bool {
	if slices.ContainsFunc(h.peerReplicas, h.awaitsEvictions) {
		return false
	}
	return h.store.Len() == 0 ||
		h.unscannedTopicCount == 0 && !slices.ContainsFunc(h.peerReplicas, func(k *replica) bool {
			return !k.newEventBacklog.isEmpty() || !k.synced.newEventBacklog.isEmpty() || !k.isHandoverComplete()
		})
}

// AwaitsJoiningNode reports whether a link to another node is about to come up. A leaving node waits for that link. Otherwise the
// other node might never learn of the handover, and its reads would be incomplete until an operator forgets this node.
func (h *Histories) AwaitsJoiningNode() bool {
	return h.InUse() && h.roll.NodeSummary().AwaitsJoiningNode
}

// StopPublishing records that this node will publish no more events. The node removes itself from the roll once its peers have
// confirmed all its events.
func (h *Histories) StopPublishing() { h.publishingStopped = true }

// ShutdownFinished reports whether this node has nothing more to send to its peers. Call it after StopPublishing.
func (h *Histories) ShutdownFinished() bool {
	return h.AllEventsReplicated() && (!h.InUse() || h.isAnnouncedOnRoll())
}

// isHandoverComplete reports whether peers have all events that this node holds. It is meaningful after StopPublishing.
func (h *Histories) isHandoverComplete() bool {
	return h.AllEventsReplicated() && !h.LacksSuccessor() && h.syncedTopicsAreHandedOver()
}

// LacksSuccessor reports whether this node has topics, and no peer that could take them over.
func (h *Histories) LacksSuccessor() bool { return len(h.peerReplicas) == 0 && h.store.Len() > 0 }

// recordHandoverProgress remembers that the successors have all events so far. If they leave too, they pass those events on
// themselves, so the events do not count as lost if this node has no time left to send them again.
func (h *Histories) recordHandoverProgress(now int64) {
	if h.isLeaving && len(h.peerReplicas) > 0 && h.AllEventsReplicated() {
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
}

// UnconfirmedTopics yields the topics with events that a replica has not confirmed, or that have no other replica.
func (h *Histories) UnconfirmedTopics(yield func(UnconfirmedTopic) bool) {
	type destination struct {
		topic   *Topic
		replica *replica
	}
	for _, t := range h.store.topicList {
		h.updateReplicas(t, true)
	}
	unconfirmed := map[destination]int64{}
	for _, k := range h.peerReplicas {
		for _, b := range k.backlogs() {
			for t, from := range b.unconfirmedTopics {
				if earlier, known := unconfirmed[destination{t, k}]; !known || from < earlier {
					unconfirmed[destination{t, k}] = from
				}
			}
		}
	}
	for _, t := range h.store.topicList {
		l, pending, from := UnconfirmedTopic{Key: t.Key()}, false, h.handedOverBefore
		for _, k := range t.replicas {
			if !h.isPeer(k) {
				continue
			}
			stamp, lacks := unconfirmed[destination{t, k}]
			if !lacks {
				stamp = math.MaxInt64
			}
			l.HasSuccessor = true
			pending = pending || lacks
			from = max(from, stamp)
		}
		if h.lacksSyncedSuccessors(t) {
			pending = true
			from = 0
		}
		l.UnreplicatedEventCount = len(t.recordsSince(from))
		if (pending || !l.HasSuccessor) && !yield(l) {
			return
		}
	}
}
