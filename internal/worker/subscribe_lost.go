package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/wamp"
)

// A program for a single router takes a lasting connection as proof that it has missed no event. A
// realm like Crossbar therefore closes a subscriber when a peer reports events that were lost on
// their way to it.

const (
	// lossCloseInterval spreads a worker's closes over time, and thus the clients' logins.
	lossCloseInterval = int64(2 * time.Millisecond)
	eventsLostText    = "events for this session were lost between two nodes; reconnect, and load the current state"
)

// lossCloses holds the sessions that have missed events, until they are closed.
type lossCloses struct {
	queue       []uint64 // session ids; a lossCloseTimer is set unless it is empty
	isQueued    map[uint64]bool
	nextCloseAt int64
}

// schedule queues the sessions that rely on every event of one of these subscriptions. An empty
// list stands for all subscriptions.
func (l *lossCloses) schedule(w *Worker, subscriptions []uint64) {
	if w.limits.SlowConsumer == DropEvents { // the operator accepts silent losses
		return
	}

	for _, id := range subscriptions {
		for _, slot := range w.subscribers.Subscribers(id) {
			if slot != broker.NoSlot && w.reliesOnEveryEvent(uint32(slot), id) {
				l.add(w, uint32(slot))
			}
		}
	}

	if len(subscriptions) == 0 {
		l.scheduleAll(w)
	}
}

func (l *lossCloses) scheduleAll(w *Worker) {
	for slot := range uint32(len(w.sessions.sessions)) {
		if s := &w.sessions.sessions[slot]; s.state != stateOpen || !s.realm.LikeCrossbar {
			continue
		}

		w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
			isAffected := w.reliesOnEveryEvent(slot, id)
			if isAffected {
				l.add(w, slot)
			}
			return !isAffected
		})
	}
}

func (l *lossCloses) add(w *Worker, slot uint32) {
	if len(l.queue) == 0 {
		*l = lossCloses{isQueued: map[uint64]bool{}, nextCloseAt: w.now + lossCloseInterval}
		w.timers.add(timer{dueAt: l.nextCloseAt, kind: lossCloseTimer})
	}

	if id := w.sessions.sessions[slot].id; !l.isQueued[id] {
		l.isQueued[id] = true
		l.queue = append(l.queue, id)
	}
}

func (l *lossCloses) closeDueSessions(w *Worker) {
	for len(l.queue) > 0 && l.nextCloseAt <= w.now {
		id := l.queue[0]
		l.queue = l.queue[1:]
		delete(l.isQueued, id)

		if slot, ok := w.sessionByID(id); ok && w.sessions.sessions[slot].state == stateOpen {
			w.closeAfterLoss(slot)
			l.nextCloseAt += lossCloseInterval
		}
	}

	if len(l.queue) == 0 {
		*l = lossCloses{}
		return
	}
	w.timers.add(timer{dueAt: l.nextCloseAt, kind: lossCloseTimer})
}

// reliesOnEveryEvent reports whether a lost event of a subscription must end the session. Kept
// subscriptions recover their events, x_newest skips events anyway, and meta events cross no link.
func (w *Worker) reliesOnEveryEvent(slot uint32, id uint64) bool {
	s := &w.sessions.sessions[slot]
	if s.state != stateOpen || !s.realm.LikeCrossbar || w.isKept(slot, id) {
		return false
	}
	if n := w.newestSubscriptions.bySlot[slot]; n != nil && n.intervalsBySubscription[id] != 0 {
		return false
	}
	return !wamp.IsReservedURI(wamp.UnsafeBytes(w.subscriptionsByID.get(id).topic))
}

// closeAfterLoss ends a session in the same way as a drain, so that its library reconnects.
func (w *Worker) closeAfterLoss(slot uint32) {
	if w.sessions.receivers[slot].drainWithoutGoodbye {
		w.closeWithoutGoodbye(slot, wamp.CloseEventsLost, eventsLostText)
		return
	}

	w.sendGoodbyeWithText(slot, wamp.CloseEventsLost, eventsLostText, stateAwaitingGoodbye)
	w.awaitGoodbye(slot)
}
