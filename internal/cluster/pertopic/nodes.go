package pertopic

// monotonicClock is the part of Host that measures time, in nanoseconds.
type monotonicClock interface{ Now() int64 }

// nodeSet holds the nodes that can store topics, as this node sees them. It decides which of them
// store a topic (placement.go), and whose confirmation counts (zones.go).
type nodeSet struct {
	host monotonicClock

	local         *replica
	peers         []*replica
	choiceVersion uint32 // increases whenever the choice of replicas may have changed
	diskIsFailing bool   // the value of Host.DiskIsFailing by which topics are placed
	isLeaving     bool   // this node hands its topics over

	otherZoneIsReachable bool // some peer outside this node's zone is reachable
	// the time from which a confirmation from this node's zone suffices, if no other zone is
	// reachable
	ackInOwnZoneAt int64
}

// isPeer reports whether k, which may be nil, is another node that can get pushes.
func (ns *nodeSet) isPeer(k *replica) bool { return k != nil && k != ns.local && !k.isGone }

func (ns *nodeSet) isReachable(k *replica) bool { return ns.isPeer(k) && !k.Suspect }

func (ns *nodeSet) mayConfirm(k *replica) bool { return ns.isReachable(k) && !k.lacksOption() }

// queueLocalChange is queueForReplicas for a change that originates on this node. The skipped peers
// get it too, because they may have capacity for it, and a clear has to reach their copies.
func (ns *nodeSet) queueLocalChange(t *Topic, from int64) {
	ns.queueForReplicas(t, from)
	for _, k := range t.skippedPeers() {
		k.backlogsOf(t).newEventBacklog.add(t, from)
	}
}

// queueForReplicas queues t for its replicas, which are then sent its dropSummary and its events
// with timestamps at or after the parameter from.
func (ns *nodeSet) queueForReplicas(t *Topic, from int64) {
	for _, k := range t.replicas {
		if ns.isPeer(k) {
			k.backlogsOf(t).newEventBacklog.add(t, from)
		}
	}
}

// offerToReplicas queues t to be offered to both of its replicas.
func (ns *nodeSet) offerToReplicas(t *Topic) {
	for _, k := range t.replicas {
		if ns.isPeer(k) {
			k.queueOffer(t)
		}
	}
}
