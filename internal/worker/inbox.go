package worker

import (
	"maps"
	"slices"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// An inbox stands in for a session's socket. It holds the messages that the worker has read, but
// cannot handle yet. Its invariants hold whatever the session waits for:
//
//  1. A message is counted, checked and handled at its turn, in the order of arrival. That includes
//     a message that is too large, malformed or truncated. The only exceptions are the SUBSCRIBEs
//     (inbox_subscriptions.go), pings and renewals (auth_readahead.go) that pass through handleOutOfTurn.
//  2. No turn comes while the session is suspended or paused.
//  3. One loop iteration handles about maxInboxBytesPerIteration of all inboxes, because the worker
//     learns of a full outbox only between its steps.
//  4. While a session is suspended or has messages, its connection is read only to find the
//     exceptions of invariant 1, or a close (inbox_close.go).

const (
	// inboxPauseBytes and maxWorkerInboxBytes are the sizes at which reading stops, for one session
	// and for all. One message can exceed them, because its size is unknown before it is read.
	inboxPauseBytes     = 256 << 10
	maxWorkerInboxBytes = 48 << 20
	// maxBytesAfterPause limits the messages that arrive although reading has stopped. Package
	// transport delivers none.
	maxBytesAfterPause = 1 << 20
	// maxInboxBytesPerIteration is lowered to an eighth of a small outbox.
	maxInboxBytesPerIteration = 256 << 10
)

// inbox exists while a session is suspended or has messages, and a little longer after a wait for
// its authorizer.
type inbox struct {
	slot     uint32
	owner    reserve.Owner
	messages []*queuedMessage
	bytes    int
	reason   crossing.Wait // of the latest wait, until the inbox is idle

	pausesReading   bool // one of the session's pauses belongs to the inbox
	bytesAfterPause int
	hasReadAhead    bool
	isReady         bool // it is listed in inboxes.ready

	subscriptionWait
	authorizerWait
	postponedClose *Input
	givesUpAt      int64 // see closedSessionTimeout
}

// inboxes holds the inboxes of a worker's sessions.
type inboxes struct {
	worker            *Worker
	early             earlyDecisions
	bytesPerIteration int

	clearsBySlot map[uint32][]pendingClear

	bySlot     map[uint32]*inbox
	bytes      reserve.Pool
	ready      []*inbox       // those that continue in the next ticks, oldest first
	overtaking *queuedMessage // the message that is being handled ahead of its turn

	// These describe the loop iteration that began at iterationAt.
	iterationAt      int64
	bytesLeft        int
	advancedSessions []uint64

	parser codec.Parser
	parsed codec.Message
}

func newInboxes(w *Worker) *inboxes {
	budget := maxInboxBytesPerIteration
	if w.core.Config.OutboxBytes > 0 {
		budget = min(budget, w.core.Config.OutboxBytes/8)
	}

	return &inboxes{
		worker:            w,
		early:             earlyDecisions{worker: w, countByEntry: map[route.HTTPProcedureKey]int{}},
		bytesPerIteration: budget,
		clearsBySlot:      map[uint32][]pendingClear{},
		bySlot:            map[uint32]*inbox{},
		bytes:             reserve.NewSlotPool(int64(w.core.Limits.QueueSize(maxWorkerInboxBytes))),
		bytesLeft:         budget,
	}
}

func (ib *inboxes) session(slot uint32) *session.Session {
	return &ib.worker.core.Sessions.BySlot[slot]
}

// open returns the inbox of a session that begins to wait.
func (ib *inboxes) open(slot uint32, reason crossing.Wait) *inbox {
	b := ib.bySlot[slot]
	if b == nil {
		b = &inbox{slot: slot, owner: ib.session(slot).PoolOwner()}
		ib.bySlot[slot] = b
	}

	b.reason = reason
	ib.session(slot).OrderFlags |= session.IsQueuingFlag
	return b
}

// onArrival takes a message of a session that has OrderFlags, and queues it if it has to wait.
func (ib *inboxes) onArrival(slot uint32, encoded []byte) {
	if !ib.session(slot).IsQueuing() && !ib.beginSubscriptionWait(slot, encoded) &&
		!ib.beginRegistrationWait(slot, encoded) && !ib.beginClearWait(slot, encoded) {
		ib.worker.onMessage(slot, encoded)
		return
	}

	ib.add(ib.bySlot[slot], ib.classify(slot, slices.Clone(encoded)))
}

// onTruncatedArrival is onArrival for the beginning of a message that exceeds the size limit.
func (ib *inboxes) onTruncatedArrival(slot uint32, prefix []byte) {
	if !ib.session(slot).IsQueuing() {
		ib.worker.onTruncatedMessage(slot, prefix)
		return
	}

	ib.add(ib.bySlot[slot], &queuedMessage{encoded: slices.Clone(prefix), kind: queuedTruncated})
}

func (ib *inboxes) add(b *inbox, m *queuedMessage) {
	w := ib.worker
	w.broker.EndBatch()
	if b.pausesReading {
		b.bytesAfterPause += len(m.encoded)
	}
	if b.bytesAfterPause > maxBytesAfterPause {
		w.core.SetEndReason(session.End{
			Cause:  session.EndByRouter,
			Reason: wamp.ErrPayloadSizeExceeded,
			Text:   "the client sent too much data while its session was paused",
		})
		w.core.CloseConnection(b.slot)
		return
	}

	ib.push(b, m)
	switch m.kind {
	case queuedLast: // the client wants no more events
		b.endSubscriptionWaits()
	case queuedPing:
		ib.schedulePongs(b)
	case queuedRenewal:
		ib.overtake(b, false)
	}
	ib.advance(b.slot)

	// Stop reading in all sessions, because otherwise each could add one large message.
	if ib.bytes.Used() > ib.bytes.Limit {
		ib.forEach(ib.updateReading)
	}
}

func (ib *inboxes) push(b *inbox, m *queuedMessage) {
	m.waitLimit = b.waitedTime(ib.worker.core.Now) + session.NearWaitLimit
	b.messages = append(b.messages, m)
	ib.charge(b, m.size())
}

func (ib *inboxes) charge(b *inbox, bytes int) {
	b.bytes += bytes
	ib.bytes.Charge(b.owner, int64(bytes))
}

// advance handles a session's messages until one has to wait, or the session ends.
func (ib *inboxes) advance(slot uint32) {
	b := ib.bySlot[slot]
	if b == nil {
		return
	}

	wasWaiting := b.stopWaiting(ib.worker.core.Now)
	for ib.bySlot[slot] == b && len(b.messages) > 0 && !ib.isBlocked(b) && !b.isWaiting {
		if ib.awaitsClear(slot, b.messages[0]) {
			break
		}

		if !ib.firstMustWait(b) {
			if !ib.tryHandleFirst(b) {
				break
			}
		} else if m := ib.findPassingSubscribe(b); m != nil {
			ib.handleOutOfTurn(b, m)
		} else {
			ib.awaitSubscriptions(b, wasWaiting)
		}
	}

	s := ib.session(slot)
	switch {
	case ib.bySlot[slot] != b:
		return
	case len(b.messages) > 0 || s.IsSuspended:
		ib.updateReading(slot)
	case b.hasStallTimer && b.postponedClose == nil: // further short waits must not let a token expire
		s.OrderFlags &^= session.IsQueuingFlag
		b.reason = crossing.NoWait
		ib.updateReading(slot)
	default:
		ib.drop(slot)
	}
}

// isBlocked reports whether a session is suspended, or has a pause that is not its inbox's.
func (ib *inboxes) isBlocked(b *inbox) bool {
	s := ib.session(b.slot)
	return s.IsSuspended || s.PauseCount > 1 || (s.PauseCount == 1 && !b.pausesReading)
}

// tryHandleFirst gives the first message its turn, or schedules that for a later iteration.
func (ib *inboxes) tryHandleFirst(b *inbox) bool {
	w := ib.worker
	if !ib.hasBudget() {
		ib.wake(b.slot)
		return false
	}

	m := b.messages[0]
	b.messages[0] = nil
	b.messages = b.messages[1:]
	b.passableCount = max(b.passableCount-1, 0)
	ib.charge(b, -m.size())
	ib.recordTurn(b.slot, m.size())

	switch {
	case m.kind == queuedTruncated:
		w.onTruncatedMessage(b.slot, m.encoded)
	case m.kind != queuedHandled && m.renewal == nil:
		ib.early.offer(m)
		w.onMessage(b.slot, m.encoded)
		ib.early.withdraw(m)
	case w.core.CheckRequestID(b.slot, &codec.Message{Request: m.requestID}) && m.renewal != nil:
		w.broker.EndBatch()
		w.applyReload(b.slot)
		w.tryRenewal(m.renewal)
	}
	return true
}

// hasBudget reports whether this loop iteration may handle another message.
func (ib *inboxes) hasBudget() bool {
	if now := ib.worker.core.Now; ib.iterationAt != now {
		ib.iterationAt = now
		ib.bytesLeft = ib.bytesPerIteration
		ib.advancedSessions = ib.advancedSessions[:0]
	}
	return ib.bytesLeft > 0
}

func (ib *inboxes) recordTurn(slot uint32, bytes int) {
	ib.bytesLeft -= bytes

	id := ib.session(slot).ID
	if n := len(ib.advancedSessions); n == 0 || ib.advancedSessions[n-1] != id {
		ib.advancedSessions = append(ib.advancedSessions, id)
	}
}

// sendersOfIteration returns the ids of the sessions whose queued messages this loop iteration has
// handled.
func (ib *inboxes) sendersOfIteration() []uint64 {
	if ib.iterationAt != ib.worker.core.Now {
		return nil
	}
	return ib.advancedSessions
}

// handleOutOfTurn handles a SUBSCRIBE, ping or renewal. Its request id stays in the inbox, because
// a strict realm checks the ids in order.
func (ib *inboxes) handleOutOfTurn(b *inbox, m *queuedMessage) {
	w := ib.worker
	encoded := m.encoded
	ib.markHandled(b, m)

	ib.overtaking = m
	w.core.CurrentInput.IsRedispatch = true
	w.onMessage(b.slot, encoded)
	w.core.CurrentInput.IsRedispatch = false
	ib.overtaking = nil
}

func (ib *inboxes) markHandled(b *inbox, m *queuedMessage) {
	ib.early.drop(m)
	ib.charge(b, -len(m.encoded))
	*m = queuedMessage{kind: queuedHandled, requestID: m.requestID}
}

// updateReading starts or stops reading from a session's connection.
func (ib *inboxes) updateReading(slot uint32) {
	b := ib.bySlot[slot]
	if b == nil {
		return
	}

	n := len(b.messages)
	isAtEnd := n > 0 && b.messages[n-1].kind == queuedLast
	wantsMore := (b.isWaiting || ib.wantsMoreForAuthorizer(b)) && !isAtEnd
	if wantsMore && !ib.hasCapacity(b) {
		ib.worker.core.CountCrossing(slot, crossing.FullInbox)
		wantsMore = false
	}

	b.hasReadAhead = b.hasReadAhead || wantsMore
	ib.setPause(b, (n > 0 || ib.session(slot).IsSuspended) && !wantsMore)
}

func (ib *inboxes) hasCapacity(b *inbox) bool {
	return b.bytes < inboxPauseBytes && ib.bytes.Fits(b.owner, queuedMessageOverhead)
}

func (ib *inboxes) setPause(b *inbox, on bool) {
	if b.pausesReading == on {
		return
	}

	b.pausesReading = on
	b.bytesAfterPause = 0
	if on {
		ib.worker.core.StopReading(b.slot)
	} else {
		ib.worker.core.UnpauseSession(b.slot, 1)
	}
}

// wake advances the inbox of a session at the end of the loop iteration, if a message may then get
// its turn.
func (ib *inboxes) wake(slot uint32) {
	if !ib.session(slot).IsQueuing() {
		return
	}

	b := ib.bySlot[slot]
	if b.isReady || len(b.messages) == 0 || ib.isBlocked(b) {
		return
	}

	b.isReady = true
	ib.ready = append(ib.ready, b)
	if len(ib.ready) == 1 {
		ib.worker.core.Timers.Add(session.Timer{DueAt: max(ib.worker.core.Now, 1), Kind: session.InboxTimer})
	}
}

// tick advances the ready inboxes, as far as the budget of this iteration allows.
func (ib *inboxes) tick() {
	for n := len(ib.ready); n > 0 && ib.hasBudget(); n-- {
		b := ib.ready[0]
		ib.ready[0] = nil
		ib.ready = ib.ready[1:]
		b.isReady = false
		if ib.bySlot[b.slot] == b {
			ib.advance(b.slot)
		}
	}

	if len(ib.ready) > 0 {
		ib.worker.core.Timers.Add(session.Timer{DueAt: ib.worker.core.Now + 1, Kind: session.InboxTimer})
	}
}

func (ib *inboxes) setTimer(kind session.TimerKind, slot uint32, at int64) {
	ib.worker.core.Timers.Add(session.Timer{
		DueAt: at,
		Kind:  kind,
		Slot:  slot,
		Key:   uint64(ib.worker.core.Sessions.Receivers[slot].Conn),
	})
}

// forEach calls f for the slots of all inboxes, in an order that does not depend on the map's.
func (ib *inboxes) forEach(f func(slot uint32)) {
	for _, slot := range slices.Sorted(maps.Keys(ib.bySlot)) {
		f(slot)
	}
}

// drop discards the inbox of a session, and applies its postponed close.
func (ib *inboxes) drop(slot uint32) {
	b := ib.bySlot[slot]
	if b == nil {
		return
	}

	delete(ib.bySlot, slot)
	ib.session(slot).OrderFlags &^= session.IsQueuingFlag
	ib.early.discard(b)
	ib.charge(b, -b.bytes)
	ib.setPause(b, false)

	if b.postponedClose != nil {
		ib.worker.callouts.atEndOfStep(func() { ib.worker.onControlInput(b.postponedClose) })
	}
}
