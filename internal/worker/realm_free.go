package worker

import (
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
)

// onRealmsFreed drops the worker's counters, cached matches and quotas, and idle internal sessions
// for realms that have been freed.
func (w *Worker) onRealmsFreed(realms []*route.Realm) {
	for _, r := range realms {
		if r.Index < MaxRealmsWithOwnCounters {
			w.stats.Realms[r.Index] = RealmStats{}
		}
		if c := &w.topicMatchCache; r.Index < len(c.realms) {
			c.realms[r.Index] = nil
		}
	}

	// Clearing the whole cache is safe, because open sessions hold their own pointers to their
	// quotas.
	w.authorization.cache.quotasByRole = map[quotaKey]*roleQuota{}

	var idle []uint32
	for r, slot := range w.callouts.internalSessionSlots {
		if r.Freed() && w.outgoingCalls.Pending(dealer.Slot(slot)) == 0 {
			delete(w.callouts.internalSessionSlots, r)
			idle = append(idle, slot)
		}
	}

	slices.Sort(idle)
	for _, slot := range idle {
		w.sessions.releaseSlot(slot)
	}
}
