package broker

import (
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// A program for a single router takes a lasting connection as proof that it has missed no event. A
// subscriber of another WAMP library is therefore closed when a peer reports events that were lost
// on their way to it.

const (
	// lossCloseInterval spreads a worker's closes over time, and thus the clients' logins.
	lossCloseInterval = int64(2 * time.Millisecond)
	eventsLostText    = "events for this session were lost between two nodes; reconnect, and load the current state"
)

// lossCloses holds the sessions that have missed events, until they are closed.
type lossCloses struct {
	queue       []uint64 // session ids; a session.LossCloseTimer is set unless it is empty
	isQueued    map[uint64]bool
	nextCloseAt int64
}

// schedule queues the sessions that rely on every event of one of these subscriptions. An empty
// list stands for all subscriptions.
func (l *lossCloses) schedule(b *Broker, subscriptions []uint64) {
	if b.core.Limits.SlowConsumer == session.DropEvents { // the operator accepts silent losses
		return
	}

	for _, id := range subscriptions {
		for _, slot := range b.subscribers.Subscribers(id) {
			if slot != NoSlot && b.reliesOnEveryEvent(uint32(slot), id) {
				l.add(b, uint32(slot))
			}
		}
	}

	if len(subscriptions) == 0 {
		l.scheduleAll(b)
	}
}

func (l *lossCloses) scheduleAll(b *Broker) {
	for slot := range uint32(len(b.core.Sessions.BySlot)) {
		if !b.isClosedAfterLoss(slot) {
			continue
		}

		b.subscribers.EachHeld(Slot(slot), func(id uint64) bool {
			isAffected := b.reliesOnEveryEvent(slot, id)
			if isAffected {
				l.add(b, slot)
			}
			return !isAffected
		})
	}
}

func (l *lossCloses) add(b *Broker, slot uint32) {
	if len(l.queue) == 0 {
		*l = lossCloses{isQueued: map[uint64]bool{}, nextCloseAt: b.core.Now + lossCloseInterval}
		b.core.Timers.Add(session.Timer{DueAt: l.nextCloseAt, Kind: session.LossCloseTimer})
	}

	if id := b.core.Sessions.BySlot[slot].ID; !l.isQueued[id] {
		l.isQueued[id] = true
		l.queue = append(l.queue, id)
	}
}

func (l *lossCloses) closeDueSessions(b *Broker) {
	for len(l.queue) > 0 && l.nextCloseAt <= b.core.Now {
		id := l.queue[0]
		l.queue = l.queue[1:]
		delete(l.isQueued, id)

		if slot, ok := b.core.SessionByID(id); ok && b.core.Sessions.BySlot[slot].State == session.StateOpen {
			b.closeAfterLoss(slot)
			l.nextCloseAt += lossCloseInterval
		}
	}

	if len(l.queue) == 0 {
		*l = lossCloses{}
		return
	}
	b.core.Timers.Add(session.Timer{DueAt: l.nextCloseAt, Kind: session.LossCloseTimer})
}

// isClosedAfterLoss reports whether a session is open, and belongs to another WAMP library. In
// kleeblatt's clients, a subscription without keep is the program's choice.
func (b *Broker) isClosedAfterLoss(slot uint32) bool {
	return b.core.Sessions.BySlot[slot].State == session.StateOpen && !b.core.Sessions.OfOwnClient.Has(slot)
}

// reliesOnEveryEvent reports whether a lost event of a subscription must end the session. Kept
// subscriptions recover their events, and those with get_retained get corrections. x_newest skips
// events anyway, and meta events cross no link.
func (b *Broker) reliesOnEveryEvent(slot uint32, id uint64) bool {
	if !b.isClosedAfterLoss(slot) || b.isKept(slot, id) {
		return false
	}
	if b.retainedValues.followersBySlot[slot][id] != nil {
		return false
	}
	if n := b.newestSubscriptions.bySlot[slot]; n != nil && n.intervalsBySubscription[id] != 0 {
		return false
	}
	return !wamp.IsReservedURI(wamp.UnsafeBytes(b.subscriptionsByID.get(id).topic))
}

// closeAfterLoss ends a session in the same way as a drain, so that its library reconnects.
func (b *Broker) closeAfterLoss(slot uint32) {
	if b.core.Sessions.Receivers[slot].DrainWithoutGoodbye {
		b.core.CloseWithoutGoodbye(slot, wamp.CloseEventsLost, eventsLostText)
		return
	}

	b.core.SendGoodbyeWithText(slot, wamp.CloseEventsLost, eventsLostText, session.StateAwaitingGoodbye)
	b.core.AwaitGoodbye(slot)
}
