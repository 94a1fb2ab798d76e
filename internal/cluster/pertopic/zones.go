package pertopic

import (
	"slices"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/placement"
)

// Zones affect three things: which nodes are replicas (homeNodesOf), whose confirmation releases an
// acknowledgement (countsForAck), and how fast a node passes on a push that was not meant for it
// (forwardPush).

// SetZone sets this node's zone. It must be called before SetPeers.
func (h *Histories) SetZone(zone string) { h.nodes.local.Zone = zone }

// isInOtherZone reports whether the peer k is outside this node's zone.
func (ns *nodeSet) isInOtherZone(k *replica) bool {
	return !placement.SameZone(k.Zone, ns.local.Zone)
}

// reviewZones updates the fields about zones after a change of the peers.
func (ns *nodeSet) reviewZones() {
	isReachable := slices.ContainsFunc(ns.peers, func(k *replica) bool { return !k.Suspect && ns.isInOtherZone(k) })
	if ns.otherZoneIsReachable && !isReachable {
		ns.ackInOwnZoneAt = ns.host.Now() + fallbackReplicaDelay
	}
	ns.otherZoneIsReachable = isReachable
}

// separatesCopies reports whether the two replicas of every topic are in different zones.
func (ns *nodeSet) separatesCopies() bool { return ns.otherZoneIsReachable }

// countsForAck reports whether an acknowledgement may wait for k: it is reachable, and outside this
// node's zone if any such peer is reachable. k may be nil.
func (ns *nodeSet) countsForAck(k *replica) bool {
	return ns.isReachable(k) && (ns.isInOtherZone(k) || !ns.otherZoneIsReachable)
}

// ownZoneSuffices reports whether a confirmation from this node's zone releases an acknowledgement.
// After the last link to another zone has failed, the node first gives that link time to reconnect.
func (ns *nodeSet) ownZoneSuffices() bool {
	return !ns.otherZoneIsReachable && ns.host.Now() >= ns.ackInOwnZoneAt
}

// forwardPush passes pushed events on to the replicas of t, of which this node is not one.
//
// Without zones, both replicas have a higher rank than this node, so forwarding cannot loop. With
// zones, the second replica may have a lower rank, and it sends the events back for as long as it
// sees other nodes than this one does. Such events therefore wait for up to retryDelay. This node
// holds them in the meantime, and reads find them here.
func (h *Histories) forwardPush(t *Topic, from int64) {
	hash := topicHash(t.Key())
	second := t.replicas[replicaCount-1]
	if second == nil || second.rendezvousScore(hash) >= h.nodes.local.rendezvousScore(hash) {
		h.nodes.queueForReplicas(t, from)
		return
	}

	h.delayedForwards.add(t, from)
	if h.forwardAt == 0 {
		h.forwardAt = h.host.Now() + retryDelay
	}
}

func (h *Histories) tickDelayedForwards(now int64) {
	if machine.IsDue(h.forwardAt, now) {
		h.queueDelayedForwards()
	}
}

// queueDelayedForwards queues the topics that forwardPush has delayed for their replicas.
func (h *Histories) queueDelayedForwards() {
	b := &h.delayedForwards
	for _, t := range b.queue {
		if !t.IsRemoved() {
			h.updateReplicas(t, true)
			h.nodes.queueForReplicas(t, b.unsentSince[t])
		}
	}

	b.clear()
	h.forwardAt = 0
}
