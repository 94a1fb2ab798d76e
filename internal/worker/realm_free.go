package worker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// onRealmsFreed drops the worker's counters, cached matches and quotas, and idle internal sessions
// for realms that have been freed.
func (w *Worker) onRealmsFreed(realms []*route.Realm) {
	for _, r := range realms {
		if r.Index < session.MaxRealmsWithOwnCounters {
			w.core.Stats.Realms[r.Index] = session.RealmStats{}
		}
		w.broker.ForgetRealm(r)
	}

	// Clearing the whole cache is safe, because open sessions hold their own pointers to their
	// quotas.
	w.authorization.cache.quotasByRole = map[quotaKey]*session.RoleQuota{}

	var idle []uint32
	for r, slot := range w.callouts.internalSessionSlots {
		if r.Freed() && !w.dealer.HasCalls(slot) {
			delete(w.callouts.internalSessionSlots, r)
			idle = append(idle, slot)
		}
	}

	slices.Sort(idle)
	for _, slot := range idle {
		w.core.Sessions.ReleaseSlot(slot)
	}
}
