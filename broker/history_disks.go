package broker

import (
	"time"

	"kleeblatt/broker/history"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A publication to a history with the option disks is either refused before delivery, or
// acknowledged once it is on enough disks. It never fails afterwards, because the event may
// survive, and the application would then publish it a second time. Each such publication has a
// ticket, which the cluster loop returns in any order, so that a stalled topic delays no other
// session.

const (
	// maxWithheldAcks and maxWithheldBytes bound the publications of a worker that wait for disks.
	// Both are pools with an additional reserve.
	maxWithheldAcks  = 16384
	maxWithheldBytes = 16 << 20
	// newTopicOverheadBytes approximates the memory of a topic's history besides its first event.
	newTopicOverheadBytes = 512
	// diskStallTime is how long a publication waits for disks before its client is sent to another
	// node, if it can move.
	diskStallTime = int64(5 * time.Second)
	// diskStallCheckInterval is how often a worker with withheld acknowledgements looks for such
	// clients.
	diskStallCheckInterval = int64(250 * time.Millisecond)
)

// withheldAcks holds the publications of a worker's open sessions whose acknowledgement waits for
// disks.
type withheldAcks struct {
	broker        *Broker
	historyBudget *route.RealmBudget

	byTicket            map[uint64]withheldAck
	countPool, bytePool reserve.Pool
	lastProgressAt      int64 // when a ticket was last returned, or byTicket was last empty
	hasTimer            bool

	// The latest ticket, with the sequence number and the size of its publication. The size is 0
	// once the ticket is withheld.
	lastTicket, lastPublicationNumber uint64
	lastPublicationBytes              int
}

type withheldAck struct {
	chargedTo reserve.Owner
	bytes     int
	since     int64
}

func (wa *withheldAcks) init(b *Broker, historyBudget *route.RealmBudget) {
	wa.broker = b
	wa.historyBudget = historyBudget
	wa.countPool = reserve.NewSlotPool(maxWithheldAcks)
	wa.bytePool = reserve.NewSlotPool(int64(b.core.Limits.QueueSize(maxWithheldBytes)))
}

// admit reports whether the publication f, to a history with these limits, may be delivered.
// Otherwise it refuses the PUBLISH m.
func (wa *withheldAcks) admit(slot uint32, m *codec.Message, f *wire.Frame, limits route.TopicLimits, now int64) bool {
	const refused = "the topic's history has the option disks, and the event was neither delivered nor stored: "
	owner := wa.broker.core.Sessions.BySlot[slot].PoolOwner()
	bytes := history.MaxRecordBytes(f, wa.broker.core.Arena[len(wa.broker.core.Arena):])

	switch {
	case f.Filter.Has&topics.HasEligible != 0:
		wa.broker.FailPublish(slot, m, wantsAck(m), wamp.ErrInvalidArgument,
			refused+"a history cannot store options.eligible; filter by authid or authrole")
	case !limits.Fits(bytes - f.Filter.TemporaryBytes()):
		wa.broker.core.Stats.HistoryTooLarge++
		wa.broker.FailPublish(slot, m, wantsAck(m), wamp.ErrPayloadSizeExceeded,
			refused+"it exceeds the history's option bytes, or 256 KiB; publish a smaller event")
	case !wa.historyBudget.Fits(owner, wa.unchargedBytes(owner, bytes)):
		wa.broker.core.Stats.Limited[route.LimitSyncedHistoryBytes]++
		wa.broker.FailPublish(slot, m, wantsAck(m), wamp.ErrUnavailable,
			refused+"the realm has used up its share of limits.synced_history_bytes; "+
				"clear histories, or ask the operator to raise the limit")
	case !wantsAck(m) || (wa.countPool.Fits(owner, 1) && wa.bytePool.Fits(owner, int64(bytes))):
		return true
	case now-wa.lastProgressAt >= diskStallTime && wa.sendElsewhere(slot):
		return false
	default:
		wa.broker.core.Stats.Limited[route.LimitWithheldAcks]++
		wa.broker.FailPublish(slot, m, wantsAck(m), wamp.ErrUnavailable,
			refused+"too many publications are waiting for disks; retry later, or on another node")
	}
	return false
}

func wantsAck(m *codec.Message) bool {
	return m.Options.Has&codec.OptAcknowledge != 0 && m.Options.Acknowledge
}

// unchargedBytes estimates the memory of a new publication of this size, and of its realm's
// withheld ones, which the cluster loop may not have charged to historyBudget yet.
func (wa *withheldAcks) unchargedBytes(owner reserve.Owner, bytes int) int {
	count, _ := wa.countPool.Held(owner)
	heldBytes, _ := wa.bytePool.Held(owner)
	bytes += int(heldBytes)
	return bytes + bytes/8 + int(count+1)*newTopicOverheadBytes
}

// issueTicket returns the ticket for the publication with this sequence number and size.
func (wa *withheldAcks) issueTicket(publicationNumber uint64, bytes int) uint64 {
	wa.lastTicket++
	wa.lastPublicationNumber = publicationNumber
	wa.lastPublicationBytes = bytes
	return wa.lastTicket
}

// withholdIssued makes the acknowledgement of a publication wait, if issueTicket has just been
// called for it. It returns the ticket, or 0.
func (wa *withheldAcks) withholdIssued(publicationNumber uint64, slot uint32, now int64) uint64 {
	if wa.lastPublicationBytes == 0 || publicationNumber != wa.lastPublicationNumber {
		return 0
	}

	if len(wa.byTicket) == 0 {
		wa.lastProgressAt = now
	}
	if wa.byTicket == nil {
		wa.byTicket = map[uint64]withheldAck{}
	}

	a := withheldAck{
		chargedTo: wa.broker.core.Sessions.BySlot[slot].PoolOwner(),
		bytes:     wa.lastPublicationBytes,
		since:     now,
	}
	wa.lastPublicationBytes = 0
	wa.byTicket[wa.lastTicket] = a
	wa.countPool.Charge(a.chargedTo, 1)
	wa.bytePool.Charge(a.chargedTo, int64(a.bytes))

	wa.scheduleCheck(now)
	return wa.lastTicket
}

func (wa *withheldAcks) isWithheld(ticket uint64) bool {
	_, found := wa.byTicket[ticket]
	return found
}

// release removes a ticket, and reports whether it was withheld.
func (wa *withheldAcks) release(ticket uint64) bool {
	a, found := wa.byTicket[ticket]
	if found {
		delete(wa.byTicket, ticket)
		wa.countPool.Release(a.chargedTo, 1)
		wa.bytePool.Release(a.chargedTo, int64(a.bytes))
	}
	return found
}

// onSynced handles InHistorySynced.
func (wa *withheldAcks) onSynced(tickets string, clock, now int64) {
	for ticket := range route.SyncTickets(tickets) {
		wa.release(ticket)
	}
	wa.lastProgressAt = now
	wa.broker.OnHistoryConfirmed(0, clock)
}

// abandon releases the tickets of a session that has ended. Its events stay in their histories.
func (wa *withheldAcks) abandon(acks []pendingAck) {
	if len(wa.byTicket) == 0 {
		return
	}

	var tickets []byte
	for i := range acks {
		if ticket := acks[i].diskTicket; wa.release(ticket) {
			tickets = route.AppendSyncTicket(tickets, ticket)
		}
	}

	if tickets != nil {
		wa.broker.core.NotifyTables(route.Op{Kind: route.OpAbandonTickets, Element: string(tickets)})
	}
}

func (wa *withheldAcks) scheduleCheck(now int64) {
	if !wa.hasTimer && len(wa.byTicket) > 0 {
		wa.hasTimer = true
		wa.broker.core.Timers.Add(session.Timer{DueAt: now + diskStallCheckInterval, Kind: session.WithheldAckTimer})
	}
}

// onTimer sends the clients whose publications have stalled to another node.
func (wa *withheldAcks) onTimer(now int64) {
	wa.hasTimer = false

	var stalled []uint32
	for slot, first := range wa.firstQueuedAcks {
		if a, found := wa.byTicket[first.diskTicket]; found && now-a.since >= diskStallTime {
			stalled = append(stalled, slot)
		}
	}

	for _, slot := range stalled {
		wa.sendElsewhere(slot)
	}
	wa.scheduleCheck(now)
}

// sendElsewhere ends a session whose client can move to another node, and reports whether it did.
func (wa *withheldAcks) sendElsewhere(slot uint32) bool {
	b := wa.broker
	if b.core.Sessions.BySlot[slot].State != session.StateOpen || !b.core.Sessions.Movable.Has(slot) {
		return false
	}

	text := "this node cannot get publications onto enough disks, " +
		"and the outcome of the unacknowledged ones is unknown; use another node"
	b.core.SendGoodbyeWithText(slot, wamp.CloseDisksUnavailable, text, session.StateAwaitingGoodbye)
	b.core.AwaitGoodbye(slot)
	return true
}

// firstQueuedAcks yields the slot and the oldest queued acknowledgement of each session that has
// one.
func (wa *withheldAcks) firstQueuedAcks(yield func(uint32, *pendingAck) bool) {
	for _, q := range wa.broker.eventRecovery.ackQueues.queuesInCreationOrder {
		if len(q.list) > 0 && !yield(q.slot, &q.list[0]) {
			return
		}
	}
}
