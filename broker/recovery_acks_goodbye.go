package broker

import (
	"slices"
	"time"
)

// A client's GOODBYE ends its session at once, but the reply follows the session's waiting PUBLISHED
// messages. Otherwise the client could not tell which of its last publications were accepted.

// maxGoodbyeDelay limits that wait, because a disk or a replica may never confirm a publication.
const maxGoodbyeDelay = 5 * time.Second

// DelayGoodbyeReply lets the waiting PUBLISHED messages of a session outlive it, and reports whether
// there are any. If so, the Host's ReplyToGoodbye follows them.
func (b *Broker) DelayGoodbyeReply(slot uint32) bool {
	q := b.eventRecovery.ackQueues.bySlot.get(slot)
	if q == nil {
		return false
	}

	q.list = slices.DeleteFunc(q.list, func(a pendingAck) bool { return a.kind != ackPublished })
	if len(q.list) == 0 {
		return false
	}

	q.isPaused = false // the end of the session removes its pauses
	q.goodbyeDeadline = b.core.Now + int64(maxGoodbyeDelay)

	// A removed entry may have been the only one that waited.
	b.core.ScheduleStoreTick(b.core.Now)
	return true
}

// EndGoodbyeDelays sends all delayed replies, because the node is about to stop.
func (b *Broker) EndGoodbyeDelays() {
	for _, q := range b.eventRecovery.ackQueues.queuesInCreationOrder {
		if !q.hasEnded && q.delaysGoodbye() {
			b.DropAcks(q.slot)
			b.host.ReplyToGoodbye(q.slot)
		}
	}
}

// DropAcks discards the acknowledgements that have outlived a session.
func (b *Broker) DropAcks(slot uint32) { b.eventRecovery.ackQueues.dropAcks(slot) }

func (q *ackQueue) delaysGoodbye() bool { return q.goodbyeDeadline != 0 }

// replyToGoodbyeIfDue ends a queue that delays a reply, once it is empty or its time is up.
func (aq *ackQueues) replyToGoodbyeIfDue(q *ackQueue) {
	b := aq.broker
	if len(q.list) > 0 && b.core.Now < q.goodbyeDeadline {
		b.core.ScheduleStoreTick(q.goodbyeDeadline)
		return
	}

	aq.dropAcks(q.slot)
	b.host.ReplyToGoodbye(q.slot)
}
