package session

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// This file decides for which congested subscribers a publisher waits:
//
//   - It waits for a subscriber that reads at least the min_read_rate of its role.
//   - It waits for a slower one, which is called lagging, only in a transfer. That is the case if
//     the publisher has sent a quarter of an outbox to that topic and nothing in between, and
//     either the topic has no other subscriber, or some subscriber's backlog came in a burst.
//   - It never waits for a role with route.ReadRateNever. Neither do callers and callees.
//
// The subscriber's worker knows the pace and the other subscribers, but only the publisher's worker
// knows what else the publisher sends. A Backpressure frame for a lagging subscriber therefore has
// wire.FlagTransferOnly.

const (
	// slowestReadRate is the rate in bytes per second down to which a transfer waits. It follows
	// from SlowReaderPauseNanos and the 32 KiB for which the transport reports OutboxDraining.
	slowestReadRate = 64 << 10
	// laggingGraceTime is how long a transfer still waits when its receiver begins to lag. A slow
	// reader needs that time to reopen its TCP window, and looks stuck until then.
	laggingGraceTime = int64(time.Second)
	// transferStallTime is how long a transfer waits for the next progress of a client that is
	// known to read slowly. The window of a program that reads in large blocks stays closed for
	// seconds.
	transferStallTime = int64(3 * time.Second)
)

// ReadPace is how fast a congested session reads, compared with its role's min_read_rate.
type ReadPace uint8

const (
	paceUnknown ReadPace = iota // the session is not congested, or the transport has reported nothing
	PaceSufficient
	paceLagging
)

// PaceFlags are further facts about how a session reads or publishes.
type PaceFlags uint8

const (
	inBurstFlag      PaceFlags = 1 << iota // the session is congested by a burst, and not by a live feed
	slowReaderFlag                         // it has read while it was lagging, so it is slow but not stuck
	behindFeedFlag                         // a live feed has not waited for it since it became congested
	SendsBurstFlag                         // it publishes a burst; see BurstTracker
	CountsAsSlowFlag                       // it is counted in Stats.SlowSessions
)

// CountPublication adds a publication to the session's run of publications to one topic. A topic
// without subscribers does not end the run, because a pause would not delay anybody there.
func (s *Session) CountPublication(topicHash uint32, hasSubscribers bool, payloadBytes int) {
	if topicHash != s.topicRunHash && hasSubscribers {
		s.topicRunHash = topicHash
		s.TopicRunBytes = 0
	}
	s.TopicRunBytes += uint64(EventOverheadBytes + payloadBytes)
}

// MinReadRate returns the bytes per second against which the transport measures the client on conn.
func (c *Core) MinReadRate(conn Conn) int {
	slot, ok := c.Sessions.ByConn.Get(uint64(conn))
	if !ok {
		return 0
	}
	return max(c.Pauses.WaitRule.minReadRate(slot), slowestReadRate)
}

// WaitRule decides whether a sender waits for a congested session.
type WaitRule struct {
	core          *Core
	entriesBuffer []*topics.Entry
}

func (r *WaitRule) minReadRate(slot uint32) int {
	if role := r.core.Sessions.BySlot[slot].Role; role != nil {
		return role.MinReadRate
	}
	return r.core.Limits.MinReadRate
}

// IsNeverWaitedFor reports whether the session's role must not delay any other session.
func (r *WaitRule) IsNeverWaitedFor(slot uint32) bool {
	return r.minReadRate(slot) == route.ReadRateNever
}

// isWaitedForOnlyInTransfers reports whether the session reads too slowly to pace a live feed.
func (r *WaitRule) isWaitedForOnlyInTransfers(slot uint32) bool {
	return r.core.Sessions.BySlot[slot].ReadPace == paceLagging && r.minReadRate(slot) != route.ReadRateAny
}

// IsLeftBehind reports whether the session's outbox is about to overflow, because its publishers
// do not wait for it.
func (r *WaitRule) IsLeftBehind(slot uint32) bool {
	c := r.core
	flags := c.Sessions.Receivers[slot].Flags
	if flags&OutboxCongestedFlag == 0 {
		return false
	}
	if flags&(SlowReceiverFlag|nearlyFullFlag) != 0 || r.IsNeverWaitedFor(slot) {
		return true
	}

	// A publisher in a transfer is paused before the backlog gets this large.
	return r.isWaitedForOnlyInTransfers(slot) && c.BacklogBytes(slot) > c.Config.OutboxBytes/4*3
}

// decide reports whether the sender of f waits for the congested receiver, and completes its
// record. slot is the sender's slot, or NoSlot if the sender is not on this worker.
func (r *WaitRule) decide(receiver uint32, f *wire.Frame, slot uint32, sender *pausedSender) (waits bool) {
	if r.IsNeverWaitedFor(receiver) {
		return false
	}
	if !f.Kind.Publishes() {
		return true
	}

	// A subscriber that was already behind the feed does not owe its backlog to the burst.
	subscriber := &r.core.Sessions.BySlot[receiver]
	if f.Flags&wire.FlagInBurst != 0 && subscriber.PaceFlags&behindFeedFlag == 0 {
		subscriber.PaceFlags |= inBurstFlag
	}

	sender.isPublisher = true
	sender.subscriberSlot = receiver
	switch {
	case slot != NoSlot && !r.ServesOneTopic(slot):
		sender.isLiveFeed = true
	case subscriber.PaceFlags&inBurstFlag == 0:
		sender.isLiveFeed = r.hasOtherSubscribers(receiver, f)
	}

	if sender.isLiveFeed && r.isWaitedForOnlyInTransfers(receiver) {
		subscriber.PaceFlags |= behindFeedFlag
		return false
	}
	return true
}

// ServesOneTopic reports whether a publisher's last quarter of an outbox has gone to one topic.
func (r *WaitRule) ServesOneTopic(slot uint32) bool {
	c := r.core
	return c.Sessions.BySlot[slot].TopicRunBytes >= uint64(c.Config.OutboxBytes/4)
}

// hasOtherSubscribers reports whether any session besides the receiver may get the publication f.
func (r *WaitRule) hasOtherSubscribers(receiver uint32, f *wire.Frame) bool {
	c := r.core
	snapshot := c.Sessions.BySlot[receiver].Realm.Cell.Load()
	r.entriesBuffer = snapshot.Broker.Match(f.URI, r.entriesBuffer[:0])
	defer clear(r.entriesBuffer)

	if len(r.entriesBuffer) != 1 {
		return true
	}

	e := r.entriesBuffer[0]
	return e.Workers != c.SelfWorkerSet || !e.Nodes.Empty() || c.host.CountSubscribers(e.ID) > 1
}

// waitsUntil returns the time until which the session's pace justifies a pause, or 0.
func (r *WaitRule) waitsUntil(slot uint32) int64 {
	c := r.core
	s := &c.Sessions.BySlot[slot]
	switch {
	case s.ReadPace == PaceSufficient:
		return c.Now + c.extendedPauseNanos()
	case s.PaceFlags&slowReaderFlag != 0 && r.isWaitedForOnlyInTransfers(slot):
		return s.OutputLastReadAt + transferStallTime
	}
	return 0
}

// onKeepingPace handles the report that a congested session reads fast enough. Its senders stay
// paused until that changes; see Core.OnPauseTimer.
func (r *WaitRule) onKeepingPace(slot uint32) {
	c := r.core
	c.Sessions.BySlot[slot].ReadPace = PaceSufficient
	c.clearSlowFlag(slot)
}

// onLagging handles the report that a congested session reads too slowly. It resumes the publishers
// of live feeds. A publisher on another worker may be a live feed without this worker's knowledge.
// It then ignores the extensions of its pause, which expires.
func (r *WaitRule) onLagging(slot uint32) {
	c := r.core
	c.Sessions.BySlot[slot].ReadPace = paceLagging
	r.updateSlowCount(slot)

	if r.isWaitedForOnlyInTransfers(slot) {
		c.resumeSendersIf(ReceiverKey(slot), func(s *pausedSender) bool { return s.isLiveFeed })
	}
	if c.Pauses.recordsByReceiver[ReceiverKey(slot)] != nil {
		c.extendPause(slot, laggingGraceTime)
	}
}

// updateSlowCount keeps Stats.SlowSessions in step with the session's state.
func (r *WaitRule) updateSlowCount(slot uint32) {
	c := r.core
	s := &c.Sessions.BySlot[slot]
	isSlow := c.Sessions.Receivers[slot].Flags&SlowReceiverFlag != 0 || r.isWaitedForOnlyInTransfers(slot)
	// The connection of an ended session can still lag, but nothing would take it out of the count.
	isSlow = isSlow && s.State == StateOpen
	if isSlow == (s.PaceFlags&CountsAsSlowFlag != 0) {
		return
	}

	s.PaceFlags ^= CountsAsSlowFlag
	if isSlow {
		c.Stats.SlowSessions++
	} else {
		c.Stats.SlowSessions--
	}
}
