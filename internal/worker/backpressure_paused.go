package worker

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// signOfLifeInterval is how often a paused client gets a sign of life. Its pings wait behind the
// messages that the node does not read. Without a sign of life it would take the node for dead, and
// lose those messages with the connection.
const signOfLifeInterval = int64(time.Second)

// pausedSessions looks after the sessions that the worker does not read from. It sends them
// signs of life, and records for which subscriber a publisher waits.
type pausedSessions struct {
	worker       *Worker
	causesBySlot map[uint32]pauseCause
}

// pauseCause is the subscriber for which a publisher was last paused.
type pauseCause struct {
	since            int64 // when the publisher was paused for the first subscriber
	subscriber       uint64
	subscriberAuthID string
}

// scheduleSignOfLife sets the timer for a paused session's next one, unless it is pending.
func (p *pausedSessions) scheduleSignOfLife(slot uint32) {
	w := p.worker
	s := &w.sessions.sessions[slot]
	if s.hasSignOfLifeTimer || s.state != stateOpen {
		return
	}

	s.hasSignOfLifeTimer = true
	conn := w.sessions.receivers[slot].conn
	w.timers.add(timer{dueAt: w.now + signOfLifeInterval, kind: signOfLifeTimer, slot: slot, key: uint64(conn)})
}

func (p *pausedSessions) onSignOfLifeTimer(slot uint32) {
	w := p.worker
	s := &w.sessions.sessions[slot]
	s.hasSignOfLifeTimer = false
	if !s.isPaused || s.state != stateOpen {
		return
	}

	conn := w.sessions.receivers[slot].conn
	switch {
	case w.backlogBytes(slot) > 0:
		// The queued output is a sign of life, and a notice would cancel the announcement of a
		// large message in it.
	case s.wantsLargeMessageNotice: // browsers hide pongs from the page
		w.sendLargeMessageNotice(conn, 0)
	default:
		w.emitEffect(Effect{Kind: FxSignOfLife, Conn: conn})
	}
	p.scheduleSignOfLife(slot)
}

// recordCause records that the publisher in slot waits for a subscriber.
func (p *pausedSessions) recordCause(slot uint32, subscriber uint64, authID []byte) {
	cause, isKnown := p.causesBySlot[slot]
	if !isKnown {
		cause.since = p.worker.now
	}
	if cause.subscriber != subscriber {
		cause.subscriber = subscriber
		cause.subscriberAuthID = traffic.TruncateName(string(authID))
	}
	p.causesBySlot[slot] = cause
}

// recordLocalCause is recordCause for a subscriber on this worker.
func (p *pausedSessions) recordLocalCause(slot, subscriberSlot uint32) {
	s := &p.worker.sessions.sessions[subscriberSlot]
	p.recordCause(slot, s.id, wamp.UnsafeBytes(s.authID))
}

func (p *pausedSessions) onResumed(slot uint32) { delete(p.causesBySlot, slot) }

// describe adds the cause of a publisher's pause to its row.
func (p *pausedSessions) describe(row *traffic.SessionRow, slot uint32, now int64) {
	cause, isPaused := p.causesBySlot[slot]
	if !isPaused {
		return
	}

	row.PausedFor = cause.subscriber
	row.PausedMillis = (now - cause.since) / int64(time.Millisecond)
	row.PausedProcedures = strings.Join(p.delayedProcedures(slot), " ")
}

// delayedProcedures returns the procedures of a session's first few pending invocations.
func (p *pausedSessions) delayedProcedures(slot uint32) (uris []string) {
	const maxExamined, maxListed = 256, 8

	w := p.worker
	examined := 0
	w.openInvocations.EachOfSession(dealer.Slot(slot), func(v *dealer.Invocation) bool {
		if r := w.registrations.get(slot, v.Registration); r != nil {
			uri := traffic.TruncateName(r.uri)
			if !slices.Contains(uris, uri) {
				uris = append(uris, uri)
			}
		}

		examined++
		return examined < maxExamined && len(uris) < maxListed
	})
	return uris
}

// LongestPublisherPause returns the publisher that has been waiting for a subscriber for the
// longest time, or the zero value if none waits.
func (w *Worker) LongestPublisherPause(now int64) (longest route.PublisherPause) {
	for slot, cause := range w.pauses.pausedSessions.causesBySlot {
		s := &w.sessions.sessions[slot]
		duration := time.Duration(now - cause.since)

		// The session id breaks ties, so that the result does not depend on the map's order.
		if duration > longest.Duration || (duration == longest.Duration && s.id > longest.Publisher) {
			longest = route.PublisherPause{
				Publisher:        s.id,
				PublisherAuthID:  traffic.TruncateName(s.authID),
				Subscriber:       cause.subscriber,
				SubscriberAuthID: cause.subscriberAuthID,
				Duration:         duration,
			}
		}
	}
	return longest
}
