package pertopic

import (
	"slices"
	"strings"

	"kleeblatt/internal/cluster/safety"
)

// The configuration keys of the two budgets.
const (
	budgetKey       = "limits.history_bytes"
	syncedBudgetKey = "limits.synced_history_bytes"
)

const (
	// stopCostSampleCount is about how many topics of a budget are placed to compute the cost of a
	// stop. A topic that is smaller than that fraction of the used memory may be charged to the
	// next one.
	stopCostSampleCount = 8192
	// stopCostMarginDivisor is the part of the cost that is added for the sampling error, and for
	// slices of another capacity.
	stopCostMarginDivisor = 16
)

// budgets describes both budgets, and what a stop of this node would add to those of its peers.
func (h *Histories) budgets() []safety.Budget {
	s := &h.store
	plain := safety.Budget{
		Key:             budgetKey,
		LimitBytes:      int64(s.BudgetBytes),
		UsedBytes:       int64(s.Bytes()),
		EvictsRoutinely: h.hasEvictionMarks(),
	}
	plain.HeadroomBytes = int64(h.Headroom.usableBytes(s.Bytes()))
	plain.AddedBytes = h.bytesAddedByStop(false, plain.UsedBytes)

	for _, k := range h.nodes.peers {
		hasNoStandIn := s.deficits[lacksStandIn] > 0 && h.comparisons.isRecent(k.evictedInRound) &&
			slices.ContainsFunc(s.topicList, func(t *Topic) bool {
				return t.skips(k) && h.comparisons.lacksOnlyEvictedCopies(t)
			})
		if hasNoStandIn || (k.lackedCapacityInRound != 0 && k.lackedCapacityInRound == h.comparisons.round) {
			plain.EvictedBy = append(plain.EvictedBy, k.Name)
		}
	}

	synced := safety.Budget{
		Key:        syncedBudgetKey,
		LimitBytes: s.syncedBudget.Limit(),
		UsedBytes:  s.syncedBudget.Used(),
		Refuses:    true,
	}
	synced.AddedBytes = h.bytesAddedByStop(true, synced.UsedBytes)
	return []safety.Budget{plain, synced}
}

// bytesAddedByStop returns the size of the synced topics, or of the others, that each peer would
// take over from this node.
func (h *Histories) bytesAddedByStop(isSynced bool, usedBytes int64) map[string]int64 {
	// The only peer has every topic already.
	if usedBytes == 0 || len(h.nodes.peers) < replicaCount {
		return nil
	}

	added := map[string]int64{}
	uncharged := int64(0)
	for _, t := range h.store.topicList {
		if t.isSynced() != isSynced || !slices.Contains(t.replicas[:], h.nodes.local) {
			continue
		}

		topics := len(t.realm.topics) // each successor may have to create the realm
		realmBytes := (realmOverheadBytes + evictionGroupOverheadBytes) * min(len(h.nodes.peers), topics) / topics
		uncharged += int64(t.bytes + realmBytes)
		if uncharged < usedBytes/stopCostSampleCount {
			continue
		}

		for _, k := range h.nodes.successorsOf(t) {
			if k != nil && !slices.Contains(t.replicas[:], k) {
				added[k.Name] += uncharged + uncharged/stopCostMarginDivisor
			}
		}
		uncharged = 0
	}
	return added
}

// successorsOf returns the replicas of t after a stop of this node. They include a skipped peer
// only if no other can stand in.
func (ns *nodeSet) successorsOf(t *Topic) [replicaCount]*replica {
	home := ns.chooseNodes(t.Key(), ns.local.is)
	if t.skipped == nil {
		return home
	}

	standIns := ns.chooseNodes(t.Key(), func(k *replica) bool { return k == ns.local || t.skips(k) })
	if redundancyOf(standIns[:]...) < redundancyOf(home[:]...) {
		return home
	}
	return standIns
}

// hasEvictionMarks reports whether the histories lack evicted events. A restart causes no eviction
// (headroom.go), so the cluster is then full. The marks are stored and move with the topics, so a
// node that has just restarted has them too.
func (h *Histories) hasEvictionMarks() bool {
	// An event that is too large leaves the same mark, also in a store with plenty of space.
	if s := &h.store; s.EvictedEventCount() == 0 && s.Bytes() < s.BudgetBytes/8*7 {
		return false
	}

	return h.evictions.table.size > 0 ||
		slices.ContainsFunc(h.store.topicList, func(t *Topic) bool {
			return !t.isSynced() && t.bounds().truncation().EvictedUpToStamp != 0
		})
}

// describePausedPublishers returns a note if the stop of one of these nodes would leave no two
// zones to acknowledge publications with disks=2. That is no obstacle, because no event is lost,
// and no waiting could end it.
func describePausedPublishers(nodes []*replica) []safety.Finding {
	if redundancyOf(nodes...) < inTwoZones {
		const text = "the publishers of the histories with disks=2 are paused already, " +
			"because acknowledgements need nodes in two zones"
		return []safety.Finding{{Kind: safety.Note, Text: text}}
	}

	var names []string
	for i, k := range nodes {
		if redundancyOf(slices.Concat(nodes[:i], nodes[i+1:])...) < inTwoZones {
			names = append(names, k.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	slices.Sort(names)
	text := "stopping node " + strings.Join(names, " or ") +
		" will pause the publishers of the histories with disks=2 until it is back, " +
		"because acknowledgements need nodes in two zones"
	return []safety.Finding{{Kind: safety.Note, Text: text}}
}
