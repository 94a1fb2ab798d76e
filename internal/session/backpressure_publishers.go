package session

import (
	"math"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
)

// overloadReceiverKey stands for the event loop itself among the receivers for which senders are
// paused.
const overloadReceiverKey ReceiverKey = 1 << 29

// EventOverheadBytes is the approximate size of an EVENT without its payload.
const EventOverheadBytes = 32

// PublisherLimit pauses the publishers that cause the most output while the event loop cannot write
// events as fast as they arrive (InPublisherLimit). A publisher is paused once its events for this
// worker's subscribers exceed the allowance, so the heaviest are paused first, and light ones not
// at all.
type PublisherLimit struct {
	core           *Core
	allowanceBytes int64                       // 0 while there is no limit
	bySession      map[uint64]limitedPublisher // at most maxPausedSenders entries
}

// limitedPublisher is the state of one publisher since the limit began.
type limitedPublisher struct {
	outputBytes int64
	pausedUntil int64 // when the pause expires, or 0 if the publisher was not paused
}

// SetAllowance starts or tightens the limit, or lifts it if bytes is 0.
func (p *PublisherLimit) SetAllowance(bytes int64) {
	p.allowanceBytes = bytes
	if bytes == 0 {
		clear(p.bySession)
		p.core.ResumeSenders(overloadReceiverKey)
	}
}

// IsActive reports whether publications have to be charged.
func (p *PublisherLimit) IsActive() bool { return p.allowanceBytes != 0 }

// Charge charges a delivered publication to its publisher, whose session is on the given node.
func (p *PublisherLimit) Charge(f *wire.Frame, node route.NodeSlot, receivers int) {
	session := f.From.Session
	x, known := p.bySession[session]
	if session == 0 || receivers == 0 || (!known && len(p.bySession) >= maxPausedSenders) {
		return
	}

	x.outputBytes += int64(receivers) * int64(EventOverheadBytes+len(f.Payload.Raw))
	if x.outputBytes > p.allowanceBytes && p.core.Now >= x.pausedUntil {
		x.pausedUntil = p.pausePublisher(session, node)
	}

	p.bySession[session] = x
}

// pausePublisher stops reading from a session on any worker or node, and returns when that pause
// expires.
func (p *PublisherLimit) pausePublisher(session uint64, node route.NodeSlot) (until int64) {
	c := p.core
	slot, isLocal := c.SessionByID(session)
	isLocal = isLocal && node == 0
	if isLocal && c.Sessions.BySlot[slot].State != StateOpen {
		return math.MaxInt64
	}

	sender := pausedSender{session: session, node: node, isLocal: isLocal}
	_, added := c.Pauses.addPausedSender(overloadReceiverKey, sender)
	c.Stats.OverloadPauses++

	if isLocal {
		if added {
			c.PauseSession(slot, crossing.Overload)
		}
		return math.MaxInt64
	}

	c.sendBackpressureFrame(&sender, PressureOn)
	c.sendBackpressureFrame(&sender, pressureExtend)
	return c.Now + c.SlowReaderPauseNanos()
}
