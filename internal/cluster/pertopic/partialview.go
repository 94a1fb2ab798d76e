package pertopic

import "time"

// After a start or a partition, a node reaches its peers one after the other. It moves no topics
// meanwhile, because the first peer would get all of them, which can exceed its budget.

// healingTime is how long after the return of one peer from a partition the other missing nodes are
// expected.
const healingTime = int64(3 * time.Second)

// ExpectHealing records that a peer has returned from a partition.
func (h *Histories) ExpectHealing() {
	if h.healingEndsAt == 0 && h.store.Len() > 0 {
		h.healingEndsAt = h.host.Now() + healingTime
	}
}

// SetAwaitsPeers specifies whether this starting node knows of running nodes that the preceding
// SetPeers has not included.
func (h *Histories) SetAwaitsPeers(awaits bool) {
	if h.healingEndsAt != 0 && (h.host.Now() >= h.healingEndsAt || len(h.roll.MissingNodes()) == 0) {
		h.healingEndsAt = 0
	}

	for _, k := range h.nodes.peers {
		k.getsOnlyNewEvents = (awaits || h.healingEndsAt != 0) && !h.nodes.isLeaving
	}
}
