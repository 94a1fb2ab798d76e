package worker

import (
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The worker delays PUBLISHED until another node has a copy of the publication, if the topic has a
// kept subscription or a per-topic history. On a node that is shutting down, PUBLISHED also waits
// until all other nodes have the publication, so that messages which the publisher sends after
// reconnecting elsewhere cannot overtake it. The result of kleeblatt.session.flush and the GOODBYE
// of a draining node also wait until all other nodes have the earlier publications. Each session
// gets its delayed messages in order.
//
// A publication over HTTP or with the option retain also waits for the near peers, because the
// publisher's next request may go through another node.

const (
	// maxUnconfirmedHistoryEvents is how many publications of a worker may wait for the
	// confirmation that a per-topic history has recorded them. Beyond that, each further
	// publication pauses its session. The limit is per worker, because these publications outlive
	// their sessions.
	maxUnconfirmedHistoryEvents = 1 << 16
	// maxSpareAckQueues and maxSpareAckQueueLength limit the number and the capacity of the queues
	// that a worker holds for reuse.
	maxSpareAckQueues      = 32
	maxSpareAckQueueLength = 128
)

type ackKind uint8

const (
	ackPublished ackKind = iota
	ackFlush
	ackGoodbye
)

// pendingAck is a PUBLISHED, flush result or GOODBYE that waits for other nodes.
type pendingAck struct {
	kind            ackKind
	requestOrCallID uint64 // the request id; for ackFlush, the call id
	publicationID   uint64
	sequenceNumber  uint64
	needsReplica    bool   // the publication is in a replay buffer, so a replica must confirm it first
	notRecorded     string // the x_not_recorded of PUBLISHED, or ""
	// the value that ackQueues.historyConfirmationsReceived must reach; 0 if no history is involved
	requiredHistoryConfirmations uint64
	diskTicket                   uint64 // the publication's ticket in withheldAcks; 0 if it waits for no disk
	sequence                     *eventstore.OnceSequence
	numberInSequence             uint64
	nearWait                     nearWait

	// syncTicket identifies the request to all other nodes to confirm the earlier publications.
	syncTicket eventstore.ConfirmationSerial
	// when to stop waiting for all other nodes to confirm the earlier publications; 0 if there is
	// no such wait
	syncDeadline int64
	// With awaitsIncoming, a flush also waits until every source has confirmed incomingTicket. A
	// confirmation follows the source's earlier publications on their lane, so the session has then
	// received those.
	awaitsIncoming bool
	incomingTicket eventstore.ConfirmationSerial
}

// ackQueue holds the waiting acknowledgements of one session, in order.
type ackQueue struct {
	slot         uint32
	list         []pendingAck
	backingArray []pendingAck // the whole array of which list is a part
	isPaused     bool
	hasEnded     bool
}

type ackQueues struct {
	bySlot                map[uint32]*ackQueue
	queuesInCreationOrder []*ackQueue
	spareQueues           []*ackQueue // ended queues, for reuse
	// The number of publications that have asked a per-topic history for a confirmation, and the
	// number of confirmations received.
	historyConfirmationsRequested, historyConfirmationsReceived uint64
	// the clock of the per-topic histories at the latest confirmation, which receipts carry
	historyClock int64
}

// push appends an acknowledgement. It reuses the space of those that were sent.
func (q *ackQueue) push(a *pendingAck) {
	if n := len(q.list); n == cap(q.list) {
		if 2*n >= len(q.backingArray) || len(q.backingArray) > max(8*n, maxSpareAckQueueLength) {
			q.backingArray = make([]pendingAck, max(2*n, 1))
		}
		q.list = q.backingArray[:copy(q.backingArray, q.list)]
	}
	q.list = append(q.list, *a)
}

// open creates the queue of a session.
func (aq *ackQueues) open(slot uint32) *ackQueue {
	var q *ackQueue
	if last := len(aq.spareQueues) - 1; last >= 0 {
		q = aq.spareQueues[last]
		aq.spareQueues = slices.Delete(aq.spareQueues, last, last+1)
	} else {
		q = new(ackQueue)
	}

	*q = ackQueue{slot: slot, list: q.backingArray[:0], backingArray: q.backingArray}
	if aq.bySlot == nil {
		aq.bySlot = map[uint32]*ackQueue{}
	}
	aq.bySlot[slot] = q
	aq.queuesInCreationOrder = append(aq.queuesInCreationOrder, q)
	return q
}

// removeEnded removes the queues that have ended, and saves some of them for reuse.
func (aq *ackQueues) removeEnded() {
	aq.queuesInCreationOrder = slices.DeleteFunc(aq.queuesInCreationOrder, func(q *ackQueue) bool {
		if q.hasEnded && len(aq.spareQueues) < maxSpareAckQueues && len(q.backingArray) <= maxSpareAckQueueLength {
			aq.spareQueues = append(aq.spareQueues, q)
		}
		return q.hasEnded
	})
}

// acknowledgePublication sends the PUBLISHED for the publication in f, which has gone to the
// receivers in to, or queues it. tooLarge is the result of assignSequenceNumber.
func (w *Worker) acknowledgePublication(
	slot uint32,
	request uint64,
	f *wire.Frame,
	to *topicMatches,
	sequence *eventstore.OnceSequence,
	tooLarge bool,
) {
	a := pendingAck{
		requestOrCallID:  request,
		publicationID:    f.ID,
		sequenceNumber:   f.Number,
		needsReplica:     f.Flags&wire.FlagInReplayBuffer != 0 && !f.IsVolatile(),
		sequence:         sequence,
		numberInSequence: f.Once.N - 1,
	}

	if f.Flags&wire.FlagRecordedInHistory != 0 {
		a.diskTicket = w.eventRecovery.withheldAcks.withholdIssued(f.Number, slot, w.now)
	}
	if f.Flags&wire.FlagRecordedInHistory != 0 && a.diskTicket == 0 {
		a.requiredHistoryConfirmations = w.eventRecovery.ackQueues.historyConfirmationsRequested
	}

	// Other WAMP libraries reject a PUBLISHED that has details.
	s := &w.sessions.sessions[slot]
	if sequence != nil || s.wampRoles.PublisherFeatures&wamp.FeaturePublishedDetails != 0 {
		a.notRecorded = w.notRecordedReason(f, to, s.realm, tooLarge)
	}

	switch {
	case w.eventRecovery.host.nodeIsLeaving:
		w.delayAckUntilPeersSync(&a)
	case s.realm.BarrierIsOff:
		// No peer is awaited.
	case f.Flags&wire.FlagRetain != 0: // every node stores the event
		a.nearWait = w.near.peers.beginForSubscribers(to, w.near.peers.all())
	case w.sessions.ofBridge.has(slot):
		a.nearWait = w.near.peers.beginForSubscribers(to, topics.NodeSet{})
	}
	w.sendOrQueueAck(slot, &a)
}

// notRecordedReason returns why a history of the topic skips the publication in f, or "" if the
// publisher needs no report. tooLarge is the result of assignSequenceNumber.
func (w *Worker) notRecordedReason(f *wire.Frame, to *topicMatches, realm *route.Realm, tooLarge bool) string {
	switch {
	case !to.hasHistory && !to.hasSharedHistory:
		return ""
	case f.Filter.Has&topics.HasEligible != 0: // an event for chosen sessions is not meant for later readers
		return ""
	case f.Filter.Has&topics.HasExclude != 0 && to.hasSharedHistory:
		return wamp.NotRecordedFiltered
	case tooLarge, !realm.Templated() && history.TooLargeForAny(realm.Histories(), f, w.arena[len(w.arena):]):
		return wamp.NotRecordedTooLarge
	}
	return ""
}

func (w *Worker) onHistoryConfirmed(n uint64, clock int64) {
	w.eventRecovery.ackQueues.historyClock = clock
	w.eventRecovery.ackQueues.historyConfirmationsReceived += n
	w.sendReadyAcks()
}

func (w *Worker) delayAckUntilPeersSync(a *pendingAck) {
	a.syncTicket = w.eventRecovery.store.RequestSync(w.now)
	a.syncDeadline = w.now + eventstore.SyncTimeout
}

// onFlush handles kleeblatt.session.flush.
func (w *Worker) onFlush(c *dealer.Call, m *codec.Message) {
	w.outgoingCalls.Bind(c, 0, 0, 0)
	a := pendingAck{kind: ackFlush, requestOrCallID: c.ID}
	w.delayAckUntilPeersSync(&a)

	_, kwargs := codec.ReadPayload(w.sessions.receivers[c.Caller].serializer, m.Payload)
	for _, e := range kwargs {
		if e.Key == "incoming" && e.Value == true {
			a.awaitsIncoming = true
			a.incomingTicket = w.eventRecovery.store.RequestConfirmations(w.now, a.syncDeadline)
		}
	}

	w.sendOrQueueAck(uint32(c.Caller), &a)
}

// isSynced reports whether the other nodes have sent all confirmations that the acknowledgement
// waits for.
func (a *pendingAck) isSynced(store *eventstore.Store) bool {
	return store.SyncConfirmed(a.syncTicket) && (!a.awaitsIncoming || store.SourcesConfirmed(a.incomingTicket))
}

// queueGoodbye ends a session of a draining node once the other nodes have received the session's
// publications.
func (w *Worker) queueGoodbye(slot uint32) {
	w.overrideQuota(slot, func(q *roleQuota) { q.Invocations = 0 })
	if w.drainState.postponeClose(slot) {
		return
	}

	a := pendingAck{kind: ackGoodbye}
	w.delayAckUntilPeersSync(&a)
	w.sendOrQueueAck(slot, &a)
}

func (w *Worker) isAckReady(a *pendingAck) bool {
	if a.nearWait.isPending() && !w.near.peers.tryEnd(&a.nearWait) {
		return false
	}
	if a.diskTicket != 0 && w.eventRecovery.withheldAcks.isWithheld(a.diskTicket) {
		return false
	}
	return a.requiredHistoryConfirmations <= w.eventRecovery.ackQueues.historyConfirmationsReceived &&
		(!a.needsReplica || w.eventRecovery.store.IsReplicated(a.sequenceNumber)) &&
		(w.now >= a.syncDeadline || a.isSynced(w.eventRecovery.store))
}

func (w *Worker) sendOrQueueAck(slot uint32, a *pendingAck) {
	q := w.eventRecovery.ackQueues.bySlot[slot]
	if q == nil {
		if w.isAckReady(a) {
			w.sendAck(slot, a, w.eventRecovery.ackQueues.signReceipt(w.eventRecovery.store, a))
			return
		}
		q = w.eventRecovery.ackQueues.open(slot)
	}

	q.push(a)
	if a.syncDeadline != 0 {
		w.scheduleStoreTick(a.syncDeadline)
	}

	received := w.eventRecovery.ackQueues.historyConfirmationsReceived
	if len(q.list) >= w.limits.Waiting || a.requiredHistoryConfirmations > received+maxUnconfirmedHistoryEvents {
		w.pauseForAcks(q)
	}
}

func (w *Worker) pauseForAcks(q *ackQueue) {
	if !q.isPaused {
		q.isPaused = true
		w.pauseSession(q.slot, crossing.Acks)
	}
}

// signReceipt returns the receipt of an x_once publication, and nil for other acknowledgements. It
// is valid until the next call of a method of the event store.
func (aq *ackQueues) signReceipt(store *eventstore.Store, a *pendingAck) []byte {
	if a.sequence == nil {
		return nil
	}
	return store.SignReceipt(a.sequence, a.numberInSequence, a.sequenceNumber, aq.historyClock)
}

// popBatch removes and returns the first acknowledgement, which must be ready, and the following
// ones that can share a receipt with it. All carry the receipt of the last one, which covers the
// earlier publications of its sequence, so the order holds even if the connection breaks within the
// batch. The result is valid until the next push.
func (q *ackQueue) popBatch(isReady func(*pendingAck) bool) []pendingAck {
	list := q.list
	n := 1
	for ; n < len(list); n++ {
		previous := &list[n-1]
		a := &list[n]
		if a.sequence == nil || a.sequence != previous.sequence || a.numberInSequence <= previous.numberInSequence ||
			a.sequenceNumber < previous.sequenceNumber || !isReady(a) {
			break
		}
	}

	q.list = list[n:]
	return list[:n]
}

func (w *Worker) sendAck(slot uint32, a *pendingAck, receipt []byte) {
	if a.awaitsIncoming {
		w.newestSubscriptions.flushSession(slot)
	}

	s := w.sessions.receivers[slot].serializer
	at := len(w.arena)
	switch {
	case a.kind == ackGoodbye:
		w.closeForShutdown(slot)
	case a.kind == ackFlush:
		if c := w.outgoingCalls.FindByID(a.requestOrCallID); c != nil && a.isSynced(w.eventRecovery.store) {
			w.sendEmptyResult(c)
		} else if c != nil {
			w.arena = codec.AppendResultWithCompleteFlag(w.arena, s, c.Request, false, codec.Payload{})
			w.closeCall(c)
			w.send(slot, at, true)
		}
	case a.sequence != nil || a.notRecorded != "":
		w.arena = codec.AppendPublishedWithDetails(w.arena, s, a.requestOrCallID, a.publicationID, receipt,
			a.notRecorded)
		w.send(slot, at, true)
	default:
		w.arena = codec.AppendPublished(w.arena, s, a.requestOrCallID, a.publicationID)
		w.send(slot, at, true)
	}
}

// sendReadyAcks sends the queued acknowledgements that are ready.
func (w *Worker) sendReadyAcks() {
	w.testaments.reportPublishedOrphans()

	for _, q := range w.eventRecovery.ackQueues.queuesInCreationOrder {
		for !q.hasEnded && len(q.list) > 0 && w.isAckReady(&q.list[0]) {
			if q.list[0].kind == ackGoodbye && len(q.list) > 1 {
				// The session has published more since its GOODBYE was queued. Move the GOODBYE to
				// the end of the queue and stop reading from the session, so that every accepted
				// publication is acknowledged first.
				a := q.list[0]
				q.list = q.list[1:]
				q.push(&a)
				w.pauseForAcks(q)
				continue
			}

			batch := q.popBatch(w.isAckReady)
			receipt := w.eventRecovery.ackQueues.signReceipt(w.eventRecovery.store, &batch[len(batch)-1])
			for i := range batch {
				w.sendAck(q.slot, &batch[i], receipt)
			}
		}

		switch {
		case q.hasEnded:
			continue
		case len(q.list) == 0:
			w.dropAcks(q.slot)
			if q.isPaused {
				w.unpauseSession(q.slot, 1)
			}
		case q.list[0].syncDeadline > w.now:
			w.scheduleStoreTick(q.list[0].syncDeadline)
		}
	}

	w.eventRecovery.ackQueues.removeEnded()
}

// endNearWaitsOfAcks sends a session's acknowledgements that wait only for near peers, and reports
// whether there were any such waits.
func (w *Worker) endNearWaitsOfAcks(slot uint32) (hadWaits bool) {
	q := w.eventRecovery.ackQueues.bySlot[slot]
	if q == nil {
		return false
	}

	for i := range q.list {
		hadWaits = hadWaits || q.list[i].nearWait.isPending()
		q.list[i].nearWait = nearWait{}
	}
	if hadWaits {
		w.sendReadyAcks()
	}
	return hadWaits
}

func (w *Worker) dropAcks(slot uint32) {
	if q := w.eventRecovery.ackQueues.bySlot[slot]; q != nil {
		w.eventRecovery.withheldAcks.abandon(q.list)
		q.hasEnded = true
		q.list = nil
		delete(w.eventRecovery.ackQueues.bySlot, slot)
	}
}
