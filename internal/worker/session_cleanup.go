package worker

import (
	"cmp"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
)

// A session gets no messages from the moment it ends. But removing each of its subscriptions and
// registrations is a change of the tables, and thousands of them at once would delay all other
// sessions. So the worker proposes these changes in steps, with other work in between. The meta
// event for the session's end follows the last step.

const (
	// maxCleanupOpsPerStep is how many table changes one step of a session's cleanup proposes,
	// which takes a few milliseconds. A session with at most this many subscriptions and
	// registrations is cleaned up at once.
	maxCleanupOpsPerStep = 256
	// cleanupPollInterval is how often the worker checks whether the tables have applied the
	// previous cleanup step. maxCleanupWait bounds the wait for that, because a removal never
	// becomes visible if another session has added the same subscription again.
	cleanupPollInterval = int64(time.Millisecond)
	maxCleanupWait      = 20 * cleanupPollInterval
)

// sessionCleanup lists the entries of an ended session that have yet to be removed from the tables.
type sessionCleanup struct {
	realm         *route.Realm
	session       uint64
	subscriptions []broker.EndedSubscription
	unregisterOps []route.Op
}

// cleanupQueue holds the ended sessions that are being cleaned up, oldest first.
type cleanupQueue struct {
	queue    []*sessionCleanup
	lastOp   route.Op // the last table change that the previous step proposed; zero if there is none
	lastOpAt int64    // when lastOp was proposed
}

// newestOf returns the cleanup of the session that has just ended, or nil if it needs no steps.
func (q *cleanupQueue) newestOf(session uint64) *sessionCleanup {
	if n := len(q.queue); n > 0 && q.queue[n-1].session == session {
		return q.queue[n-1]
	}
	return nil
}

// startCleanup removes a session's subscriptions and registrations, and reports whether it has
// removed all of them. Otherwise continueCleanup removes them in steps, and the session stays in
// the directory until the last step.
func (w *Worker) startCleanup(slot uint32) (done bool) {
	s := &w.core.Sessions.BySlot[slot]
	subscriptionCount := w.broker.HeldCount(slot)
	if subscriptionCount+int(s.RegistrationCount) <= cmp.Or(w.core.Config.StepLimit, maxCleanupOpsPerStep) {
		w.broker.UnsubscribeAll(slot)
		w.dealer.UnregisterAll(slot)
		w.releaseUnusedMemory()
		return true
	}

	l := &sessionCleanup{realm: s.Realm, session: s.ID}
	if subscriptionCount > 0 {
		l.subscriptions = w.broker.DetachSubscriptions(slot)
	}

	l.unregisterOps = w.dealer.DetachRegistrations(slot)

	w.cleanupQueue.queue = append(w.cleanupQueue.queue, l)
	if len(w.cleanupQueue.queue) == 1 {
		w.scheduleCleanup(1)
	}
	return false
}

// scheduleCleanup sets the timer for the next step of removing ended sessions' entries from the
// tables.
func (w *Worker) scheduleCleanup(delay int64) {
	w.core.Timers.Add(session.Timer{DueAt: w.core.Now + delay, Kind: session.CleanupTimer})
}

// continueCleanup removes up to maxCleanupOpsPerStep table entries of the session that ended first.
// It removes registrations first, because the client may have reconnected and want to register them
// again.
func (w *Worker) continueCleanup() {
	q := &w.cleanupQueue
	if !w.isOpInSnapshot(&q.lastOp) && w.core.Now-q.lastOpAt < maxCleanupWait {
		w.scheduleCleanup(cleanupPollInterval)
		return
	}

	q.lastOp = route.Op{}
	q.lastOpAt = w.core.Now
	l := q.queue[0]

	for range cmp.Or(w.core.Config.StepLimit, maxCleanupOpsPerStep) {
		if n := len(l.unregisterOps); n > 0 {
			q.lastOp = l.unregisterOps[0]
			l.unregisterOps = l.unregisterOps[1:]
			w.core.ProposeTableChange(q.lastOp, 0)
			continue
		}
		if len(l.subscriptions) == 0 {
			break
		}
		if op, ok := w.broker.CleanUpSubscription(l.realm, l.session, &l.subscriptions[0]); ok {
			q.lastOp = op
		}
		l.subscriptions = l.subscriptions[1:]
	}

	if len(l.unregisterOps)+len(l.subscriptions) == 0 {
		w.core.NotifyTables(route.Op{Kind: route.OpSessionClose, Realm: l.realm.Name, Session: l.session})
		q.queue[0] = nil
		q.queue = q.queue[1:]
		if len(q.queue) == 0 {
			q.queue = nil
			w.releaseUnusedMemory()
			return
		}
	}
	w.scheduleCleanup(1)
}

// releaseUnusedMemory shrinks the tables after most subscriptions or registrations have gone,
// because Go's maps never shrink.
func (w *Worker) releaseUnusedMemory() {
	w.broker.Tidy()
	w.dealer.Tidy()
}

// isOpInSnapshot reports whether the routing snapshot reflects a change that this worker has
// proposed.
func (w *Worker) isOpInSnapshot(op *route.Op) bool {
	realm := w.core.Config.Realms.Get(op.Realm)
	if realm == nil { // the realm has been freed
		return true
	}

	switch op.Kind {
	case route.OpUnsubscribe:
		e := realm.Cell.Load().Broker.Get(topics.Key{Match: op.Match, Topic: op.URI})
		return e == nil || e.Workers&w.core.SelfWorkerSet == 0
	case route.OpUnregister:
		r := realm.Cell.Load().Dealer.Get(procedures.Key{Match: op.Match, Procedure: op.URI})
		return r.Callee(0, op.Session) == nil
	}
	return true
}
