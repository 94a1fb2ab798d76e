package worker

import (
	"cmp"

	"kleeblatt/internal/session"
)

// These sweeps run after a node that was not a peer has relayed from PostgreSQL. See
// internal/cluster/strangers.

const undecidedSessionText = "this node may have missed a change of your permissions, " +
	"and could not confirm them in time; log in again"

// NewMissedEventsSweep returns a sweep that sends a gap notice to all kept subscriptions of a
// realm.
func NewMissedEventsSweep(realm string) *RevocationSweep {
	return newRealmSweep(realm, func(w *Worker, slot uint32) {
		w.broker.ReportMissedEvents(slot)
	})
}

// NewUndecidedSessionsSweep returns a sweep that ends the sessions of a realm whose recheck is
// running or has failed.
func NewUndecidedSessionsSweep(realm string) *RevocationSweep {
	return newRealmSweep(realm, func(w *Worker, slot uint32) {
		if w.authorization.rechecks.bySlot[slot] != nil {
			w.endRevokedSession(slot, undecidedSessionText)
		}
	})
}

// NewDistrustSweep returns a sweep that calls eventstore.Store.DistrustPositions.
func NewDistrustSweep(realm string, untilByIssuer map[uint64]int64) *RevocationSweep {
	return &RevocationSweep{step: func(w *Worker) bool {
		w.broker.EventStore().DistrustPositions(realm, untilByIssuer)
		return true
	}}
}

func newRealmSweep(realm string, visit func(w *Worker, slot uint32)) *RevocationSweep {
	next := 0
	return &RevocationSweep{step: func(w *Worker) bool {
		budget := cmp.Or(w.core.Config.StepLimit, sessionsPerSweepStep)
		for ; budget > 0 && next < len(w.core.Sessions.BySlot); next++ {
			budget--
			if s := &w.core.Sessions.BySlot[next]; s.State == session.StateOpen && s.Realm.Name == realm {
				budget -= sweepSessionEndCost * (1 + w.broker.HeldCount(uint32(next)))
				visit(w, uint32(next))
			}
		}
		return next >= len(w.core.Sessions.BySlot)
	}}
}
