package worker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// host is the worker as the session core, the broker and the dealer see it. Its methods are all the
// calls that go upwards. The three interfaces named Host document them.
type host struct{ worker *Worker }

func (h host) TerminateSession(slot uint32, next session.State) {
	h.worker.terminateSession(slot, next)
}

func (h host) CloseForShutdown(slot uint32) { h.worker.closeForShutdown(slot) }

func (h host) ReplyToGoodbye(slot uint32) { h.worker.replyToGoodbye(slot) }

func (h host) WakeInbox(slot uint32) { h.worker.inboxes.wake(slot) }

func (h host) AdvanceInbox(slot uint32) { h.worker.inboxes.advance(slot) }

func (h host) InboxWait(slot uint32) (reason crossing.Wait, ok bool) {
	b := h.worker.inboxes.bySlot[slot]
	if b == nil {
		return crossing.NoWait, false
	}
	return b.reason, true
}

func (h host) Suspend(slot uint32, reason crossing.Wait) (resume func() bool) {
	w := h.worker
	x := &suspendedSession{
		conn:      w.core.Sessions.Receivers[slot].Conn,
		chargedTo: w.core.Sessions.BySlot[slot].PoolOwner(),
	}
	w.callouts.addSuspension(slot, x, reason)
	return func() bool { return w.callouts.endSuspension(slot, x) }
}

func (h host) OnOutputReleased(slot uint32) {
	h.worker.broker.RecordEventsSent(slot)
	h.worker.broker.ContinueReplays(slot)
}

func (h host) HasCalls(slot uint32) bool { return h.worker.dealer.HasCalls(slot) }

func (h host) CountSubscribers(id uint64) int { return h.worker.broker.CountSubscribers(id) }

func (h host) Authorize(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) (disclose, ok bool) {
	return h.worker.authorize(slot, a, match, m)
}

func (h host) AcceptGrant(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) session.GrantOrigin {
	return h.worker.authorization.rechecks.acceptGrant(slot, a, match, m)
}

func (h host) RecordGrant(slot uint32, x session.Holding, origin session.GrantOrigin) {
	h.worker.authorization.grants.setOrigin(slot, x, origin)
}

func (h host) OnRegistered(slot uint32, id uint64, origin session.GrantOrigin) {
	h.RecordGrant(slot, session.Holding{Kind: session.HeldRegistration, ID: id}, origin)
	h.worker.disableCompressionIfAuthCallee(slot, id)
}

func (h host) RefuseRevokedSubscribe(q *session.WaitingRequest, match wamp.Match, topic string, barrier uint32) {
	h.worker.refuseRevokedSubscribe(q, match, topic, barrier)
}

func (h host) RevocationReason(q *session.WaitingRequest, match wamp.Match, uri string) string {
	return h.worker.registrationRevocationReason(q, match, uri)
}

func (h host) MayRegisterAuthProcedure(slot uint32, match wamp.Match, uri string) bool {
	return h.worker.mayRegisterAuthProcedure(slot, match, uri)
}

func (h host) PermissionOfRead(slot uint32, callID uint64) session.Permission {
	return h.worker.authorization.grants.readsOf(slot)[callID]
}

func (h host) RunHooks(
	slot uint32, kind hook.Kind, target, options []byte, payload *codec.Payload,
) (outcome session.HookOutcome, uri, text string) {
	return h.worker.hooks.runHooks(slot, kind, target, options, payload)
}

func (h host) MayAddTableEntry(slot uint32, bytes int) bool {
	return h.worker.mayAddTableEntry(slot, bytes)
}

func (host) IsMetaProcedure(uri []byte) bool { return IsBuiltin(wamp.UnsafeString(uri)) }

func (h host) MayCallMetaProcedure(slot uint32, m *codec.Message) bool {
	return h.worker.mayCallMetaProcedure(slot, m)
}

func (h host) CallMetaProcedure(slot uint32, callID uint64, m *codec.Message) {
	h.worker.callMetaProcedure(slot, callID, metaProcedures[wamp.UnsafeString(m.URI)], m)
}

func (h host) OnClearEnded(slot uint32, callID uint64) { h.worker.inboxes.onCallEnded(slot, callID) }

func (h host) OnCalloutReply(id uint64, f *wire.Frame) {
	h.worker.callouts.finish(id, readCalloutResult(f))
}

func (h host) OnCalloutFailed(id uint64, reason string) {
	h.worker.callouts.finish(id, calloutResult{failureReason: reason})
}
