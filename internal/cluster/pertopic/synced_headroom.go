package pertopic

import (
	"slices"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route/placement"
	"kleeblatt/internal/route/topics"
)

// headroomSampleCount is the number of imaginary topics from whose placement a node estimates its
// share.
const headroomSampleCount = 2048

// Shortfall reports that a node's synced topics would exceed its budget after the loss of a peer.
// It is zero if they would fit.
type Shortfall struct {
	Peer             string
	NeededLimitBytes int64 // the budget that would suffice
}

// worstLoss is the loss of a peer that would add most to this node's share of the topics.
type worstLoss struct {
	replicaChoiceVersion uint32 // the version for which it was computed
	peer                 string // "" if no loss adds anything
	// the numbers of sampled topics that this node holds now, and would gain
	heldCount, gainedCount int64
}

// syncedShortfall assumes that the topics that this node would gain are as large as those that it
// holds.
func (h *Histories) syncedShortfall() Shortfall {
	loss := &h.worstLoss
	budget := h.store.syncedBudget
	if loss.replicaChoiceVersion != h.nodes.choiceVersion {
		*loss = h.nodes.findWorstLoss()
	}

	if loss.peer == "" || loss.heldCount == 0 || h.nodes.isLeaving {
		return Shortfall{}
	}

	growth := budget.Used() * loss.gainedCount / loss.heldCount
	if !(reserve.Rule{Limit: budget.Limit()}).NeedsReserve(budget.Used(), growth) {
		return Shortfall{}
	}
	return Shortfall{loss.peer, reserve.CapacityWithReserve(budget.Used() + growth)}
}

func (ns *nodeSet) findWorstLoss() worstLoss {
	nodes := append([]*replica{ns.local}, ns.peers...)
	holdersWithout := func(lost *replica, topic uint64) [replicaCount]*replica {
		var choice placement.Choice[*replica]
		for _, k := range nodes {
			if k != lost {
				choice.Consider(k, k.Zone, k.rendezvousScore(topic))
			}
		}
		holders, _ := choice.Holders()
		return holders
	}

	worst := worstLoss{replicaChoiceVersion: ns.choiceVersion}
	gainedByLoss := map[*replica]int64{}
	for i := range uint64(headroomSampleCount) {
		topic := topics.Prefers(i, 0)
		holders := holdersWithout(nil, topic)
		if slices.Contains(holders[:], ns.local) {
			worst.heldCount++
			continue
		}

		for _, lost := range holders {
			if successors := holdersWithout(lost, topic); slices.Contains(successors[:], ns.local) {
				gainedByLoss[lost]++
			}
		}
	}

	for _, k := range ns.peers {
		if gainedByLoss[k] > worst.gainedCount {
			worst.peer = k.Name
			worst.gainedCount = gainedByLoss[k]
		}
	}
	return worst
}
