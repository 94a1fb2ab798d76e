package pertopic

import (
	"math"
	"slices"
	"time"

	"kleeblatt/internal/store/safety"
)

// The configuration keys of the two budgets.
const (
	budgetKey       = "limits.history_bytes"
	syncedBudgetKey = "limits.synced_history_bytes"
)

const (
	// stopCostSampleCount is about how many topics of a budget are placed to compute the cost of a stop. A topic that is smaller
	// than that fraction of the used memory may be charged to the next one.
	stopCostSampleCount = 8192
	// stopCostMarginDivisor is the part of the cost that is added for the sampling error, and for slices of another capacity.
	stopCostMarginDivisor = 16
	// routineEvictionMemory is how long a budget still counts as evicting after a change of the cluster has freed some of it.
	routineEvictionMemory = int64(10 * time.Minute)
)

// budgets describes both budgets, and what a stop of this node would add to those of its peers.
func (h *Histories) budgets() []safety.Budget {
	s := &h.store
	plain := safety.Budget{Key: budgetKey, LimitBytes: int64(s.BudgetBytes), UsedBytes: int64(s.Bytes()), EvictsRoutinely: h.evictsRoutinely()}
	plain.ExemptFor = time.Duration(max(h.lastRoutineEviction.rememberedUntil-h.host.Now(), 0))
	plain.AddedBytes = h.bytesAddedByStop(false, plain.UsedBytes)
	for _, k := range h.peerReplicas {
		if k.lackedCapacityInRound != 0 && k.lackedCapacityInRound == h.comparisons.round {
			plain.EvictedBy = append(plain.EvictedBy, k.Name)
		}
	}
	synced := safety.Budget{Key: syncedBudgetKey, LimitBytes: s.syncedBudget.Limit(), UsedBytes: s.syncedBudget.Used(), Refuses: true}
	synced.AddedBytes = h.bytesAddedByStop(true, synced.UsedBytes)
	return []safety.Budget{plain, synced}
}

// bytesAddedByStop returns the size of the synced topics, or of the others, that each peer would take over from this node.
func (h *Histories) bytesAddedByStop(isSynced bool, usedBytes int64) map[string]int64 {
	if usedBytes == 0 || len(h.peerReplicas) < replicaCount {
		return nil
	}
	added, uncharged := map[string]int64{}, int64(0)
	for _, t := range h.store.topicList {
		if t.isSynced() != isSynced || !slices.Contains(t.replicas[:], h.localReplica) {
			continue
		}
		topics := len(t.realm.topics) // each successor may have to create the realm
		uncharged += int64(t.bytes + (realmOverheadBytes+evictionGroupOverheadBytes)*min(len(h.peerReplicas), topics)/topics)
		if uncharged < usedBytes/stopCostSampleCount {
			continue
		}
		for _, k := range h.successorsOf(t) {
			if k != nil && !slices.Contains(t.replicas[:], k) {
				added[k.Name] += uncharged + uncharged/stopCostMarginDivisor
			}
		}
		uncharged = 0
	}
	return added
}

// successorsOf returns the replicas of t after a stop of this node. They include a skipped peer only if no other can stand in.
func (h *Histories) successorsOf(t *Topic) [replicaCount]*replica {
	home := h.chooseNodes(t.Key(), h.localReplica.is)
	if t.skipped == nil {
		return home
	}
	standIns := h.chooseNodes(t.Key(), func(k *replica) bool { return k == h.localReplica || t.skips(k) })
	if redundancyOf(standIns[:]...) < redundancyOf(home[:]...) {
		return home
	}
	return standIns
}

// routineEviction describes the last time that new events caused an eviction, while no node was absent and no topic was moving.
type routineEviction struct {
	at                   int64 // 0 if that has never happened
	usedBytes, peerCount int
	rememberedUntil      int64 // see rememberRoutineEviction
}

// recordEvictionByNewEvents is called when new events, as opposed to a handover, have caused an eviction.
func (h *Histories) recordEvictionByNewEvents() {
	last, now := &h.lastRoutineEviction, h.host.Now()
	isMoving := func(k *replica) bool { return !k.offerBacklog.isEmpty() || !k.handoverBacklog.isEmpty() }
	switch {
	case last.at == now:
	case len(h.peerReplicas) < last.peerCount && now < last.rememberedUntil: // a peer may be restarting
	case !h.host.IsServing() || h.unscannedTopicCount > 0 || slices.ContainsFunc(h.peerReplicas, isMoving) || len(h.roll.Absences()) > 0:
	default:
		*last = routineEviction{at: now, usedBytes: h.store.Bytes(), peerCount: len(h.peerReplicas)}
	}
}

// evictsRoutinely reports whether the budget evicts although all nodes are present.
func (h *Histories) evictsRoutinely() bool {
	last := &h.lastRoutineEviction
	if last.at == 0 || len(h.peerReplicas) > last.peerCount {
		return false
	}
	return h.isStillFull() || h.host.Now() < last.rememberedUntil
}

func (h *Histories) isStillFull() bool { return h.store.Bytes() >= h.lastRoutineEviction.usedBytes/8*7 }

// rememberRoutineEviction is called before the peers change. A peer that returns takes topics back, which leaves the budget partly
// empty, although the cluster is as full as before.
func (h *Histories) rememberRoutineEviction() {
	if len(h.peerReplicas) >= h.lastRoutineEviction.peerCount && h.evictsRoutinely() {
		h.lastRoutineEviction.rememberedUntil = h.host.Now() + routineEvictionMemory
	}
}

// InheritExemption makes the budget count as evicting routinely for as long as that of a peer does.
func (h *Histories) InheritExemption(e safety.Exemption) {
	if now := h.host.Now(); e.Duration > 0 && int64(h.store.BudgetBytes) <= e.LimitBytes && !h.evictsRoutinely() {
		until := now + min(int64(e.Duration), routineEvictionMemory)
		h.lastRoutineEviction = routineEviction{at: now, usedBytes: math.MaxInt, peerCount: len(h.peerReplicas), rememberedUntil: until}
	}
}
