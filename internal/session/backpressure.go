package session

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// A session whose outbox is more than half full is congested. The node then stops reading from the
// sessions that send to it, until the outbox has drained; WaitRule decides which of them wait. The
// pause lasts while the congested client keeps pace or shows progress, and otherwise for
// Limits.PauseMax. When the pause times out, the session is marked as slow, and no sender is paused
// for it until it reads again.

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
	traffic LinkTraffic // what the sender has sent, if it waits for a link

	// The remaining fields are set only for a publisher that waits for a subscriber.
	isPublisher    bool
	isLiveFeed     bool // the publication is known not to belong to a transfer
	subscriberSlot uint32
}

// ReceiverKey identifies the full queue for which senders are paused: a session's outbox, the
// output that is held for a session during a payload conversion, the link to a node, or the event
// loop's unwritten events.
type ReceiverKey uint32

func linkReceiverKey(node uint8) ReceiverKey { return 1<<31 | ReceiverKey(node) }

type pauseKey struct {
	receiver ReceiverKey
	session  uint64
}

// PauseTracker tracks which senders a worker has paused for which congested receivers.
type PauseTracker struct {
	recordsByReceiver map[ReceiverKey]*pauseRecord
	// pausedSenders records which sender is paused for which receiver, so that no sender is paused
	// twice for the same receiver.
	pausedSenders map[pauseKey]struct{}

	PublisherLimit PublisherLimit
	WaitRule       WaitRule
	PausedSessions PausedSessions
	Bursts         BurstTracker
	pressureFrame  wire.Frame
}

func (p *PauseTracker) init(c *Core) {
	p.PublisherLimit = PublisherLimit{core: c, bySession: map[uint64]limitedPublisher{}}
	p.recordsByReceiver = map[ReceiverKey]*pauseRecord{}
	p.pausedSenders = map[pauseKey]struct{}{}
	p.Bursts = BurstTracker{core: c, endsBySlot: map[uint32]int64{}}
	p.WaitRule = WaitRule{core: c}
	p.PausedSessions = PausedSessions{core: c, causesBySlot: map[uint32]pauseCause{}}
}

// addPausedSender records that a sender is paused for a congested receiver. It returns false if the
// sender is already paused for that receiver, or too many senders are paused.
func (p *PauseTracker) addPausedSender(r ReceiverKey, s pausedSender) (e *pauseRecord, joined bool) {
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
func (c *Core) extendedPauseNanos() int64 { return 4 * int64(c.Limits.PauseMax) }

// SlowReaderPauseNanos returns how long senders wait for a receiver that has read some data since
// its socket filled up. That is ten times the wait for a receiver that has read nothing, because
// TCP windows open in steps, and clients stop for garbage collection.
func (c *Core) SlowReaderPauseNanos() int64 { return 10 * int64(c.Limits.PauseMax) }

// hasReadOutputRecently reports whether a client has read some of its queued output within the last
// SlowReaderPauseNanos.
func (c *Core) hasReadOutputRecently(slot uint32) bool {
	at := c.Sessions.BySlot[slot].OutputLastReadAt
	return at != 0 && c.Now-at < c.SlowReaderPauseNanos()
}

// ApplyBackpressure pauses the sender of f if the receiver is congested. slot is the sender's slot,
// or NoSlot if the sender is not on this worker.
func (c *Core) ApplyBackpressure(receiver uint32, f *wire.Frame, slot uint32, node route.NodeSlot) {
	// No sender is paused if the receiver is already marked as slow, if the receiver is the sender
	// itself, or if the router published the event.
	if c.Sessions.Receivers[receiver].Flags&(OutboxCongestedFlag|SlowReceiverFlag) != OutboxCongestedFlag ||
		receiver == slot || f.From.Session == 0 {
		return
	}

	sender := pausedSender{session: f.From.Session, node: node, isLocal: slot != NoSlot}
	if c.Pauses.WaitRule.decide(receiver, f, slot, &sender) {
		c.pauseSender(receiver, sender, slot)
	}
}

// IsCongested reports whether a session's outbox is more than half full.
func (c *Core) IsCongested(slot uint32) bool {
	return c.Sessions.Receivers[slot].Flags&OutboxCongestedFlag != 0
}

// IsBackedUp reports whether output that can wait, such as a replay or a correction, must not be
// produced now. It covers every place where a session's output is queued. Each of them has the
// broker continue its replays when it has passed output on.
func (c *Core) IsBackedUp(slot uint32) bool {
	return c.IsCongested(slot) || c.IsHeldOutputOverLimit(slot) ||
		c.Near.Responses.isHalfFull(c.Sessions.Receivers[slot].Conn)
}

// BacklogBytes returns how much output waits for a session because its socket is full.
func (c *Core) BacklogBytes(slot uint32) int {
	if c.Config.BacklogBytes == nil {
		return 0
	}
	return c.Config.BacklogBytes(c.Sessions.Receivers[slot].Conn)
}

// pauseSender pauses a sender if the receiver is congested and not slow. slot is the sender's slot,
// or NoSlot if the sender is not on this worker.
func (c *Core) pauseSender(receiver uint32, from pausedSender, slot uint32) {
	if c.Sessions.Receivers[receiver].Flags&(OutboxCongestedFlag|SlowReceiverFlag) != OutboxCongestedFlag {
		return
	}

	e, joined := c.Pauses.addPausedSender(ReceiverKey(receiver), from)
	if !joined {
		return
	}

	if e.resumeAt == 0 {
		e.resumeAt = c.Now + int64(c.Limits.PauseMax)
		if c.Sessions.Receivers[receiver].Flags&nearlyFullFlag != 0 {
			e.resumeAt = c.Now + c.extendedPauseNanos()
		}
		if c.hasReadOutputRecently(receiver) {
			e.resumeAt = max(e.resumeAt, c.Sessions.BySlot[receiver].OutputLastReadAt+c.SlowReaderPauseNanos())
		}
		c.Timers.Add(Timer{
			DueAt: e.resumeAt,
			Kind:  CongestionPauseTimer,
			Slot:  receiver,
			Key:   uint64(c.Sessions.Receivers[receiver].Conn),
		})
	}

	if slot != NoSlot {
		c.PauseSession(slot, crossing.LocalReceiver)
		if from.isPublisher {
			c.Pauses.PausedSessions.recordLocalCause(slot, receiver)
		}
		if from.isPublisher && c.Sessions.BySlot[receiver].PaceFlags&inBurstFlag != 0 {
			c.Pauses.Bursts.onPaused(slot)
		}
		return
	}

	c.sendBackpressureFrame(&from, PressureOn)
	isReading := c.Pauses.WaitRule.waitsUntil(receiver) > c.Now || c.hasReadOutputRecently(receiver)
	if isReading || c.Sessions.Receivers[receiver].Flags&nearlyFullFlag != 0 {
		c.sendBackpressureFrame(&from, pressureExtend)
	}
}

// PauseForFullLink pauses a session that sends to a node whose link is full. A link keeps draining
// while the node is reachable, so the sender can wait and no message is lost. Sessions never wait
// for an unreachable node (see onNodeLost).
func (c *Core) PauseForFullLink(slot uint32, node uint8, traffic LinkTraffic) {
	s := &c.Sessions.BySlot[slot]
	if s.State != StateOpen {
		return
	}

	sender := pausedSender{session: s.ID, isLocal: true, traffic: traffic}
	e, joined := c.Pauses.addPausedSender(linkReceiverKey(node), sender)
	if !joined {
		return
	}

	if e.resumeAt == 0 {
		e.resumeAt = c.Now + c.fullLinkPauseNanos()
		c.setLinkPauseTimer(node, e.resumeAt)
	}

	c.PauseSession(slot, crossing.FullLink)
}

func (c *Core) fullLinkPauseNanos() int64 { return int64(FullLinkPause(c.Limits.PauseMax)) }

// FullLinkPause is how long senders wait for a full link that acknowledges nothing, given
// Limits.PauseMax. That happens if the peer is stopped, or the network passes only heartbeats. By
// default, it is about the time needed to detect a silent link.
func FullLinkPause(maxPause time.Duration) time.Duration { return 20 * maxPause }

// setLinkPauseTimer sets the timer that ends the pause for a node's full link. It does nothing if
// that timer is already set, because a link may fill and drain a thousand times before the timer
// fires.
func (c *Core) setLinkPauseTimer(node uint8, at int64) {
	if !c.Peers.hasPauseTimer.Has(node) {
		c.Peers.hasPauseTimer.Add(node)
		c.Timers.Add(Timer{DueAt: at, Kind: LinkPauseTimer, Key: uint64(node)})
	}
}

// OnLinkPauseTimer resumes the senders of a link that has made no progress for fullLinkPauseNanos.
// Until it moves again, events that do not fit in its window are dropped and counted.
func (c *Core) OnLinkPauseTimer(node uint8) {
	c.Peers.hasPauseTimer.Remove(node)
	switch e := c.Pauses.recordsByReceiver[linkReceiverKey(node)]; {
	case e == nil:
		return
	case c.Now < e.resumeAt: // the link has made progress, or a later pause has begun
		c.setLinkPauseTimer(node, e.resumeAt)
	default:
		c.Peers.onLinkStuck(node)
		c.Stats.StuckNodes++
		c.ResumeSenders(linkReceiverKey(node))
	}
}

// ResumeSenders resumes all senders that wait for the receiver.
func (c *Core) ResumeSenders(r ReceiverKey) {
	c.resumeSendersIf(r, func(*pausedSender) bool { return true })
}

// resumeSendersIf resumes those senders that wait for the receiver and meet the condition.
func (c *Core) resumeSendersIf(r ReceiverKey, condition func(*pausedSender) bool) {
	e := c.Pauses.recordsByReceiver[r]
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

		delete(c.Pauses.pausedSenders, pauseKey{r, s.session})
		if !s.isLocal {
			c.sendBackpressureFrame(s, PressureOff)
		} else if slot, ok := c.SessionByID(s.session); ok {
			c.UnpauseSession(slot, 1)
		}
	}

	e.pausedSenders = remaining
	if len(remaining) == 0 {
		delete(c.Pauses.recordsByReceiver, r)
	}
}

// PauseSession gives no further message of a session its turn. Pauses are counted, and each needs
// an unpause.
func (c *Core) PauseSession(slot uint32, reason crossing.Obstacle) {
	c.CountCrossing(slot, reason)
	c.StopReading(slot)
}

// CountCrossing records that the waits of a session have met an obstacle.
func (c *Core) CountCrossing(slot uint32, o crossing.Obstacle) {
	if reason, ok := c.host.InboxWait(slot); ok {
		c.crossings[reason][o]++
	}
	if c.Near.Responses.HasClosedGate(c.Sessions.Receivers[slot].Conn) {
		c.crossings[crossing.ForNearPeers][o]++
	}
}

// Crossings returns how often the waits of a worker's sessions have met each limit and pause.
func (c *Core) Crossings() *crossing.Counts { return &c.crossings }

// StopReading adds a pause to a session.
func (c *Core) StopReading(slot uint32) {
	s := &c.Sessions.BySlot[slot]
	s.PauseCount++
	if !s.IsPaused {
		s.IsPaused = true
		c.Stats.Pauses++
		c.EmitEffect(Effect{Kind: FxPause, Conn: c.Sessions.Receivers[slot].Conn})
		c.Pauses.PausedSessions.scheduleSignOfLife(slot)
	}
}

// UnpauseSession ends n pauses of a session, and resumes reading after the last one.
func (c *Core) UnpauseSession(slot uint32, n uint16) {
	s := &c.Sessions.BySlot[slot]
	s.PauseCount -= min(n, s.PauseCount)
	c.WakeInbox(slot)

	if s.IsPaused && s.PauseCount == 0 {
		s.IsPaused = false
		c.Pauses.PausedSessions.onResumed(slot)
		c.Pauses.Bursts.onResumed(slot)
		c.EmitEffect(Effect{Kind: FxResume, Conn: c.Sessions.Receivers[slot].Conn})
	}
}

// The values of Frame.Level in a wire.Backpressure frame.
const (
	PressureOff    uint8 = iota // resume the sender, because one receiver has drained
	PressureOn                  // pause the sender for one more receiver
	pressureExtend              // extend the pause, because the receiver makes progress
)

// sendBackpressureFrame sends a wire.Backpressure frame to the worker of a sender, to pause or
// resume that sender.
func (c *Core) sendBackpressureFrame(to *pausedSender, level uint8) {
	f := &c.Pauses.pressureFrame
	*f = wire.Frame{Kind: wire.Backpressure, Session: to.session, Level: level}
	if to.isPublisher {
		subscriber := &c.Sessions.BySlot[to.subscriberSlot]
		f.From = wire.Identity{Session: subscriber.ID, AuthID: wamp.UnsafeBytes(subscriber.AuthID)}
		if level != PressureOff && c.Pauses.WaitRule.isWaitedForOnlyInTransfers(to.subscriberSlot) {
			f.Flags = wire.FlagTransferOnly
		}
		if subscriber.PaceFlags&inBurstFlag != 0 {
			f.Flags |= wire.FlagInBurst
		}
	}

	if to.node != 0 {
		c.ForwardToNode(uint8(to.node), c.EncodeFrame(f))
	} else if owner := IndexOfSessionOwner(to.session, c.Config.Count); owner != c.Config.Index {
		c.PostToWorker(owner, c.EncodeFrame(f))
	}
}

// OnPressureFrame pauses or resumes a session for a receiver on another worker. The pause has a
// timeout, in case the frame that ends it is lost.
func (c *Core) OnPressureFrame(f *wire.Frame, node route.NodeSlot) {
	slot, ok := c.SessionByID(f.Session)
	if !ok {
		return
	}

	s := &c.Sessions.BySlot[slot]
	if f.Level == PressureOff {
		if s.remotePauseCount > 0 {
			s.remotePauseCount--
			c.UnpauseSession(slot, 1)
		}
		return
	}

	if f.From.Session != 0 && c.SkipsNode(uint8(node)) { // the frame is from a subscriber on a late node
		f.Flags |= wire.FlagTransferOnly
	}
	if f.Flags&wire.FlagTransferOnly != 0 && !c.Pauses.WaitRule.ServesOneTopic(slot) {
		return
	}

	// An extension starts a pause if the earlier one has expired, or has not applied to this
	// publisher.
	startsPause := f.Level == PressureOn || s.remotePauseCount == 0
	if startsPause && s.remotePauseCount < 1<<15 {
		s.remotePauseCount++
		c.PauseSession(slot, crossing.RemoteReceiver)
	}
	if f.From.Session != 0 {
		c.Pauses.PausedSessions.recordCause(slot, f.From.Session, f.From.AuthID)
	}
	if f.Flags&wire.FlagInBurst != 0 {
		c.Pauses.Bursts.onPaused(slot)
	}

	duration := int64(c.Limits.PauseMax)
	if f.Level == pressureExtend {
		duration = c.SlowReaderPauseNanos()
	}
	expiresAt := max(c.ResourceUsage.remotePausesExpireAt[slot], c.Now+duration)
	c.ResourceUsage.remotePausesExpireAt[slot] = expiresAt
	conn := c.Sessions.Receivers[slot].Conn
	c.Timers.Add(Timer{DueAt: expiresAt, Kind: RemotePauseTimer, Slot: slot, Key: uint64(conn)})
}

func (c *Core) OnRemotePauseTimer(slot uint32) {
	s := &c.Sessions.BySlot[slot]
	if n := s.remotePauseCount; n > 0 && c.Now >= c.ResourceUsage.remotePausesExpireAt[slot] {
		s.remotePauseCount = 0
		c.UnpauseSession(slot, n)
	}
}

// onReadProgress handles the report that a congested client has read some data. It extends the
// pause of the client's senders, because they should stop waiting only for a client that reads
// nothing.
func (c *Core) onReadProgress(slot uint32) {
	s := &c.Sessions.BySlot[slot]
	s.OutputLastReadAt = c.Now
	if s.ReadPace == paceLagging {
		// Earlier progress may only have filled the buffers of a client that reads nothing.
		s.PaceFlags |= slowReaderFlag
	}

	c.extendPause(slot, c.SlowReaderPauseNanos())
}

// extendPause makes a receiver's senders wait for at least duration from now, and clears the
// receiver's slow flag.
func (c *Core) extendPause(slot uint32, duration int64) {
	c.clearSlowFlag(slot)

	e := c.Pauses.recordsByReceiver[ReceiverKey(slot)]
	if e == nil {
		return
	}

	e.resumeAt = max(e.resumeAt, c.Now+duration)
	if e.extendedAt != 0 && c.Now-e.extendedAt < int64(c.Limits.PauseMax)/4 {
		return
	}

	e.extendedAt = c.Now
	for i := range e.pausedSenders {
		if s := &e.pausedSenders[i]; !s.isLocal {
			c.sendBackpressureFrame(s, pressureExtend)
		}
	}
}

// OnPauseTimer marks a receiver as slow and resumes its senders, unless the receiver keeps pace or
// its pause has been extended.
func (c *Core) OnPauseTimer(slot uint32) {
	e := c.Pauses.recordsByReceiver[ReceiverKey(slot)]
	if e == nil {
		return
	}

	e.resumeAt = max(e.resumeAt, c.Pauses.WaitRule.waitsUntil(slot))
	if c.Now >= e.resumeAt {
		c.Sessions.Receivers[slot].Flags |= SlowReceiverFlag
		c.Pauses.WaitRule.updateSlowCount(slot)
		c.ResumeSenders(ReceiverKey(slot))
		return
	}

	// The pause of a sender on another worker expires unless it is renewed.
	c.extendPause(slot, 0)
	dueAt := min(e.resumeAt, c.Now+c.extendedPauseNanos())
	c.Timers.Add(Timer{
		DueAt: dueAt,
		Kind:  CongestionPauseTimer,
		Slot:  slot,
		Key:   uint64(c.Sessions.Receivers[slot].Conn),
	})
}

// clearSlowFlag ends the timeout of a receiver's pause, so that senders may wait for it again.
func (c *Core) clearSlowFlag(slot uint32) {
	c.Sessions.Receivers[slot].Flags &^= SlowReceiverFlag
	c.Pauses.WaitRule.updateSlowCount(slot)
}

// clearCongestion clears a session's backpressure state.
func (c *Core) clearCongestion(slot uint32) {
	s := &c.Sessions.BySlot[slot]
	s.ReadPace = paceUnknown
	s.PaceFlags &^= inBurstFlag | behindFeedFlag
	c.Sessions.Receivers[slot].Flags &^= OutboxCongestedFlag | nearlyFullFlag
	c.clearSlowFlag(slot)
}

// DropPauses ends all pauses of a session that is ending, both as a receiver and as a sender.
func (c *Core) DropPauses(slot uint32) {
	c.ResumeSenders(ReceiverKey(slot))
	c.clearCongestion(slot)
	s := &c.Sessions.BySlot[slot]
	s.remotePauseCount = 0
	c.UnpauseSession(slot, s.PauseCount)
}

// The levels of InOutboxPressure, which have the values of transport.Level.
const (
	OutboxDrained uint8 = iota
	OutboxHalfFull
	OutboxFull     // the outbox has refused a message
	OutboxDraining // the client is reading its queued output, although slowly
	OutboxNearlyFull
	InputOverLimit // the node has dropped the client's partial message
	OutboxSending
	OutboxKeepingPace
	OutboxLagging
	OutboxInBurst
)

// RecordOutboxLevel pauses or resumes the senders to a session, by how full its outbox is.
func (c *Core) RecordOutboxLevel(slot uint32, level uint8) {
	r := &c.Sessions.Receivers[slot]
	switch level {
	case OutboxDrained:
		c.Sessions.BySlot[slot].HasUnreadLargeResult = false
		c.clearCongestion(slot)
		c.ResumeSenders(ReceiverKey(slot))
	case OutboxHalfFull:
		r.Flags |= OutboxCongestedFlag
		c.pauseForOwnOutbox(slot)
	case OutboxDraining:
		c.onReadProgress(slot)
	case OutboxNearlyFull: // senders are paused again, even for a receiver that was already marked as slow
		c.clearSlowFlag(slot)
		r.Flags |= OutboxCongestedFlag | nearlyFullFlag
	case OutboxSending:
		// Data is still on its way to the client, so the client is not at fault. It counts as
		// reading for another Limits.PauseMax.
		s := &c.Sessions.BySlot[slot]
		s.OutputLastReadAt = max(s.OutputLastReadAt, c.Now+int64(c.Limits.PauseMax)-c.SlowReaderPauseNanos())
		c.extendPause(slot, int64(c.Limits.PauseMax))
	case OutboxKeepingPace:
		c.Pauses.WaitRule.onKeepingPace(slot)
	case OutboxLagging:
		c.Pauses.WaitRule.onLagging(slot)
	case OutboxInBurst:
		c.Sessions.BySlot[slot].PaceFlags |= inBurstFlag
	case InputOverLimit:
		if s := c.Sessions.BySlot[slot].State; s != StateClosing {
			c.AbortSession(slot, wamp.ErrPayloadSizeExceeded, "the router ran out of memory for partially received "+
				"messages (limits.input_total), and this session's realm and user were using the most; send the message "+
				"again later, or split it into smaller messages")
		}
	case OutboxFull:
		r.Flags |= OutboxCongestedFlag
	}
}

// OnLinkPressure handles a report that the link to a node is full or has drained. A full link is
// reported again whenever it makes progress, which extends the pause of its senders. Senders are
// never paused for an unreachable node, because the outage may be long. Frames for such a node
// accumulate in the link's window, up to the window's limit.
func (c *Core) OnLinkPressure(node route.NodeSlot, linkIsFull bool) {
	if node == 0 || int(node) >= topics.MaxNodes {
		return
	}

	if linkIsFull {
		if e := c.Pauses.recordsByReceiver[linkReceiverKey(uint8(node))]; e != nil {
			e.resumeAt = c.Now + c.fullLinkPauseNanos()
		}
		c.Peers.onLinkFull(uint8(node))
		return
	}

	c.Peers.onLinkDrained(uint8(node))
	c.ResumeSenders(linkReceiverKey(uint8(node)))
}
