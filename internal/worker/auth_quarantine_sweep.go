package worker

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// beginQuarantine handles InQuarantine.
func (w *Worker) beginQuarantine(number uint64, peer route.NodeSlot) {
	w.core.Quarantine.BeginFirstStage(number)
	w.authorization.rechecks.discardDecisions(selectAllUsers)
	if peer != 0 {
		w.dealer.FailQuarantinedCalls(uint8(peer))
	}
}

// continueQuarantineSweep moves the next sessions to the second stage, unless a later quarantine
// has begun.
func (w *Worker) continueQuarantineSweep(x *RevocationSweep) {
	if x.quarantineNumber != w.core.Quarantine.Number {
		x.isDone = true
		return
	}

	if !x.hasStarted {
		x.hasStarted = true
		w.core.Quarantine.BeginSecondStage()
		// Rechecks may have skipped this node during the first stage.
		w.authorization.rechecks.discardDecisions(selectAllUsers)
	}

	budget := cmp.Or(w.core.Config.StepLimit, sessionsPerSweepStep)
	for ; budget > 0 && x.nextSessionSlot < len(w.core.Sessions.BySlot); x.nextSessionSlot++ {
		budget--
		if slot := uint32(x.nextSessionSlot); w.core.Quarantine.CoversSession(slot) {
			budget -= sweepSessionEndCost * (1 + w.authorizeAgain(slot, x.forgottenFor))
		}
	}

	x.isDone = x.nextSessionSlot >= len(w.core.Sessions.BySlot)
}

// authorizeAgain starts the second stage for a session, and returns the number of the session's
// holdings.
func (w *Worker) authorizeAgain(slot uint32, forgottenFor time.Duration) int {
	w.applyReload(slot)
	s := &w.core.Sessions.BySlot[slot]
	if s.State != session.StateOpen {
		return 0
	}

	grants := w.authorization.rechecks.grantsOf(slot)
	count := len(grants)
	if w.mayHaveOutlivedRevocation(s, forgottenFor) {
		w.endRevokedSession(slot, expiredRevocationsText)
		return count
	}

	grants = slices.DeleteFunc(grants, func(g session.HeldGrant) bool {
		return w.authorization.rechecks.decide(slot, g.Grant) == recheckAllowedByRules
	})
	w.core.Quarantine.NarrowTo(slot, grants)
	w.broker.RequestMissedMemberLists(slot)
	if len(grants) > 0 {
		w.authorization.rechecks.recheckQuarantined(slot)
	}
	return count
}

// mayHaveOutlivedRevocation reports whether the peers may have revoked a session's user so long ago
// that they no longer store the revocation. That cannot happen to a session with a token, which
// expires first.
func (w *Worker) mayHaveOutlivedRevocation(s *session.Session, forgottenFor time.Duration) bool {
	if s.AuthSource != route.AuthStatic && s.AuthSource != route.AuthDynamic {
		return false
	}
	age := time.Duration(w.core.Now) - time.Duration(s.OpenedAtSeconds)*time.Second
	return min(age, forgottenFor) >= s.Realm.CurrentAuth().TokenRetention()
}

func selectAllUsers(session.User) bool { return true }

// NewQuarantineSweep returns a sweep that authorizes all sessions again, and so ends the quarantine
// with the given number. forgottenFor is how long ago the peers forgot this node.
func NewQuarantineSweep(number uint64, forgottenFor time.Duration) *RevocationSweep {
	return &RevocationSweep{quarantineNumber: number, forgottenFor: forgottenFor}
}

const expiredRevocationsText = "this node was separated from the cluster for so long " +
	"that it may have missed a revocation; log in again"
