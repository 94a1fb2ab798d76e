package worker

import (
	"math"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
)

// overloadReceiverKey stands for the event loop itself among the receivers for which senders are
// paused.
const overloadReceiverKey receiverKey = 1 << 29

// eventOverheadBytes is the approximate size of an EVENT without its payload.
const eventOverheadBytes = 32

// publisherLimit pauses the publishers that cause the most output while the event loop cannot write
// events as fast as they arrive (InPublisherLimit). A publisher is paused once its events for this
// worker's subscribers exceed the allowance, so the heaviest are paused first, and light ones not
// at all.
type publisherLimit struct {
	worker         *Worker
	allowanceBytes int64                       // 0 while there is no limit
	bySession      map[uint64]limitedPublisher // at most maxPausedSenders entries
}

// limitedPublisher is the state of one publisher since the limit began.
type limitedPublisher struct {
	outputBytes int64
	pausedUntil int64 // when the pause expires, or 0 if the publisher was not paused
}

// setAllowance starts or tightens the limit, or lifts it if bytes is 0.
func (p *publisherLimit) setAllowance(bytes int64) {
	p.allowanceBytes = bytes
	if bytes == 0 {
		clear(p.bySession)
		p.worker.resumeSenders(overloadReceiverKey)
	}
}

// count charges a delivered publication to its publisher, whose session is on the given node.
func (p *publisherLimit) count(f *wire.Frame, node route.NodeSlot, fanout *fanoutState) {
	if p.allowanceBytes != 0 {
		p.charge(f, node, fanout.receiverGroups)
	}
}

func (p *publisherLimit) charge(f *wire.Frame, node route.NodeSlot, receivers []receiverGroup) {
	session := f.From.Session
	x, known := p.bySession[session]
	if session == 0 || len(receivers) == 0 || (!known && len(p.bySession) >= maxPausedSenders) {
		return
	}

	for i := range receivers {
		x.outputBytes += int64(len(receivers[i].conns)) * int64(eventOverheadBytes+len(f.Payload.Raw))
	}
	if x.outputBytes > p.allowanceBytes && p.worker.now >= x.pausedUntil {
		x.pausedUntil = p.pausePublisher(session, node)
	}

	p.bySession[session] = x
}

// pausePublisher stops reading from a session on any worker or node, and returns when that pause
// expires.
func (p *publisherLimit) pausePublisher(session uint64, node route.NodeSlot) (until int64) {
	w := p.worker
	slot, isLocal := w.sessionByID(session)
	isLocal = isLocal && node == 0
	if isLocal && w.sessions.sessions[slot].state != stateOpen {
		return math.MaxInt64
	}

	sender := pausedSender{session: session, node: node, isLocal: isLocal}
	_, added := w.pauses.addPausedSender(overloadReceiverKey, sender)
	w.stats.OverloadPauses++

	if isLocal {
		if added {
			w.pauseSession(slot, crossing.Overload)
		}
		return math.MaxInt64
	}

	w.sendBackpressureFrame(&sender, pressureOn)
	w.sendBackpressureFrame(&sender, pressureExtend)
	return w.now + w.slowReaderPauseNanos()
}
