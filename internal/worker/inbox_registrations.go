package worker

import (
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
)

// The cluster loop applies a REGISTER or UNREGISTER, and a new procedure also takes a round trip to
// all peers. The session's later requests wait in its inbox if they depend on that change:
//
//   - A CALL waits for the changes of the registrations that could serve it, an UNREGISTER for a
//     REGISTER that could have its id, and a meta procedure for registrations waits for all. They
//     would otherwise have a wrong result, so only the time limits of the REGISTER end the wait.
//   - A PUBLISH may tell others that they can call now. It waits for all REGISTERs, like for
//     subscriptions: only while all peers are near, and up to the same limit.

// awaitsRegistrations reports whether a message has to wait for the REGISTERs and UNREGISTERs of
// its session.
func (ib *inboxes) awaitsRegistrations(slot uint32, m *queuedMessage, isWithinLimit bool) bool {
	w := ib.worker
	s := ib.session(slot)
	if s.OrderFlags&session.IsRegisteringFlag == 0 || w.core.Near.Peers.IsStopped {
		return false
	}

	switch m.kind {
	case queuedCall:
		return w.dealer.IsChangingCalleeOf(slot, m.permission.URI)
	case queuedUnregister:
		return w.dealer.MayBeRegistering(slot, m.entryID)
	case queuedRegistrationQuery:
		return true
	case queuedPublish:
		isRegistering := w.core.Proposals.BySlot[slot].Registrations > 0
		return isRegistering && isWithinLimit && !s.Realm.BarrierIsOff && w.core.Near.Peers.AwaitsAll()
	}
	return false
}

// beginRegistrationWait opens the inbox for a message that finds no others waiting, if it has to
// wait for a registration.
func (ib *inboxes) beginRegistrationWait(slot uint32, encoded []byte) bool {
	isRegistering := ib.session(slot).OrderFlags&session.IsRegisteringFlag != 0
	if !isRegistering || !ib.awaitsRegistrations(slot, ib.classify(slot, encoded), true) {
		return false
	}

	ib.open(slot, crossing.ForSubscriptions).hasReadAhead = true
	return true
}
