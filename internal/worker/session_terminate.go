package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// terminateSession releases a session's subscriptions, registrations, calls and invocations.
// Afterwards the client gets nothing but the final message, if any, that the caller of
// terminateSession sends (PVI-18, CLS-03, CLS-06).
func (w *Worker) terminateSession(slot uint32, next session.State) {
	unresponsive := w.core.Sessions.PendingEndReason.TimedOut ||
		w.core.Sessions.PendingEndReason.Cause == session.EndSlowConsumer
	w.recordClosedSessionTraffic(slot)
	w.stopTrackingTableMemory(slot)
	w.broker.LeaveRooms(slot)
	w.reportSessionEnd(slot)

	s := &w.core.Sessions.BySlot[slot]
	previous := s.State
	s.State = next
	if s.IsSuspended {
		w.callouts.cancelSuspension(slot)
	}
	w.inboxes.drop(slot)
	w.inboxes.dropClears(slot)
	s.OrderFlags = 0
	if previous != session.StateOpen {
		w.logins.removeLogin(slot)
		w.broker.DropAcks(slot)
		return
	}

	w.core.Stats.Sessions--
	s.Role.RemoveSession(s.Realm)
	w.core.Config.Realms.ReleaseSession(w.core.LoginOf(s.Realm, s.AuthID, s.AuthSource))

	w.core.Credentials.Drop(slot)
	w.authorization.rechecks.forgetSession(slot)
	w.core.ResourceUsage.ForgetSession(slot)
	w.hooks.forgetFailures(slot)
	w.broker.EndDeliveries(slot)

	cleanedUp := w.startCleanup(slot)
	w.broker.UpdateSubscriberMemoryCharge(slot)
	w.dealer.EndCalls(slot)
	w.core.DropPauses(slot)

	w.broker.PublishTestaments(slot, unresponsive)
	w.core.Sessions.ByID.Remove(slot)
	w.core.TrafficMeter.ForgetSession(slot)
	if cleanedUp {
		w.core.NotifyTables(route.Op{Kind: route.OpSessionClose, Realm: s.Realm.Name, Session: s.ID})
	}
	s.ID = 0
}

// reportSessionEnd emits FxLogSessionEnd for an open session or a failed login. It does not
// report a client that only disconnects before it has joined.
func (w *Worker) reportSessionEnd(slot uint32) {
	s := &w.core.Sessions.BySlot[slot]
	e := w.core.Sessions.PendingEndReason
	w.core.Sessions.PendingEndReason = session.End{}
	if s.State != session.StateOpen && (s.State != session.StateOpening || e.Reason == "") {
		return
	}

	if e.Cause == 0 {
		e.Cause = session.EndConnectionLost
	}
	e.Session = s.ID
	e.AuthID = s.AuthID
	if s.Realm != nil {
		e.Realm = s.Realm.Name
	}

	w.core.Diagnostics.RecordSessionEnd(w.core.Now, slot, &e)
	if w.core.Tail.IsActive() && !w.isAttemptOfBridge(slot, &e) {
		w.core.Tail.OnSessionEnd(slot, &e)
	}
	reported := e // a copy, so that e itself does not escape to the heap
	w.core.EmitEffect(session.Effect{
		Kind: session.FxLogSessionEnd,
		Conn: w.core.Sessions.Receivers[slot].Conn,
		End:  &reported,
	})
}

// isAttemptOfBridge reports whether e refuses one of the methods that the bridge tries in turn. The
// bridge reports the outcome.
func (w *Worker) isAttemptOfBridge(slot uint32, e *session.End) bool {
	isRefusedLogin := e.Session == 0 && !e.Untold &&
		(e.Reason == wamp.ErrAuthenticationDenied || e.Reason == wamp.ErrNoMatchingAuthMethod)
	return isRefusedLogin && w.core.Sessions.Movable.Has(slot) && !w.logins.channels.get(slot).From.IsValid()
}
