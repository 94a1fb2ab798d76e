package link

import "time"

// A stall is a period in which this process did not run, because of a busy CPU or a paused virtual
// machine. The link must not mistake a stall for a failure of the peer, and recovering from a stall
// must not add to the load that may have caused it.

const (
	// After a stall of at least minStallForTolerance, a link without calls in flight waits longer
	// before it suspects a silent peer. The extra time (the stall tolerance) is twice the stall, at
	// most maxStallTolerance, and applies for stallTolerancePeriod. SWIM's Lifeguard extension
	// calls this local health. Heartbeats announce the tolerance, and the peer adds it to its own,
	// because the peer cannot distinguish the next stall of this node from a failure.
	minStallForTolerance = 100 * time.Millisecond
	maxStallTolerance    = 4 * time.Second
	stallTolerancePeriod = 10 * time.Second

	// reasonSuspended is the reason for closing a connection that may contain calls which have
	// already failed at their callers.
	reasonSuspended = "this process was suspended for too long"
)

// Health is the record of a process's recent stalls: periods in which the process did not run, for
// example because of CPU overload. The zero value has none. See [Config.Health].
type Health struct {
	stallTolerance int64
	expiresAt      int64
}

// Note records a stall: the process could not handle its input for length nanoseconds. A [Machine]
// calls Note itself when a tick arrives late.
func (h *Health) Note(now, length int64) {
	if length < int64(minStallForTolerance) {
		return
	}

	h.expireStallTolerance(now)
	h.stallTolerance = max(h.stallTolerance, min(2*length, int64(maxStallTolerance)))
	h.expiresAt = now + int64(stallTolerancePeriod)
}

func (h *Health) expireStallTolerance(now int64) {
	if now >= h.expiresAt {
		h.stallTolerance = 0
	}
}

// stallHistory records the recent stalls of a link's two ends.
type stallHistory struct {
	peer Health // the peer's recent stalls, as reported in its latest heartbeat
	// longStallEndedAt is the time at which a stall ended that was long enough for the peer to fail
	// its calls, or 0. Until the peer echoes a heartbeat sent after that time, the connection may
	// still contain such failed calls.
	longStallEndedAt int64
	lastRelayItemAt  int64 // when the latest relay item arrived
}

// stallTolerance returns how much longer than the silence timeout the peer may be silent, because
// one of the two processes has recently stalled. It is 0 while calls are in flight.
func (m *Machine) stallTolerance() int64 {
	if m.activity.callsInFlight {
		return 0
	}
	return m.cfg.Health.stallTolerance + m.stallHistory.peer.stallTolerance
}

// expireStallTolerance resets the stall tolerance of each end whose last stall was at least
// stallTolerancePeriod ago.
func (m *Machine) expireStallTolerance(now int64) {
	m.cfg.Health.expireStallTolerance(now)
	m.stallHistory.peer.expireStallTolerance(now)
}

// detectStall checks whether the tick that FxWakeAt requested is late, which means that this
// process has stalled. The stall does not count as the peer's silence, because the peer's data may
// be waiting unread. After a long stall, detectStall may close the connection.
func (m *Machine) detectStall(now int64, out []Effect) []Effect {
	if m.wakeAt == 0 || now < m.wakeAt {
		return out
	}

	stallNanos := now - m.wakeAt
	m.wakeAt = 0
	if stallNanos <= int64(minStallDuration) {
		return out
	}

	m.rttEstimator.ignoreEchoesBefore = now
	m.failureDetector.subtractStallTime(now, stallNanos)
	if m.trial.startedAt != 0 {
		m.trial.startedAt = min(now, m.trial.startedAt+stallNanos)
	}
	m.cfg.Health.Note(now, stallNanos)
	m.backlog.lateness.onOwnStall(now, stallNanos)

	if m.conns.isOpen() && m.peerMayHaveFailedCalls(stallNanos) && !m.deferCloseUntilFirstCall(now, stallNanos) {
		out = m.closeAfterStall(now, out)
	}
	return out
}

// detectIdleStall detects a stall on an idle link, whose ticks are too rare for detectStall. It
// uses the peer's timestamp in the heartbeat v to estimate how long v waited unread. It reports
// whether the connection has to be closed.
func (m *Machine) detectIdleStall(now int64, v *heartbeatMsg) bool {
	delay := m.heartbeat.measureExtraDelay(now, v.timestamp)
	if !m.activity.isIdle || delay <= int64(minStallDuration) {
		return false
	}

	m.rttEstimator.ignoreEchoesBefore = now
	return v.wantsReply && m.peerMayHaveFailedCalls(delay) && !m.deferCloseUntilFirstCall(now, delay)
}

// peerMayHaveFailedCalls reports whether this process has stalled for so long (length nanoseconds)
// that the peer may have reported its calls to this node as failed.
func (m *Machine) peerMayHaveFailedCalls(length int64) bool {
	return length >= m.rttEstimator.silenceTimeout()+int64(m.cfg.CallGrace-heartbeatInterval)
}

// deferCloseUntilFirstCall leaves the connection open after a long stall, but makes onBatch close
// it as soon as a call arrives. The peer may already have reported that call as failed, so it must
// not run. On the next connection the peer resends its unacknowledged frames, without the failed
// calls.
//
// It returns false if calls could arrive unnoticed, on a detached lane or in a relay item.
func (m *Machine) deferCloseUntilFirstCall(now, length int64) bool {
	relaying := m.stallHistory.lastRelayItemAt != 0 &&
		now-length-m.stallHistory.lastRelayItemAt < int64(2*idleHeartbeatInterval)
	if relaying || m.detachedLanes.hasAny() {
		return false
	}

	m.stallHistory.longStallEndedAt = now
	m.heartbeat.nextDueAt = now
	return true
}

// hasCall reports whether a lane's records include a part of a call that has not been turned into a
// no-op.
func hasCall(records []byte) bool {
	for len(records) > 0 {
		flags, _, _, size, ok := readRecord(records)
		if !ok {
			return false
		}
		if flags&(flagCall|flagVoidedCall) == flagCall {
			return true
		}
		records = records[size:]
	}
	return false
}

// closeAfterStall closes the current connection without reading the rest of it.
func (m *Machine) closeAfterStall(now int64, out []Effect) []Effect {
	m.stats.Stopped++
	out = append(out, Effect{
		Kind: FxClose,
		Conn: m.conns.current.id,
		On:   true,
		Text: "this node was suspended for too long",
	})
	return m.onCurrentConnLost(now, out)
}
