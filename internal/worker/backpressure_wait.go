package worker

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
	// from slowReaderPauseNanos and the 32 KiB for which the transport reports outboxDraining.
	slowestReadRate = 64 << 10
	// laggingGraceTime is how long a transfer still waits when its receiver begins to lag. A slow
	// reader needs that time to reopen its TCP window, and looks stuck until then.
	laggingGraceTime = int64(time.Second)
	// transferStallTime is how long a transfer waits for the next progress of a client that is
	// known to read slowly. The window of a program that reads in large blocks stays closed for
	// seconds.
	transferStallTime = int64(3 * time.Second)
)

// readPace is how fast a congested session reads, compared with its role's min_read_rate.
type readPace uint8

const (
	paceUnknown readPace = iota // the session is not congested, or the transport has reported nothing
	paceSufficient
	paceLagging
)

// paceFlags are further facts about how a session reads or publishes.
type paceFlags uint8

const (
	inBurstFlag      paceFlags = 1 << iota // the session is congested by a burst, and not by a live feed
	slowReaderFlag                         // it has read while it was lagging, so it is slow but not stuck
	behindFeedFlag                         // a live feed has not waited for it since it became congested
	sendsBurstFlag                         // it publishes a burst; see burstTracker
	countsAsSlowFlag                       // it is counted in Stats.SlowSessions
)

// countPublication adds a publication to the session's run of publications to one topic. A topic
// without subscribers does not end the run, because a pause would not delay anybody there.
func (s *session) countPublication(to *topicMatches, payloadBytes int) {
	if to.topicHash != s.topicRunHash && len(to.entries) > 0 {
		s.topicRunHash = to.topicHash
		s.topicRunBytes = 0
	}
	s.topicRunBytes += uint64(eventOverheadBytes + payloadBytes)
}

// MinReadRate returns the bytes per second against which the transport measures the client on c.
func (w *Worker) MinReadRate(c Conn) int {
	slot, ok := w.sessions.byConn.get(uint64(c))
	if !ok {
		return 0
	}
	return max(w.pauses.waitRule.minReadRate(slot), slowestReadRate)
}

// waitRule decides whether a sender waits for a congested session.
type waitRule struct {
	worker        *Worker
	entriesBuffer []*topics.Entry
}

func (r *waitRule) minReadRate(slot uint32) int {
	if role := r.worker.sessions.sessions[slot].role; role != nil {
		return role.MinReadRate
	}
	return r.worker.limits.MinReadRate
}

// isNeverWaitedFor reports whether the session's role must not delay any other session.
func (r *waitRule) isNeverWaitedFor(slot uint32) bool {
	return r.minReadRate(slot) == route.ReadRateNever
}

// isWaitedForOnlyInTransfers reports whether the session reads too slowly to pace a live feed.
func (r *waitRule) isWaitedForOnlyInTransfers(slot uint32) bool {
	return r.worker.sessions.sessions[slot].readPace == paceLagging && r.minReadRate(slot) != route.ReadRateAny
}

// isLeftBehind reports whether the session's outbox is about to overflow, because its publishers
// do not wait for it.
func (r *waitRule) isLeftBehind(slot uint32) bool {
	w := r.worker
	flags := w.sessions.receivers[slot].flags
	if flags&outboxCongestedFlag == 0 {
		return false
	}
	if flags&(slowReceiverFlag|nearlyFullFlag) != 0 || r.isNeverWaitedFor(slot) {
		return true
	}

	// A publisher in a transfer is paused before the backlog gets this large.
	return r.isWaitedForOnlyInTransfers(slot) && w.backlogBytes(slot) > w.config.OutboxBytes/4*3
}

// decide reports whether the sender of f waits for the congested receiver, and completes its
// record. slot is the sender's slot, or noSlot if the sender is not on this worker.
func (r *waitRule) decide(receiver uint32, f *wire.Frame, slot uint32, sender *pausedSender) (waits bool) {
	if r.isNeverWaitedFor(receiver) {
		return false
	}
	if !f.Kind.Publishes() {
		return true
	}

	// A subscriber that was already behind the feed does not owe its backlog to the burst.
	subscriber := &r.worker.sessions.sessions[receiver]
	if f.Flags&wire.FlagInBurst != 0 && subscriber.paceFlags&behindFeedFlag == 0 {
		subscriber.paceFlags |= inBurstFlag
	}

	sender.isPublisher = true
	sender.subscriberSlot = receiver
	switch {
	case slot != noSlot && !r.servesOneTopic(slot):
		sender.isLiveFeed = true
	case subscriber.paceFlags&inBurstFlag == 0:
		sender.isLiveFeed = r.hasOtherSubscribers(receiver, f)
	}

	if sender.isLiveFeed && r.isWaitedForOnlyInTransfers(receiver) {
		subscriber.paceFlags |= behindFeedFlag
		return false
	}
	return true
}

// servesOneTopic reports whether a publisher's last quarter of an outbox has gone to one topic.
func (r *waitRule) servesOneTopic(slot uint32) bool {
	w := r.worker
	return w.sessions.sessions[slot].topicRunBytes >= uint64(w.config.OutboxBytes/4)
}

// hasOtherSubscribers reports whether any session besides the receiver may get the publication f.
func (r *waitRule) hasOtherSubscribers(receiver uint32, f *wire.Frame) bool {
	w := r.worker
	snapshot := w.sessions.sessions[receiver].realm.Cell.Load()
	r.entriesBuffer = snapshot.Broker.Match(f.URI, r.entriesBuffer[:0])
	defer clear(r.entriesBuffer)

	if len(r.entriesBuffer) != 1 {
		return true
	}

	e := r.entriesBuffer[0]
	return e.Workers != w.selfWorkerSet || !e.Nodes.Empty() || w.subscribers.Count(e.ID) > 1
}

// waitsUntil returns the time until which the session's pace justifies a pause, or 0.
func (r *waitRule) waitsUntil(slot uint32) int64 {
	w := r.worker
	s := &w.sessions.sessions[slot]
	switch {
	case s.readPace == paceSufficient:
		return w.now + w.extendedPauseNanos()
	case s.paceFlags&slowReaderFlag != 0 && r.isWaitedForOnlyInTransfers(slot):
		return s.outputLastReadAt + transferStallTime
	}
	return 0
}

// onKeepingPace handles the report that a congested session reads fast enough. Its senders stay
// paused until that changes; see Worker.onPauseTimer.
func (r *waitRule) onKeepingPace(slot uint32) {
	w := r.worker
	w.sessions.sessions[slot].readPace = paceSufficient
	w.clearSlowFlag(slot)
}

// onLagging handles the report that a congested session reads too slowly. It resumes the publishers
// of live feeds. A publisher on another worker may be a live feed without this worker's knowledge.
// It then ignores the extensions of its pause, which expires.
func (r *waitRule) onLagging(slot uint32) {
	w := r.worker
	w.sessions.sessions[slot].readPace = paceLagging
	r.updateSlowCount(slot)

	if r.isWaitedForOnlyInTransfers(slot) {
		w.resumeSendersIf(receiverKey(slot), func(s *pausedSender) bool { return s.isLiveFeed })
	}
	if w.pauses.recordsByReceiver[receiverKey(slot)] != nil {
		w.extendPause(slot, laggingGraceTime)
	}
}

// updateSlowCount keeps Stats.SlowSessions in step with the session's state.
func (r *waitRule) updateSlowCount(slot uint32) {
	w := r.worker
	s := &w.sessions.sessions[slot]
	isSlow := w.sessions.receivers[slot].flags&slowReceiverFlag != 0 || r.isWaitedForOnlyInTransfers(slot)
	// The connection of an ended session can still lag, but nothing would take it out of the count.
	isSlow = isSlow && s.state == stateOpen
	if isSlow == (s.paceFlags&countsAsSlowFlag != 0) {
		return
	}

	s.paceFlags ^= countsAsSlowFlag
	if isSlow {
		w.stats.SlowSessions++
	} else {
		w.stats.SlowSessions--
	}
}
