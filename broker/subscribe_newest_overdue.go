package broker

import (
	"slices"
	"time"

	"kleeblatt/internal/session"
)

// An x_newest event that is queued behind others is old by the time it arrives. So while a session
// is behind, the topics whose interval has ended wait in a queue, where newer events replace
// theirs. When the session has caught up, they are sent in the order in which they became overdue,
// so no topic starves.

const (
	// maxNewestBacklogBytes is the backlog above which a session is behind. It then skips the
	// values that newer ones have replaced.
	maxNewestBacklogBytes = 32 << 10
	// newestCatchUpInterval is how often the backlog of a session with overdue topics is checked.
	newestCatchUpInterval = int64(50 * time.Millisecond)
)

// overdueQueue holds the topics of one session that are due, but wait for the session to catch up.
type overdueQueue struct {
	topics []*newestTopicState // oldest first
	// the entries of topics whose subscription has ended, and which are no longer overdue
	removedCount int
	checkAt      int64 // when the pending session.NewestCatchUpTimer is due, or 0
	// batchBytes is how much the next check may send. It doubles while the session keeps up, so a
	// slow line gets small batches of fresh events, and a fast one soon gets all of them.
	batchBytes int
}

// remove takes a topic out of the queue for good, if it is there.
func (q *overdueQueue) remove(l *newestTopicState) {
	if !l.isOverdue {
		return
	}

	l.isOverdue = false
	q.removedCount++
	q.compact()
}

// compact deletes the removed entries once they are the majority, so each takes constant time.
func (q *overdueQueue) compact() {
	if 2*q.removedCount > len(q.topics) {
		q.topics = slices.DeleteFunc(q.topics, func(l *newestTopicState) bool { return !l.isOverdue })
		q.removedCount = 0
	}
}

// isBehind reports whether an event that is due has to wait for the session's backlog, or for the
// topics that were due before it.
func (ns *newestState) isBehind(slot uint32, c *newestSessionState) bool {
	return len(c.overdue.topics) > 0 || ns.freeBytes(slot) == 0
}

// freeBytes returns how much more a session can take without delay. The outbox fills last, so a
// thin line shows first in the window.
func (ns *newestState) freeBytes(slot uint32) int {
	b := ns.broker
	switch {
	case b.core.IsCongested(slot) || b.core.BacklogBytes(slot) > maxNewestBacklogBytes:
		return 0
	case b.core.Config.WindowBytes == nil:
		return maxNewestWaitingBytes
	}
	return b.core.Config.WindowBytes(ns.sessions.Receivers[slot].Conn)
}

// markOverdue adds a topic to its session's queue, unless it is already there.
func (ns *newestState) markOverdue(now int64, c *newestSessionState, l *newestTopicState) {
	if l.isOverdue {
		return
	}

	l.isOverdue = true
	c.overdue.topics = append(c.overdue.topics, l)
	if c.overdue.checkAt == 0 {
		c.overdue.batchBytes = maxNewestBacklogBytes
		ns.scheduleCatchUp(now, l.slot, c)
	}
}

func (ns *newestState) scheduleCatchUp(now int64, slot uint32, c *newestSessionState) {
	c.overdue.checkAt = now + newestCatchUpInterval
	conn := ns.sessions.Receivers[slot].Conn
	ns.broker.core.Timers.Add(session.Timer{
		DueAt: c.overdue.checkAt,
		Kind:  session.NewestCatchUpTimer,
		Slot:  slot,
		Key:   uint64(conn),
	})
}

// onCatchUpTimer sends the next batch of a session's overdue topics, if its backlog is gone.
func (ns *newestState) onCatchUpTimer(now int64, t session.Timer) {
	c := ns.bySlot[t.Slot]
	if c == nil || c.overdue.checkAt != t.DueAt {
		return // the timer belongs to subscriptions that have ended
	}

	q := &c.overdue
	if free := ns.freeBytes(t.Slot); free == 0 {
		q.batchBytes = maxNewestBacklogBytes
	} else {
		ns.releaseBatch(now, c, min(q.batchBytes, free))
		q.batchBytes = min(2*q.batchBytes, maxNewestWaitingBytes)
	}

	q.checkAt = 0
	if len(q.topics) > 0 {
		ns.scheduleCatchUp(now, t.Slot, c)
	}
}

// releaseBatch makes the oldest overdue topics due, and starts their next intervals.
func (ns *newestState) releaseBatch(now int64, c *newestSessionState, maxBytes int) {
	q := &c.overdue
	count := 0
	for bytes := 0; count < len(q.topics) && bytes < maxBytes; count++ {
		l := q.topics[count]
		if !l.isOverdue {
			q.removedCount--
			continue
		}

		l.isOverdue = false
		if l.event == nil {
			continue
		}

		bytes += len(l.event.frame)
		l.nextSendAt = now + c.intervalsBySubscription[l.subscriptionID]
		ns.dueTopics = append(ns.dueTopics, l)
	}

	q.topics = slices.Delete(q.topics, 0, count)
	q.compact()
}
