package pertopic

import (
	"slices"

	"kleeblatt/internal/route/placement"
)

// The home nodes of a topic are the two that package placement chooses from all nodes. Its replicas
// are the two that it chooses from the nodes that are not skipped. A node skips a peer for one
// topic when that peer declines the topic or its disk stalls, until a comparison shows that the
// peer can store it (compare.go). It skips itself for synced topics while its disk is failing.
//
// Skips are not exchanged. A node that gets a topic as a stand-in forwards it to the home nodes, is
// declined as well, and so becomes a replica in its own view. Home nodes never forward, so there is
// no loop.

// replicaPlacement records where the events of a topic have been sent.
type replicaPlacement struct {
	replicas             [replicaCount]*replica
	skipped              *[]*replica // nil if no peer is skipped; a pointer, because few topics need it
	lastAckSerial        uint64      // the sequence number of the topic's latest ack
	replicaChoiceVersion uint32      // the nodeSet.choiceVersion in which replicas was chosen; 0 if it is outdated
	// replicationState.repairGeneration when the topic was last offered to both replicas
	repairGeneration uint32
	// the number of backlog entries and requests in flight that contain the topic, and of its
	// syncWaits
	pendingSendCount int32
	disks            uint8 // the option disks of the topic's history, or 0
	wasConfigured    bool  // this node's configuration has had a history for the topic
	role             role
	deficit          deficit
}

// role is what this node does with its copy of a topic.
type role uint8

const (
	roleForwarder role = iota // passes the events on, and deletes them once the replicas have confirmed them
	// passes the events on, but stores them within the topic's limits, because the replicas do not
	// suffice
	roleBackup
	roleReplica // stores the events within the topic's limits, as a replica or home node
)

// deficit is what the replicas of a topic lack even when they have all its events.
type deficit uint8

const (
	lacksNothing deficit = iota
	lacksStandIn         // no node can replace a skipped one

	// The topology does not allow more in the following cases.
	lacksSecondDisk // the history has disks=2, and the replicas are not in two zones
	lacksSecondNode
	lacksSecondZone

	deficitKindCount
)

// deficitCounts is the number of topics with each deficit other than lacksNothing.
type deficitCounts [deficitKindCount]int

func (c *deficitCounts) set(t *Topic, s deficit) {
	if t.deficit != lacksNothing {
		c[t.deficit]--
	}
	if s != lacksNothing {
		c[s]++
	}
	t.deficit = s
}

func (p *replicaPlacement) skippedPeers() []*replica {
	if p.skipped == nil {
		return nil
	}
	return *p.skipped
}

func (p *replicaPlacement) skips(k *replica) bool { return slices.Contains(p.skippedPeers(), k) }

// startSkipping removes k from the candidates, from the next updateReplicas on.
func (p *replicaPlacement) startSkipping(k *replica) {
	k.wasSkipped = true
	p.skipped = new(append(p.skippedPeers(), k))
	p.replicaChoiceVersion = 0
}

// stopSkipping makes the selected peers candidates again, from the next updateReplicas on.
func (p *replicaPlacement) stopSkipping(selects func(*replica) bool) {
	if !slices.ContainsFunc(p.skippedPeers(), selects) {
		return
	}

	p.replicaChoiceVersion = 0
	*p.skipped = slices.DeleteFunc(*p.skipped, selects)
	if len(*p.skipped) == 0 {
		p.skipped = nil
	}
}

// isStillReplica reports whether k is a replica of t, whose placement may have changed since t was
// queued for k.
func (h *Histories) isStillReplica(t *Topic, k *replica) bool {
	if t.IsRemoved() {
		return false
	}

	h.updateReplicas(t, true)
	return slices.Contains(t.replicas[:], k)
}

// skip replaces k, if it is a replica of t, because it has not taken or confirmed a copy.
func (h *Histories) skip(t *Topic, k *replica) {
	if !h.isStillReplica(t, k) {
		return
	}

	t.startSkipping(k)
	h.updateReplicas(t, true)
	// A forwarder does not trim, so it may exceed the limits when it becomes a stand-in.
	if t.role != roleForwarder && t.exceeds(t.limits) {
		h.store.applySizeLimits(h.host.WallMillis(), t)
	}
}

// homeNodesOf returns the replicas that a topic has if no node is skipped. Entries are nil if there
// are too few nodes.
func (ns *nodeSet) homeNodesOf(key Key) [replicaCount]*replica { return ns.chooseNodes(key, nil) }

// chooseNodes places a topic on the nodes for which isSkipped, which may be nil, returns false.
func (ns *nodeSet) chooseNodes(key Key, isSkipped func(*replica) bool) [replicaCount]*replica {
	hash := topicHash(key)
	var choice placement.Choice[*replica]
	consider := func(k *replica) {
		if isSkipped == nil || !isSkipped(k) {
			choice.Consider(k, k.Zone, k.rendezvousScore(hash))
		}
	}

	// A leaving node places topics as its peers will after its exit. Without peers, it remains the
	// only possible replica.
	if !ns.isLeaving || len(ns.peers) == 0 {
		consider(ns.local)
	}
	for _, k := range ns.peers {
		consider(k)
	}

	nodes, _ := choice.Holders()
	return nodes
}

// redundancy ranks how well a set of nodes protects a topic.
type redundancy uint8

const (
	onNoNode redundancy = iota
	onOneNode
	onTwoNodes
	inTwoZones
)

// redundancyOf returns the redundancy of copies on these different nodes. It ignores nil entries.
func redundancyOf(nodes ...*replica) (r redundancy) {
	var first *replica
	for _, k := range nodes {
		switch {
		case k == nil:
			continue
		case first == nil:
			first = k
			r = onOneNode
		case first.sharesZoneWith(k):
			r = onTwoNodes
		default:
			return inTwoZones
		}
	}
	return r
}

// place computes the current placement of t, without applying it.
func (ns *nodeSet) place(t *Topic) (replicas [replicaCount]*replica, r role, s deficit) {
	home := ns.homeNodesOf(t.Key())
	replicas = home
	if skipsSelf := t.isSynced() && ns.diskIsFailing; skipsSelf || t.skipped != nil {
		replicas = ns.chooseNodes(t.Key(), func(k *replica) bool {
			return t.skips(k) || (skipsSelf && k == ns.local)
		})
	}

	s = ns.deficitOf(t, redundancyOf(replicas[:]...), redundancyOf(home[:]...))
	switch {
	// A home node keeps its copy even while it skips itself, because its peers send the topic
	// there.
	case slices.Contains(replicas[:], ns.local) || slices.Contains(home[:], ns.local):
		r = roleReplica
	case s == lacksStandIn,
		// A read follows events only if they move to a home node (read.go).
		!slices.Contains(replicas[:], home[0]) && !slices.Contains(replicas[:], home[1]):
		r = roleBackup
	}
	return replicas, r, s
}

func (ns *nodeSet) deficitOf(t *Topic, actual, possible redundancy) deficit {
	switch {
	case actual == inTwoZones:
		return lacksNothing
	// The home nodes show what the topology allows, so anything less is due to a skip.
	case actual < possible:
		return lacksStandIn
	case t.disks == replicaCount:
		return lacksSecondDisk
	case actual == onOneNode:
		return lacksSecondNode
	}
	return lacksSecondZone
}

// dropOutdatedSkips stops skipping the peers that are gone. A peer that had no memory to stand in
// for one of them may now be a home node, and has headroom for that. It gets the topic at once if
// this node is the other home node, and thus keeps its own copy.
func (ns *nodeSet) dropOutdatedSkips(t *Topic) {
	if !slices.ContainsFunc(t.skippedPeers(), func(k *replica) bool { return k.isGone }) {
		return
	}

	home := ns.homeNodesOf(t.Key())
	retriesHomeNode := !t.isSynced() && t.deficit == lacksStandIn && slices.Contains(home[:], ns.local)
	t.stopSkipping(func(k *replica) bool { return k.isGone || (retriesHomeNode && slices.Contains(home[:], k)) })
}

// invalidatePlacement makes the next calls of Tick choose the replicas of all topics again.
func (h *Histories) invalidatePlacement() {
	h.nodes.choiceVersion++
	h.unscannedTopicCount = h.store.Len()
	h.placementChangedAt = h.clock.latestTimestamp()
}

// updateReplicas recomputes the replicas of t. If handOver is true, it also offers t to the new
// replicas. After the loss of a peer, or when this node ceases to be a replica, it offers t to both
// replicas. The reason is that the node from which t came may have chosen a different second
// replica, so neither is known to have t. A leaving node has made that offer already, and does not
// repeat it, which would delay its exit.
func (h *Histories) updateReplicas(t *Topic, handOver bool) {
	if t.replicaChoiceVersion == h.nodes.choiceVersion && t.repairGeneration == h.repairGeneration {
		return
	}

	before := t.replicas
	wasReplica := t.role == roleReplica
	// An offer opens the peer's headroom. A full cluster skips peers all the time, so its headroom
	// would never end.
	onlySkipsChanged := t.replicaChoiceVersion == 0 && t.repairGeneration == h.repairGeneration && !h.nodes.isLeaving
	if t.repairGeneration != h.repairGeneration && !h.nodes.isLeaving {
		clear(before[:])
	}

	h.nodes.dropOutdatedSkips(t)
	var s deficit
	t.replicas, t.role, s = h.nodes.place(t)
	h.store.deficits.set(t, s)
	t.replicaChoiceVersion = h.nodes.choiceVersion
	t.repairGeneration = h.repairGeneration

	noLongerReplica := wasReplica && t.role != roleReplica
	for _, k := range t.replicas {
		needsTopic := handOver && h.nodes.isPeer(k) &&
			(noLongerReplica || !slices.Contains(before[:], k))
		switch {
		case !needsTopic:
			continue
		case !onlySkipsChanged || t.isSynced():
			k.queueOffer(t)
		case wasReplica && t.role == roleReplica && t.wasConfigured:
			// This node keeps its copy, so it can first find out whether the events would only make
			// k evict others.
			k.comparisonBacklog.add(t, 0)
		default:
			k.handoverBacklog.add(t, 0)
		}
	}
}
