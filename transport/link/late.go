package link

import "time"

const (
	// lateResponseDelay is how long the peer must keep a record or heartbeat waiting, beyond the
	// time that its distance explains, for that to count as an occasion.
	lateResponseDelay = int64(600 * time.Millisecond)
	// A peer is late after minLateOccasions that span minLateSpan, from the end of the first.
	minLateOccasions = 3
	minLateSpan      = int64(3 * time.Second)
	// lateMemory is the time without an occasion after which the peer is on time again.
	lateMemory = int64(10 * time.Second)
)

// Punctuality is how promptly the peer has recently responded.
type Punctuality uint8

const (
	// OnTime means that the peer has not kept the link waiting in the last 10 s.
	OnTime Punctuality = iota
	// DelayedOnce means that it has done so once, as after a pause or an outage of any length.
	DelayedOnce
	// DelayedRepeatedly means that it has done so again, but is not late yet.
	DelayedRepeatedly
	// Late means that it has done so at least three times in the course of 3 s or more.
	Late
)

// Punctuality returns the state of the peer's current incarnation, which outlasts reconnects.
func (m *Machine) Punctuality(now int64) Punctuality { return m.backlog.lateness.stateAt(now) }

// lateMeter counts the occasions on which the peer has kept the link waiting. An occasion ends when
// the peer is heard again, and only later waits count towards the next one.
type lateMeter struct {
	occasions                              int
	isInOccasion                           bool
	firstEndedAt, lastBeganAt, lastEndedAt int64

	// Waits before excusedUntil do not count, because they belong to an earlier occasion, or this
	// process was not running.
	excusedUntil int64
	// creditWithheldAt is when the peer last withheld credit. It was working through its backlog
	// then, so only its heartbeats had to be on time.
	creditWithheldAt int64
	// queuedRoundTrips is how many round trips the in-flight limit imposes on the records that are
	// being timed.
	queuedRoundTrips int64
}

func (l *lateMeter) stateAt(now int64) Punctuality {
	switch {
	case l.occasions == 0 || (!l.isInOccasion && now-l.lastEndedAt >= lateMemory):
		return OnTime
	case l.occasions == 1:
		return DelayedOnce
	case l.occasions < minLateOccasions || l.lastBeganAt-l.firstEndedAt < minLateSpan:
		return DelayedRepeatedly
	}
	return Late
}

func (l *lateMeter) beginOccasion(now int64) {
	if l.isInOccasion {
		return
	}
	if l.stateAt(now) == OnTime {
		l.occasions = 0
	}

	l.occasions++
	l.isInOccasion = true
	l.lastBeganAt = now
}

func (l *lateMeter) endOccasion(now int64) {
	if !l.isInOccasion {
		return
	}

	l.isInOccasion = false
	l.lastEndedAt = now
	l.excusedUntil = now
	if l.occasions == 1 {
		l.firstEndedAt = now
	}
}

// onOwnStall excuses the current wait. A process that stalls for long enough to be late itself also
// starts counting afresh, so that starved nodes do not blame each other.
func (l *lateMeter) onOwnStall(now, length int64) {
	if length >= lateResponseDelay/3 {
		l.excusedUntil = now
	}
	if length >= lateResponseDelay && l.stateAt(now) != Late {
		l.occasions = 0
	}
}

// checkWait begins an occasion if the peer has owed a response for too long.
func (m *Machine) checkWait(now, since, roundTrips int64) {
	l := &m.backlog.lateness
	waited := now - max(since, l.excusedUntil)
	if m.state == Up && waited >= lateResponseDelay+roundTrips*m.rttEstimator.unloadedRTT {
		l.beginOccasion(now)
	}
}

// checkAckWait checks the oldest record that an ackProbe times, which has waited since then.
func (m *Machine) checkAckWait(now, since int64) {
	l := &m.backlog.lateness
	if m.StoppedByPeer() {
		l.creditWithheldAt = now
	}
	if now-since < int64(heartbeatInterval)/2 {
		l.queuedRoundTrips = 0
		return
	}

	queued := max(m.windowBytes(), 4*m.ControlBytes()) // the control lane has a quarter of the limit
	l.queuedRoundTrips = max(l.queuedRoundTrips, int64(queued/m.inflightLimit()))
	m.checkWait(now, max(since, l.creditWithheldAt), 2+l.queuedRoundTrips)
}

// checkEchoWait checks the oldest heartbeat without an echo. Heartbeats are the only evidence about
// a peer that gets no more traffic because it is late.
func (m *Machine) checkEchoWait(now int64) {
	since := m.failureDetector.firstUnechoedAt
	if since == 0 {
		return
	}

	// The echo may wait for the peer's next heartbeat. A late peer does not get that margin, so
	// that its state does not flap.
	if m.Punctuality(now) != Late {
		since += int64(heartbeatInterval)
	}
	m.checkWait(now, since, 2)
}
