package worker

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// A session whose outbox is more than half full is congested. The node then stops reading from the
// sessions that send to it, until the outbox has drained; waitRule decides which of them wait. The
// pause lasts while the congested client keeps pace or shows progress, and otherwise for
// Limits.PauseMax. When the pause times out, the session is marked as slow, and no sender is paused
// for it until it reads again.

// nearlyFullFlag is set in a receiver's flags if its outbox is more than three quarters full.
const nearlyFullFlag = slowReceiverFlag << 1

// pauseRecord is one period during which the senders to a congested receiver are paused.
type pauseRecord struct {
	resumeAt      int64 // when the senders will be resumed; 0 if that is not set yet
	extendedAt    int64 // when the pause of remote senders was last extended
	pausedSenders []pausedSender
}

// pausedSender identifies a paused publisher or caller.
type pausedSender struct {
	session uint64
	node    route.NodeSlot
	isLocal bool        // the sender's session belongs to this worker
	traffic linkTraffic // what the sender has sent, if it waits for a link

	// The remaining fields are set only for a publisher that waits for a subscriber.
	isPublisher    bool
	isLiveFeed     bool // the publication is known not to belong to a transfer
	subscriberSlot uint32
}

// receiverKey identifies the full queue for which senders are paused: a session's outbox, the
// output that is held for a session during a payload conversion, the link to a node, or the event
// loop's unwritten events.
type receiverKey uint32

func linkReceiverKey(node uint8) receiverKey { return 1<<31 | receiverKey(node) }

type pauseKey struct {
	receiver receiverKey
	session  uint64
}

// pauseTracker tracks which senders a worker has paused for which congested receivers.
type pauseTracker struct {
	recordsByReceiver map[receiverKey]*pauseRecord
	// pausedSenders records which sender is paused for which receiver, so that no sender is paused
	// twice for the same receiver.
	pausedSenders map[pauseKey]struct{}

	resultBackpressure *resultBackpressure
	publisherLimit     publisherLimit
	waitRule           waitRule
	pausedSessions     pausedSessions
	bursts             burstTracker
	pressureFrame      wire.Frame
}

func (p *pauseTracker) init(w *Worker) {
	p.publisherLimit = publisherLimit{worker: w, bySession: map[uint64]limitedPublisher{}}
	p.recordsByReceiver = map[receiverKey]*pauseRecord{}
	p.pausedSenders = map[pauseKey]struct{}{}
	p.bursts = burstTracker{worker: w, endsBySlot: map[uint32]int64{}}
	p.waitRule = waitRule{worker: w}
	p.pausedSessions = pausedSessions{worker: w, causesBySlot: map[uint32]pauseCause{}}
}

// addPausedSender records that a sender is paused for a congested receiver. It returns false if the
// sender is already paused for that receiver, or too many senders are paused.
func (p *pauseTracker) addPausedSender(r receiverKey, s pausedSender) (e *pauseRecord, joined bool) {
	k := pauseKey{r, s.session}
	if _, ok := p.pausedSenders[k]; ok || len(p.pausedSenders) >= maxPausedSenders {
		return nil, false
	}

	p.pausedSenders[k] = struct{}{}
	e = p.recordsByReceiver[r]
	if e == nil {
		e = &pauseRecord{}
		p.recordsByReceiver[r] = e
	}
	e.pausedSenders = append(e.pausedSenders, s)
	return e, true
}

// extendedPauseNanos returns how long senders stay paused for a receiver whose outbox is nearly
// full. It is also the interval at which a pause is renewed for a receiver that keeps pace.
func (w *Worker) extendedPauseNanos() int64 { return 4 * int64(w.limits.PauseMax) }

// slowReaderPauseNanos returns how long senders wait for a receiver that has read some data since
// its socket filled up. That is ten times the wait for a receiver that has read nothing, because
// TCP windows open in steps, and clients stop for garbage collection.
func (w *Worker) slowReaderPauseNanos() int64 { return 10 * int64(w.limits.PauseMax) }

// hasReadOutputRecently reports whether a client has read some of its queued output within the last
// slowReaderPauseNanos.
func (w *Worker) hasReadOutputRecently(slot uint32) bool {
	at := w.sessions.sessions[slot].outputLastReadAt
	return at != 0 && w.now-at < w.slowReaderPauseNanos()
}

// applyBackpressure pauses the sender of f if the receiver is congested. slot is the sender's slot,
// or noSlot if the sender is not on this worker.
func (w *Worker) applyBackpressure(receiver uint32, f *wire.Frame, slot uint32, node route.NodeSlot) {
	// No sender is paused if the receiver is already marked as slow, if the receiver is the sender
	// itself, or if the router published the event.
	if w.sessions.receivers[receiver].flags&(outboxCongestedFlag|slowReceiverFlag) != outboxCongestedFlag ||
		receiver == slot || f.From.Session == 0 {
		return
	}

	sender := pausedSender{session: f.From.Session, node: node, isLocal: slot != noSlot}
	if w.pauses.waitRule.decide(receiver, f, slot, &sender) {
		w.pauseSender(receiver, sender, slot)
	}
}

func (w *Worker) isCongested(slot uint32) bool {
	return w.sessions.receivers[slot].flags&outboxCongestedFlag != 0
}

// isBackedUp reports whether output that can wait, such as a replay or a correction, must not be
// produced now. It covers every place where a session's output is queued. Each of them calls
// onOutputReleased when it has passed output on.
func (w *Worker) isBackedUp(slot uint32) bool {
	return w.isCongested(slot) || w.isHeldOutputOverLimit(slot) ||
		w.near.responses.isHalfFull(w.sessions.receivers[slot].conn)
}

// onOutputReleased continues the replays of a session that may no longer be backed up.
func (w *Worker) onOutputReleased(slot uint32) { w.retainedReplays.scheduleSession(slot) }

// backlogBytes returns how much output waits for a session because its socket is full.
func (w *Worker) backlogBytes(slot uint32) int {
	if w.config.BacklogBytes == nil {
		return 0
	}
	return w.config.BacklogBytes(w.sessions.receivers[slot].conn)
}

// pauseSender pauses a sender if the receiver is congested and not slow. slot is the sender's slot,
// or noSlot if the sender is not on this worker.
func (w *Worker) pauseSender(receiver uint32, from pausedSender, slot uint32) {
	if w.sessions.receivers[receiver].flags&(outboxCongestedFlag|slowReceiverFlag) != outboxCongestedFlag {
		return
	}

	e, joined := w.pauses.addPausedSender(receiverKey(receiver), from)
	if !joined {
		return
	}

	if e.resumeAt == 0 {
		e.resumeAt = w.now + int64(w.limits.PauseMax)
		if w.sessions.receivers[receiver].flags&nearlyFullFlag != 0 {
			e.resumeAt = w.now + w.extendedPauseNanos()
		}
		if w.hasReadOutputRecently(receiver) {
			e.resumeAt = max(e.resumeAt, w.sessions.sessions[receiver].outputLastReadAt+w.slowReaderPauseNanos())
		}
		w.timers.add(timer{
			dueAt: e.resumeAt,
			kind:  congestionPauseTimer,
			slot:  receiver,
			key:   uint64(w.sessions.receivers[receiver].conn),
		})
	}

	if slot != noSlot {
		w.pauseSession(slot, crossing.LocalReceiver)
		if from.isPublisher {
			w.pauses.pausedSessions.recordLocalCause(slot, receiver)
		}
		if from.isPublisher && w.sessions.sessions[receiver].paceFlags&inBurstFlag != 0 {
			w.pauses.bursts.onPaused(slot)
		}
		return
	}

	w.sendBackpressureFrame(&from, pressureOn)
	isReading := w.pauses.waitRule.waitsUntil(receiver) > w.now || w.hasReadOutputRecently(receiver)
	if isReading || w.sessions.receivers[receiver].flags&nearlyFullFlag != 0 {
		w.sendBackpressureFrame(&from, pressureExtend)
	}
}

// pauseForFullLink pauses a session that sends to a node whose link is full. A link keeps draining
// while the node is reachable, so the sender can wait and no message is lost. Sessions never wait
// for an unreachable node (see onNodeLost).
func (w *Worker) pauseForFullLink(slot uint32, node uint8, traffic linkTraffic) {
	s := &w.sessions.sessions[slot]
	if s.state != stateOpen {
		return
	}

	sender := pausedSender{session: s.id, isLocal: true, traffic: traffic}
	e, joined := w.pauses.addPausedSender(linkReceiverKey(node), sender)
	if !joined {
		return
	}

	if e.resumeAt == 0 {
		e.resumeAt = w.now + w.fullLinkPauseNanos()
		w.setLinkPauseTimer(node, e.resumeAt)
	}

	w.pauseSession(slot, crossing.FullLink)
}

func (w *Worker) fullLinkPauseNanos() int64 { return int64(FullLinkPause(w.limits.PauseMax)) }

// FullLinkPause is how long senders wait for a full link that acknowledges nothing, given
// Limits.PauseMax. That happens if the peer is stopped, or the network passes only heartbeats. By
// default, it is about the time needed to detect a silent link.
func FullLinkPause(maxPause time.Duration) time.Duration { return 20 * maxPause }

// setLinkPauseTimer sets the timer that ends the pause for a node's full link. It does nothing if
// that timer is already set, because a link may fill and drain a thousand times before the timer
// fires.
func (w *Worker) setLinkPauseTimer(node uint8, at int64) {
	if !w.peers.hasPauseTimer.Has(node) {
		w.peers.hasPauseTimer.Add(node)
		w.timers.add(timer{dueAt: at, kind: linkPauseTimer, key: uint64(node)})
	}
}

// onLinkPauseTimer resumes the senders of a link that has made no progress for fullLinkPauseNanos.
// Until it moves again, events that do not fit in its window are dropped and counted.
func (w *Worker) onLinkPauseTimer(node uint8) {
	w.peers.hasPauseTimer.Remove(node)
	switch e := w.pauses.recordsByReceiver[linkReceiverKey(node)]; {
	case e == nil:
		return
	case w.now < e.resumeAt: // the link has made progress, or a later pause has begun
		w.setLinkPauseTimer(node, e.resumeAt)
	default:
		w.peers.onLinkStuck(node)
		w.stats.StuckNodes++
		w.resumeSenders(linkReceiverKey(node))
	}
}

// resumeSenders resumes all senders that wait for the receiver.
func (w *Worker) resumeSenders(r receiverKey) {
	w.resumeSendersIf(r, func(*pausedSender) bool { return true })
}

// resumeSendersIf resumes those senders that wait for the receiver and meet the condition.
func (w *Worker) resumeSendersIf(r receiverKey, condition func(*pausedSender) bool) {
	e := w.pauses.recordsByReceiver[r]
	if e == nil {
		return
	}

	remaining := e.pausedSenders[:0]
	for i := range e.pausedSenders {
		s := &e.pausedSenders[i]
		if !condition(s) {
			remaining = append(remaining, *s)
			continue
		}

		delete(w.pauses.pausedSenders, pauseKey{r, s.session})
		if !s.isLocal {
			w.sendBackpressureFrame(s, pressureOff)
		} else if slot, ok := w.sessionByID(s.session); ok {
			w.unpauseSession(slot, 1)
		}
	}

	e.pausedSenders = remaining
	if len(remaining) == 0 {
		delete(w.pauses.recordsByReceiver, r)
	}
}

// pauseSession gives no further message of a session its turn. Pauses are counted, and each needs
// an unpause.
func (w *Worker) pauseSession(slot uint32, reason crossing.Obstacle) {
	w.countCrossing(slot, reason)
	w.stopReading(slot)
}

// countCrossing records that the waits of a session have met an obstacle.
func (w *Worker) countCrossing(slot uint32, o crossing.Obstacle) {
	if b := w.inboxes.bySlot[slot]; b != nil {
		w.crossings[b.reason][o]++
	}
	if w.near.responses.hasClosedGate(w.sessions.receivers[slot].conn) {
		w.crossings[crossing.ForNearPeers][o]++
	}
}

// Crossings returns how often the waits of a worker's sessions have met each limit and pause.
func (w *Worker) Crossings() *crossing.Counts { return &w.crossings }

// stopReading adds a pause to a session.
func (w *Worker) stopReading(slot uint32) {
	s := &w.sessions.sessions[slot]
	s.pauseCount++
	if !s.isPaused {
		s.isPaused = true
		w.stats.Pauses++
		w.emitEffect(Effect{Kind: FxPause, Conn: w.sessions.receivers[slot].conn})
		w.pauses.pausedSessions.scheduleSignOfLife(slot)
	}
}

func (w *Worker) unpauseSession(slot uint32, n uint16) {
	s := &w.sessions.sessions[slot]
	s.pauseCount -= min(n, s.pauseCount)
	w.inboxes.wake(slot)

	if s.isPaused && s.pauseCount == 0 {
		s.isPaused = false
		w.pauses.pausedSessions.onResumed(slot)
		w.pauses.bursts.onResumed(slot)
		w.emitEffect(Effect{Kind: FxResume, Conn: w.sessions.receivers[slot].conn})
	}
}

// The values of Frame.Level in a wire.Backpressure frame.
const (
	pressureOff    uint8 = iota // resume the sender, because one receiver has drained
	pressureOn                  // pause the sender for one more receiver
	pressureExtend              // extend the pause, because the receiver makes progress
)

// sendBackpressureFrame sends a wire.Backpressure frame to the worker of a sender, to pause or
// resume that sender.
func (w *Worker) sendBackpressureFrame(to *pausedSender, level uint8) {
	f := &w.pauses.pressureFrame
	*f = wire.Frame{Kind: wire.Backpressure, Session: to.session, Level: level}
	if to.isPublisher {
		subscriber := &w.sessions.sessions[to.subscriberSlot]
		f.From = wire.Identity{Session: subscriber.id, AuthID: wamp.UnsafeBytes(subscriber.authID)}
		if level != pressureOff && w.pauses.waitRule.isWaitedForOnlyInTransfers(to.subscriberSlot) {
			f.Flags = wire.FlagTransferOnly
		}
		if subscriber.paceFlags&inBurstFlag != 0 {
			f.Flags |= wire.FlagInBurst
		}
	}

	if to.node != 0 {
		w.forwardToNode(uint8(to.node), w.encodeFrame(f))
	} else if owner := IndexOfSessionOwner(to.session, w.config.Count); owner != w.config.Index {
		w.postToWorker(owner, w.encodeFrame(f))
	}
}

// onPressureFrame pauses or resumes a session for a receiver on another worker. The pause has a
// timeout, in case the frame that ends it is lost.
func (w *Worker) onPressureFrame(f *wire.Frame, node route.NodeSlot) {
	slot, ok := w.sessionByID(f.Session)
	if !ok {
		return
	}

	s := &w.sessions.sessions[slot]
	if f.Level == pressureOff {
		if s.remotePauseCount > 0 {
			s.remotePauseCount--
			w.unpauseSession(slot, 1)
		}
		return
	}

	if f.From.Session != 0 && w.skipsNode(uint8(node)) { // the frame is from a subscriber on a late node
		f.Flags |= wire.FlagTransferOnly
	}
	if f.Flags&wire.FlagTransferOnly != 0 && !w.pauses.waitRule.servesOneTopic(slot) {
		return
	}

	// An extension starts a pause if the earlier one has expired, or has not applied to this
	// publisher.
	startsPause := f.Level == pressureOn || s.remotePauseCount == 0
	if startsPause && s.remotePauseCount < 1<<15 {
		s.remotePauseCount++
		w.pauseSession(slot, crossing.RemoteReceiver)
	}
	if f.From.Session != 0 {
		w.pauses.pausedSessions.recordCause(slot, f.From.Session, f.From.AuthID)
	}
	if f.Flags&wire.FlagInBurst != 0 {
		w.pauses.bursts.onPaused(slot)
	}

	duration := int64(w.limits.PauseMax)
	if f.Level == pressureExtend {
		duration = w.slowReaderPauseNanos()
	}
	expiresAt := max(w.resourceUsage.remotePausesExpireAt[slot], w.now+duration)
	w.resourceUsage.remotePausesExpireAt[slot] = expiresAt
	conn := w.sessions.receivers[slot].conn
	w.timers.add(timer{dueAt: expiresAt, kind: remotePauseTimer, slot: slot, key: uint64(conn)})
}

func (w *Worker) onRemotePauseTimer(slot uint32) {
	s := &w.sessions.sessions[slot]
	if n := s.remotePauseCount; n > 0 && w.now >= w.resourceUsage.remotePausesExpireAt[slot] {
		s.remotePauseCount = 0
		w.unpauseSession(slot, n)
	}
}

// onReadProgress handles the report that a congested client has read some data. It extends the
// pause of the client's senders, because they should stop waiting only for a client that reads
// nothing.
func (w *Worker) onReadProgress(slot uint32) {
	s := &w.sessions.sessions[slot]
	s.outputLastReadAt = w.now
	if s.readPace == paceLagging {
		// Earlier progress may only have filled the buffers of a client that reads nothing.
		s.paceFlags |= slowReaderFlag
	}

	w.extendPause(slot, w.slowReaderPauseNanos())
}

// extendPause makes a receiver's senders wait for at least duration from now, and clears the
// receiver's slow flag.
func (w *Worker) extendPause(slot uint32, duration int64) {
	w.clearSlowFlag(slot)

	e := w.pauses.recordsByReceiver[receiverKey(slot)]
	if e == nil {
		return
	}

	e.resumeAt = max(e.resumeAt, w.now+duration)
	if e.extendedAt != 0 && w.now-e.extendedAt < int64(w.limits.PauseMax)/4 {
		return
	}

	e.extendedAt = w.now
	for i := range e.pausedSenders {
		if s := &e.pausedSenders[i]; !s.isLocal {
			w.sendBackpressureFrame(s, pressureExtend)
		}
	}
}

// onPauseTimer marks a receiver as slow and resumes its senders, unless the receiver keeps pace or
// its pause has been extended.
func (w *Worker) onPauseTimer(slot uint32) {
	e := w.pauses.recordsByReceiver[receiverKey(slot)]
	if e == nil {
		return
	}

	e.resumeAt = max(e.resumeAt, w.pauses.waitRule.waitsUntil(slot))
	if w.now >= e.resumeAt {
		w.sessions.receivers[slot].flags |= slowReceiverFlag
		w.pauses.waitRule.updateSlowCount(slot)
		w.resumeSenders(receiverKey(slot))
		return
	}

	// The pause of a sender on another worker expires unless it is renewed.
	w.extendPause(slot, 0)
	dueAt := min(e.resumeAt, w.now+w.extendedPauseNanos())
	w.timers.add(timer{
		dueAt: dueAt,
		kind:  congestionPauseTimer,
		slot:  slot,
		key:   uint64(w.sessions.receivers[slot].conn),
	})
}

// clearSlowFlag ends the timeout of a receiver's pause, so that senders may wait for it again.
func (w *Worker) clearSlowFlag(slot uint32) {
	w.sessions.receivers[slot].flags &^= slowReceiverFlag
	w.pauses.waitRule.updateSlowCount(slot)
}

// clearCongestion clears a session's backpressure state.
func (w *Worker) clearCongestion(slot uint32) {
	s := &w.sessions.sessions[slot]
	s.readPace = paceUnknown
	s.paceFlags &^= inBurstFlag | behindFeedFlag
	w.sessions.receivers[slot].flags &^= outboxCongestedFlag | nearlyFullFlag
	w.clearSlowFlag(slot)
}

// dropPauses ends all pauses of a session that is ending, both as a receiver and as a sender.
func (w *Worker) dropPauses(slot uint32) {
	w.resumeSenders(receiverKey(slot))
	w.clearCongestion(slot)
	s := &w.sessions.sessions[slot]
	s.remotePauseCount = 0
	w.unpauseSession(slot, s.pauseCount)
}

// The levels of InOutboxPressure, which have the values of transport.Level.
const (
	outboxDrained uint8 = iota
	outboxHalfFull
	outboxFull     // the outbox has refused a message
	outboxDraining // the client is reading its queued output, although slowly
	outboxNearlyFull
	inputOverLimit // the node has dropped the client's partial message
	outboxSending
	_ // transport.Unproven, which is not reported
	outboxKeepingPace
	outboxLagging
	outboxInBurst
)

// onOutboxPressure handles a report of how full a session's outbox is. If the outbox is full,
// Limits.SlowConsumer selects whether an event is dropped or the session ends. An urgent message,
// such as a reply, is never dropped, so it always ends the session if it does not fit.
func (w *Worker) onOutboxPressure(slot uint32, level uint8, urgent bool) {
	r := &w.sessions.receivers[slot]
	switch level {
	case outboxDrained:
		w.sessions.sessions[slot].hasUnreadLargeResult = false
		w.clearCongestion(slot)
		w.resumeSenders(receiverKey(slot))
		w.pauses.resultBackpressure.slowCallers.onOutboxDrained(slot)
		w.presence.requestMissedMemberLists(slot)
		w.onOutputReleased(slot)
		w.eventRecovery.readScheduler.advanceSession(w.sessions.sessions[slot].id)
	case outboxHalfFull:
		r.flags |= outboxCongestedFlag
		w.pauseForOwnOutbox(slot)
	case outboxDraining:
		w.onReadProgress(slot)
	case outboxNearlyFull: // senders are paused again, even for a receiver that was already marked as slow
		w.clearSlowFlag(slot)
		r.flags |= outboxCongestedFlag | nearlyFullFlag
	case outboxSending:
		// Data is still on its way to the client, so the client is not at fault. It counts as
		// reading for another Limits.PauseMax.
		s := &w.sessions.sessions[slot]
		s.outputLastReadAt = max(s.outputLastReadAt, w.now+int64(w.limits.PauseMax)-w.slowReaderPauseNanos())
		w.extendPause(slot, int64(w.limits.PauseMax))
	case outboxKeepingPace:
		w.pauses.waitRule.onKeepingPace(slot)
	case outboxLagging:
		w.pauses.waitRule.onLagging(slot)
	case outboxInBurst:
		w.sessions.sessions[slot].paceFlags |= inBurstFlag
	case inputOverLimit:
		if s := w.sessions.sessions[slot].state; s != stateClosing {
			w.abortSession(slot, wamp.ErrPayloadSizeExceeded, "the router ran out of memory for partially received "+
				"messages (limits.input_total), and this session's realm and user were using the most; send the message "+
				"again later, or split it into smaller messages")
		}
	case outboxFull:
		r.flags |= outboxCongestedFlag
		if w.sessions.sessions[slot].state == stateClosing {
			return // the queued messages are being flushed
		}
		if w.limits.SlowConsumer == DropEvents && !urgent && !w.mustEndAfterOutboxDrop(slot) {
			w.countDroppedEvent(slot)
			w.presence.markMemberListsStale(slot)
			return
		}

		w.stats.SlowClosed++
		w.setEndReason(End{Cause: EndSlowConsumer})
		w.terminateSession(slot, stateClosing)
		w.emitEffect(Effect{Kind: FxResetConnection, Conn: r.conn})
	}
}

func (w *Worker) countDroppedEvent(slot uint32) {
	w.stats.EventsDropped++
	w.trafficMeter.CountDroppedEvent(slot)
	w.diagnostics.recordMissByKey(w.now, slot, 0, MissOutboxFull)
}

// onLinkPressure handles a report that the link to a node is full or has drained. A full link is
// reported again whenever it makes progress, which extends the pause of its senders. Senders are
// never paused for an unreachable node, because the outage may be long. Frames for such a node
// accumulate in the link's window, up to the window's limit.
func (w *Worker) onLinkPressure(node route.NodeSlot, linkIsFull bool) {
	if node == 0 || int(node) >= topics.MaxNodes {
		return
	}

	if linkIsFull {
		if e := w.pauses.recordsByReceiver[linkReceiverKey(uint8(node))]; e != nil {
			e.resumeAt = w.now + w.fullLinkPauseNanos()
		}
		w.peers.onLinkFull(uint8(node))
		return
	}

	w.peers.onLinkDrained(uint8(node))
	w.resumeSenders(linkReceiverKey(uint8(node)))
}
