package link

import "time"

// A handshake proves only that small packets pass. A path that silently drops large ones (an MTU
// black hole) would complete one handshake after the other, and never deliver a record. So if
// records are waiting at either end, a new connection is on trial until some of them have arrived.
// A suspect link stays suspect meanwhile, and its outage continues.
//
// After a failed trial, the link dials with smaller TCP segments and looks for a relay.

const (
	// smallSegmentBytes fits, with all headers, into the smallest MTU that IPv6 allows.
	smallSegmentBytes = 1200
	// minSegmentBytes is the segment size that every IPv4 host must accept.
	minSegmentBytes = 536
	// stallsUntilMinSegments lets small segments fail twice, because the second failed connection
	// may be one that the peer has dialed with full ones.
	stallsUntilMinSegments = 3
	// failuresUntilReport is 2, because a single trial also fails when a partition begins during
	// it.
	failuresUntilReport = 2
	// youngConnAge is the age up to which a silent connection may have stalled like its
	// predecessor.
	youngConnAge = 10 * time.Second
)

// connTrial tracks whether the records that were waiting at the latest handshake make progress.
type connTrial struct {
	awaitsAck      bool    // the peer has not acknowledged any record since the handshake
	awaitedLanes   laneSet // the lanes with records of the peer, until one of these has arrived
	ackedBefore    uint64  // the total of acknowledged records at the handshake
	receivedBefore uint64  // the total of received records at the handshake
	startedAt      int64   // when the trial of the current connection began; 0 if it has ended

	failures        int   // the trials that have failed since records last made progress
	relayFailedLast bool  // the latest of them was that of a relayed connection
	outageSince     int64 // Machine.noPathSince at the first failed trial
	callsFailAt     int64 // replaces Config.CallGrace from the first trial of an outage on, unless 0
}

func (t *connTrial) awaitsProgress() bool { return t.awaitsAck || t.awaitedLanes != 0 }

// distrustsDirectPath reports whether a relayed path should be tried before the next direct one.
// They take turns, because the relay's own links may stall too.
func (t *connTrial) distrustsDirectPath() bool {
	return t.failures >= failuresUntilReport && !t.relayFailedLast
}

// OnTrial reports whether a suspect link has a new connection that has yet to deliver records.
func (m *Machine) OnTrial() bool { return m.state == Suspect && m.trial.startedAt != 0 }

// SegmentLimit returns the largest TCP segment that a new connection to the peer should use, or 0
// if there is no reason for a limit.
func (m *Machine) SegmentLimit() int { return m.SegmentLimitAfter(0) }

// SegmentLimitAfter is like SegmentLimit, but also counts connections that have stalled before the
// caller could report them with InUp.
func (m *Machine) SegmentLimitAfter(stalledDials int) int {
	switch stalls := m.dial.stalledConns + stalledDials; {
	case stalls >= stallsUntilMinSegments:
		return minSegmentBytes
	case stalls > 0:
		return smallSegmentBytes
	}
	return 0
}

// recordTotals returns numbers that grow with each acknowledged and each received record.
func (m *Machine) recordTotals() (acked, received uint64) {
	for i := range m.sendLanes {
		acked += m.sendLanes[i].firstUnackedRecord
		received += m.recvLanes[i].nextRecordNumber
	}
	return acked, received
}

// beginTrial notes which records are waiting, after the lanes have resumed from the peer's state.
func (m *Machine) beginTrial(now int64, peer *handshakeState) {
	t := &m.trial
	t.ackedBefore, t.receivedBefore = m.recordTotals()
	t.awaitsAck = m.hasUnackedRecords(laneSet(peer.stoppedLanesMask))
	t.awaitedLanes = 0
	for i := range peer.lanes {
		if peer.lanes[i].nextOutgoingRecord > m.recvLanes[i].nextRecordNumber {
			t.awaitedLanes |= 1 << i
		}
	}
	m.excuseStoppedInput()

	if !t.awaitsProgress() {
		m.passTrial()
		return
	}
	t.startedAt = now
}

// hasUnackedRecords reports whether records wait in a lane that the peer has not stopped.
func (m *Machine) hasUnackedRecords(stopped laneSet) bool {
	for i := range (^stopped.withoutControlLane()).forEach {
		if l := &m.sendLanes[i]; l.firstUnackedRecord < l.nextRecordNumber {
			return true
		}
	}
	return false
}

// excuseStoppedInput stops waiting for the peer's data lanes if this node has stopped them.
func (m *Machine) excuseStoppedInput() {
	if m.inputStopped {
		m.trial.awaitedLanes &^= fullLaneSet.withoutControlLane()
	}
}

// noteProgress stops waiting for each direction in which records have arrived, or need not arrive.
func (m *Machine) noteProgress() {
	t := &m.trial
	acked, received := m.recordTotals()

	var stopped laneSet
	for i := range m.sendLanes {
		if m.sendLanes[i].stoppedByPeer {
			stopped |= 1 << i
		}
	}
	if acked != t.ackedBefore || !m.hasUnackedRecords(stopped) {
		t.awaitsAck = false
	}

	// On a slow path, the first frame can take longer than the trial, but its bytes keep arriving.
	isReceiving := t.startedAt != 0 && m.failureDetector.inputLag.lastDataAt != 0
	if received != t.receivedBefore || isReceiving {
		t.awaitedLanes = 0
	}
	m.excuseStoppedInput()
}

// checkTrial brings the link up if the records have made progress on the current connection.
func (m *Machine) checkTrial(out []Effect) []Effect {
	if !m.conns.isOpen() {
		return out
	}

	m.noteProgress()
	if m.trial.awaitsProgress() {
		return out
	}

	m.passTrial()
	if m.state == Suspect && !m.failureDetector.awaitingEcho {
		out = m.recoverFromSuspect(out)
	}
	return out
}

func (m *Machine) passTrial() {
	m.trial = connTrial{callsFailAt: m.trial.callsFailAt}
	if !m.Relayed() {
		m.dial.stalledConns = 0
	}
}

// trialDeadline returns when the trial of a suspect link fails, or 0.
func (m *Machine) trialDeadline() int64 {
	if !m.OnTrial() {
		return 0
	}

	timeout := m.rttEstimator.silenceTimeout()
	// Only the dialer can limit the segments in both directions. After a failure, the acceptor must
	// dial before a peer that cannot do so dials again.
	if m.dial.stalledConns > 0 && !m.conns.current.isOutgoing {
		timeout -= timeout / 4
	}
	return m.trial.startedAt + timeout + m.stallTolerance()
}

// failTrial ends the trial of c, and schedules the next attempt. The connection stays open, and
// still brings the link up if the records arrive after all.
func (m *Machine) failTrial(now int64, c *conn, out []Effect) []Effect {
	m.trial.startedAt = 0
	out = m.countStalledConn(c, out)
	if !c.isRelayed {
		// The growing delay lets a relayed path win against the direct one, whose handshake is
		// faster.
		m.dial.consecutiveFailures = m.trial.failures - 1
		m.onDialFailed(now)
	}
	return out
}

// countStalledConn records that c has connected, but carried nothing.
func (m *Machine) countStalledConn(c *conn, out []Effect) []Effect {
	t := &m.trial
	if t.failures == 0 {
		t.outageSince = m.noPathSince
	}
	t.failures++
	t.relayFailedLast = c.isRelayed
	if !c.isRelayed {
		m.dial.stalledConns++
	}

	if t.failures >= failuresUntilReport {
		out = append(out, Effect{Kind: FxStalled})
	}
	return out
}

// endReplacedTrial evaluates the trial of a connection that the handshake of c has replaced. If the
// peer dials just before each local timeout, the link would otherwise never notice a failure.
func (m *Machine) endReplacedTrial(now int64, c *conn, out []Effect) []Effect {
	t := &m.trial
	if !t.awaitsProgress() {
		return out
	}

	m.noteProgress()
	if !t.awaitsProgress() {
		*t = connTrial{callsFailAt: t.callsFailAt}
		return out
	}
	if t.startedAt == 0 || now-t.startedAt < m.rttEstimator.silenceTimeout()/2 {
		return out
	}

	if m.state == Up {
		out = m.becomeSuspect(now, out)
	}
	return m.countStalledConn(c, out)
}

// staySuspectDuringTrial reports the new connection of a link that is not up yet. Calls that have
// not failed so far wait for the first trial of an outage, which takes a round trip if all is well.
func (m *Machine) staySuspectDuringTrial(now int64, c *conn, out []Effect) []Effect {
	if m.trial.callsFailAt == 0 {
		m.trial.callsFailAt = now + m.rttEstimator.silenceTimeout() + int64(m.cfg.CallGrace)
	}
	return append(out, Effect{Kind: FxTrial, Conn: c.id})
}

// callDeadline returns when the calls fail in the current outage.
func (m *Machine) callDeadline() int64 {
	return max(m.noPathSince+int64(m.cfg.CallGrace), m.trial.callsFailAt)
}

// noteSilentConn requests smaller segments if a new direct connection has fallen silent. Relay
// items and lists of neighbors can be large too, but they are not records, so no trial covers them.
func (m *Machine) noteSilentConn(now int64) {
	c := m.conns.current
	if m.conns.isOpen() && !c.isRelayed && now-c.startedAt < int64(youngConnAge) {
		m.dial.stalledConns = max(m.dial.stalledConns, 1)
	}
}
