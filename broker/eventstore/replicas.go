package eventstore

import (
	"math"
	"slices"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/placement"
	"kleeblatt/internal/route/topics"
)

const (
	// replicaCount is how many peers hold a copy of a node's buffers.
	replicaCount = 2
	// replicaReplacementDelay is how long a replica may be down before it is replaced: a redial on
	// a LAN takes less.
	replicaReplacementDelay = 250 * millisecond
)

// initialDebt is the Status.Debt of a node that has neither chosen replicas nor begun to serve. The
// node acknowledges nothing while a peer may consider that status current, so a witness of its crash
// needs no replica. Release 0.14 passes the value on, and reports such a crash as unreachable.
const initialDebt = math.MaxUint64

func (s *Status) isInitial() bool { return s.Debt == initialDebt }

// announcedReplicaSet is a replica set and the status version that announced it.
type announcedReplicaSet struct {
	statusVersion  uint64
	replicaNodeIDs []uint64
	isInitial      bool // see initialDebt
}

// announcedReplicaSets are the replica sets that a peer may still consider current, the newest
// last. If this node crashes, that peer searches those replicas for the acknowledged events.
type announcedReplicaSets []announcedReplicaSet

func (s *announcedReplicaSets) add(version uint64, replicas []uint64) {
	*s = append(*s, announcedReplicaSet{statusVersion: version, replicaNodeIDs: replicas})
}

// dropOutdated drops the replica sets that are outdated once all peers have confirmed a status
// version. It reports whether it dropped any.
func (s *announcedReplicaSets) dropOutdated(version uint64) bool {
	n := 0
	for n+1 < len(*s) && (*s)[n+1].statusVersion <= version {
		n++
	}
	*s = slices.Delete(*s, 0, n)
	return n > 0
}

// acknowledgingReplicas returns the replicas whose confirmation allows a publication to be
// acknowledged: those that are in every non-empty replica set. alone is true if all sets are empty,
// so that the node acknowledges without a replica. The initial set allows no acknowledgement.
func (s announcedReplicaSets) acknowledgingReplicas() (replicas []uint64, alone bool) {
	alone = true
	for _, x := range s {
		switch {
		case x.isInitial:
			return nil, false
		case len(x.replicaNodeIDs) == 0:
			continue
		case alone:
			replicas = slices.Clone(x.replicaNodeIDs)
			alone = false
		default:
			replicas = slices.DeleteFunc(replicas, func(id uint64) bool {
				return !slices.Contains(x.replicaNodeIDs, id)
			})
		}
	}
	return replicas, alone
}

// chooseReplicas replaces the replicas that have failed or are leaving. It prefers nodes outside
// this node's zone, and among those two in different zones. A healthy replica is replaced only for
// that reason, so without zones no data moves when a node joins.
func (r *Roster) chooseReplicas() {
	self := r.localNodeRecord()
	var candidates []*nodeRecord
	for _, m := range r.nodeRecords[1:] {
		isCurrentReplica := slices.Contains(self.Replicas, m.ID)
		switch due := m.DownSince + replicaReplacementDelay; {
		case m.Ended || m.stability.isSuspended:
			continue
		case m.Up:
			candidates = append(candidates, m)
		case isCurrentReplica && r.now < due:
			candidates = append(candidates, m)
			r.wakeAt = machine.EarlierDeadline(r.wakeAt, due)
		}
	}

	if slices.ContainsFunc(candidates, func(m *nodeRecord) bool { return !m.Leaving }) {
		candidates = slices.DeleteFunc(candidates, func(m *nodeRecord) bool { return m.Leaving })
	}

	rank := func(m *nodeRecord) uint64 {
		if slices.Contains(self.Replicas, m.ID) {
			return 1<<64 - 1
		}
		return topics.Prefers(m.ID, self.ID) >> 1
	}
	var otherZones, ownZone placement.Choice[uint64]
	for _, m := range candidates {
		if zone := r.zoneOf(m); placement.SameZone(zone, r.zone) {
			ownZone.Consider(m.ID, zone, rank(m))
		} else {
			otherZones.Consider(m.ID, zone, rank(m))
		}
	}

	var replicas []uint64
	for _, choice := range [...]*placement.Choice[uint64]{&otherZones, &ownZone} {
		ids, n := choice.Holders()
		replicas = append(replicas, ids[:min(n, replicaCount-len(replicas))]...)
	}
	slices.Sort(replicas)
	if slices.Equal(replicas, self.Replicas) {
		return
	}

	if r.mayLackAcknowledgedEvents(replicas) {
		self.Debt = r.ensureNextPublicationBase().number
	}
	r.announceReplicas(replicas)
}

func (r *Roster) announceReplicas(replicas []uint64) {
	self := r.localNodeRecord()
	self.Replicas = replicas
	if self.isInitial() {
		self.Debt = 0
	}

	r.announceStatus()
	r.replicaSets.add(self.Version, replicas)
}

// mayLackAcknowledgedEvents reports whether an event that was acknowledged under the current
// replica set can be missing on all nodes of the next one. Otherwise Status.Debt stays as it is:
// raising it would make a crash look like a loss until every worker, even an idle one, has sent its
// next batch.
func (r *Roster) mayLackAcknowledgedEvents(next []uint64) bool {
	current := r.localNodeRecord().Replicas
	if len(current) == 0 {
		return r.isServing // only a serving node acknowledges without a replica
	}
	return slices.ContainsFunc(current, func(id uint64) bool { return !slices.Contains(next, id) })
}

// SetPeerZone records the zone of the peer in slot, or "" if it has none.
func (r *Roster) SetPeerZone(now int64, slot uint8, zone string) {
	if r.links[slot].zone == zone {
		return
	}

	r.now = now
	r.links[slot].zone = zone
	r.invalidateNodes()
	r.pruneNodesAndChooseReplicas()
}

// zoneOf returns the zone of a peer that has, or recently had, a link to this node.
func (r *Roster) zoneOf(m *nodeRecord) string { return r.links[m.Slot].zone }

// replicasInOtherZones returns the value of Nodes.OtherZoneReplicas.
func (r *Roster) replicasInOtherZones() (outside []uint64) {
	replicas := r.localNodeRecord().Replicas
	for _, m := range r.nodeRecords[1:] {
		if slices.Contains(replicas, m.ID) && !placement.SameZone(r.zoneOf(m), r.zone) {
			outside = append(outside, m.ID)
		}
	}

	if len(outside) == len(replicas) {
		return nil
	}
	return outside
}

// announceStatus sends a new version of this node's status to all peers.
func (r *Roster) announceStatus() {
	r.localNodeRecord().Version++
	r.invalidateNodes()
	r.broadcastStatus(false)
}

// dropOutdatedReplicaSets discards this node's outdated replica sets once every peer has confirmed
// a newer one. It does not wait for a disconnected peer whose lease has ended (witness.go).
func (r *Roster) dropOutdatedReplicaSets() {
	if r.awaitsUnknownWitness() || len(r.replicaSets) == 1 {
		return
	}

	version := r.localNodeRecord().Version
	for _, m := range r.nodeRecords[1:] {
		due := m.peerLeaseEndsAt
		leaseHasEnded := !m.Up && r.now >= due
		if m.Ended || !m.wasLinked || leaseHasEnded {
			continue
		}

		version = min(version, r.oldestStatusInUse(m))
		if !m.Up {
			r.wakeAt = machine.EarlierDeadline(r.wakeAt, due)
		}
	}

	if r.replicaSets.dropOutdated(version) {
		r.invalidateNodes()
	}
}
