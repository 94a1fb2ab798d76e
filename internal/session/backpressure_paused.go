package session

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// signOfLifeInterval is how often a paused client gets a sign of life. Its pings wait behind the
// messages that the node does not read. Without a sign of life it would take the node for dead, and
// lose those messages with the connection.
const signOfLifeInterval = int64(time.Second)

// PausedSessions looks after the sessions that the worker does not read from. It sends them
// signs of life, and records for which subscriber a publisher waits.
type PausedSessions struct {
	core         *Core
	causesBySlot map[uint32]pauseCause
}

// pauseCause is the subscriber for which a publisher was last paused.
type pauseCause struct {
	since            int64 // when the publisher was paused for the first subscriber
	subscriber       uint64
	subscriberAuthID string
}

// scheduleSignOfLife sets the timer for a paused session's next one, unless it is pending.
func (p *PausedSessions) scheduleSignOfLife(slot uint32) {
	c := p.core
	s := &c.Sessions.BySlot[slot]
	if s.hasSignOfLifeTimer || s.State != StateOpen {
		return
	}

	s.hasSignOfLifeTimer = true
	conn := c.Sessions.Receivers[slot].Conn
	c.Timers.Add(Timer{DueAt: c.Now + signOfLifeInterval, Kind: SignOfLifeTimer, Slot: slot, Key: uint64(conn)})
}

func (p *PausedSessions) OnSignOfLifeTimer(slot uint32) {
	c := p.core
	s := &c.Sessions.BySlot[slot]
	s.hasSignOfLifeTimer = false
	if !s.IsPaused || s.State != StateOpen {
		return
	}

	conn := c.Sessions.Receivers[slot].Conn
	switch {
	case c.BacklogBytes(slot) > 0:
		// The queued output is a sign of life, and a notice would cancel the announcement of a
		// large message in it.
	case s.WantsLargeMessageNotice: // browsers hide pongs from the page
		c.sendLargeMessageNotice(conn, 0)
	default:
		c.EmitEffect(Effect{Kind: FxSignOfLife, Conn: conn})
	}
	p.scheduleSignOfLife(slot)
}

// recordCause records that the publisher in slot waits for a subscriber.
func (p *PausedSessions) recordCause(slot uint32, subscriber uint64, authID []byte) {
	cause, isKnown := p.causesBySlot[slot]
	if !isKnown {
		cause.since = p.core.Now
	}
	if cause.subscriber != subscriber {
		cause.subscriber = subscriber
		cause.subscriberAuthID = traffic.TruncateName(string(authID))
	}
	p.causesBySlot[slot] = cause
}

// recordLocalCause is recordCause for a subscriber on this worker.
func (p *PausedSessions) recordLocalCause(slot, subscriberSlot uint32) {
	s := &p.core.Sessions.BySlot[subscriberSlot]
	p.recordCause(slot, s.ID, wamp.UnsafeBytes(s.AuthID))
}

func (p *PausedSessions) onResumed(slot uint32) { delete(p.causesBySlot, slot) }

// Describe adds the cause of a publisher's pause to its row.
func (p *PausedSessions) Describe(row *traffic.SessionRow, slot uint32, now int64) (isPaused bool) {
	cause, isPaused := p.causesBySlot[slot]
	if !isPaused {
		return false
	}

	row.PausedFor = cause.subscriber
	row.PausedMillis = (now - cause.since) / int64(time.Millisecond)
	return true
}

// LongestPublisherPause returns the publisher that has been waiting for a subscriber for the
// longest time, or the zero value if none waits.
func (c *Core) LongestPublisherPause(now int64) (longest route.PublisherPause) {
	for slot, cause := range c.Pauses.PausedSessions.causesBySlot {
		s := &c.Sessions.BySlot[slot]
		duration := time.Duration(now - cause.since)

		// The session id breaks ties, so that the result does not depend on the map's order.
		if duration > longest.Duration || (duration == longest.Duration && s.ID > longest.Publisher) {
			longest = route.PublisherPause{
				Publisher:        s.ID,
				PublisherAuthID:  traffic.TruncateName(s.AuthID),
				Subscriber:       cause.subscriber,
				SubscriberAuthID: cause.subscriberAuthID,
				Duration:         duration,
			}
		}
	}
	return longest
}
