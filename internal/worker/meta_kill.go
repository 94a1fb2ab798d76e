package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file handles the meta API calls that end other clients' sessions and subscriptions.

// onKill sends GOODBYE to a session and waits a bounded time for the reply (SMA-08, SMA-14). The
// session ends immediately: its state is released, and all its messages except GOODBYE are ignored
// (CLS-04).
func (w *Worker) onKill(in *Input) {
	slot, ok := w.sessionByID(in.Session)
	if !ok {
		return
	}

	if in.On { // wamp.session.kill_all does not publish the session's testaments (TST-08)
		w.testaments.discardAll(slot)
	}

	w.setEndReason(End{Cause: EndKilled, Reason: in.Err, Text: in.Text, By: in.By})
	w.sendGoodbyeWithText(slot, in.Err, in.Text, stateAwaitingGoodbye)
	w.awaitGoodbye(slot)
}

// awaitGoodbye closes the connection if the client does not reply to GOODBYE in time.
func (w *Worker) awaitGoodbye(slot uint32) {
	w.timers.add(timer{
		dueAt: w.now + int64(w.limits.GoodbyeTimeout),
		kind:  goodbyeTimer,
		slot:  slot,
		key:   uint64(w.sessions.receivers[slot].conn),
	})
}

// onRemoveSubscriber revokes a session's subscription. The client is notified if it has announced
// subscription_revocation (SRV-01, SRV-02).
func (w *Worker) onRemoveSubscriber(in *Input) {
	if slot, ok := w.sessionByID(in.Session); ok {
		w.tail.beforeUnsubscribe(slot, in.ID, "revoked by "+wamp.ProcedureRemoveSubscriber, "")
		w.revokeSubscription(slot, in.ID, in.Err)
	}
}

func (w *Worker) revokeSubscription(slot uint32, id uint64, reason string) {
	last, removed := w.removeSubscriber(slot, id)
	if !removed {
		return
	}

	w.sendSubscriptionRevoked(slot, id, reason)
	w.reportSubscriberChange(route.OpUnsubscribed, slot, id)
	if last {
		w.releaseSubscription(id)
	}
}

func (w *Worker) sendSubscriptionRevoked(slot uint32, id uint64, reason string) {
	if w.sessions.sessions[slot].wampRoles.SubscriberFeatures&wamp.FeatureSubscriptionRevocation != 0 {
		at := len(w.arena)
		w.arena = codec.AppendUnsubscribedRevoked(w.arena, w.sessions.receivers[slot].serializer, id, reason)
		w.send(slot, at, true)
	}
}

// Holds reports whether a session of this worker holds the subscription.
func (w *Worker) Holds(session, subscription uint64) bool {
	slot, ok := w.sessionByID(session)
	return ok && w.subscribers.Has(subscription, broker.Slot(slot))
}

// CountSubscribers returns how many sessions of this worker hold the subscription.
func (w *Worker) CountSubscribers(subscription uint64) int { return w.subscribers.Count(subscription) }

// AppendSubscribers appends the sessions of this worker that hold the subscription.
func (w *Worker) AppendSubscribers(dst []uint64, subscription uint64) []uint64 {
	for _, slot := range w.subscribers.Subscribers(subscription) {
		if slot != broker.NoSlot {
			dst = append(dst, w.sessions.sessions[slot].id)
		}
	}
	return dst
}
