package pertopic

import (
	"math"
	"slices"
)

// A node that is not a replica of a topic only forwards its events. It does not trim them, because
// it lacks the earlier events and would take retries for new ones. It deletes the topic once the
// replicas have confirmed everything. A busy topic always has events in flight, so the node then
// deletes the confirmed events instead.

// onlyForwards reports whether this node has roleForwarder for a topic whose placement may be
// outdated.
func (ns *nodeSet) onlyForwards(t *Topic) bool {
	r := t.role
	if t.replicaChoiceVersion != ns.choiceVersion {
		_, r, _ = ns.place(t)
	}
	return r == roleForwarder
}

// dropIfHandedOver deletes a topic of which this node is not a replica, once the replicas have
// confirmed it. A node that is shutting down deletes nothing. The new replicas may be shutting down
// as well, and two such nodes could each delete the topic in the belief that the other stores it.
func (h *Histories) dropIfHandedOver(t *Topic) {
	if !h.mayDropConfirmedEvents(t) {
		return
	}

	switch {
	case t.pendingSendCount == 0:
		h.store.remove(t, true)
		h.topicDropTimes.record(h.host.Now(), h.nodes.choiceVersion)
	case t.exceeds(t.limits):
		h.overfullTopics = append(h.overfullTopics, t)
	}
}

func (h *Histories) mayDropConfirmedEvents(t *Topic) bool {
	if t.IsRemoved() {
		return false
	}
	// This queues t for any new replica, so it must precede the caller's check for unconfirmed
	// events.
	h.updateReplicas(t, true)
	return t.role == roleForwarder && !h.nodes.isLeaving
}

// dropConfirmedEvents deletes the confirmed events of the forwarded topics that exceed their
// limits.
func (h *Histories) dropConfirmedEvents() {
	if len(h.overfullTopics) == 0 {
		return
	}

	topics := slices.DeleteFunc(h.overfullTopics, func(t *Topic) bool { return !h.mayDropConfirmedEvents(t) })
	h.overfullTopics = nil

	unconfirmedSince := make(map[*Topic]int64, len(topics))
	for _, t := range topics {
		unconfirmedSince[t] = math.MaxInt64
	}
	h.delayedForwards.lowerToUnconfirmed(nil, unconfirmedSince)
	h.syncWaits.lowerToUnconfirmed(unconfirmedSince)
	for _, k := range h.nodes.peers {
		for _, b := range k.transferBacklogs() {
			b.lowerToUnconfirmed(k, unconfirmedSince)
		}
	}

	for _, t := range topics {
		// The last events are left to dropIfHandedOver, which removes the topic together with its
		// dropSummary.
		if n := len(t.records) - len(t.recordsSince(unconfirmedSince[t])); 0 < n && n < len(t.records) {
			h.store.editLog(h.host.WallMillis(), t, func(e logEditor) { e.removeHandedOver(n) })
			h.topicDropTimes.record(h.host.Now(), h.nodes.choiceVersion)
		}
	}
}
