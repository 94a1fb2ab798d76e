package link

// Heartbeats share a connection with data, so on a slow path they arrive as late as the data ahead
// of them. Neither end may take that delay for a failure:
//
//   - The receiving end counts every byte as a sign of life, even if its frame is incomplete. It
//     also expects the echoes of its heartbeats later, by as much as the incoming stream lags.
//   - The sending end gets no timely echo either. The receiving end therefore adds itemReceiving to
//     its heartbeats, which confirms that bytes still arrive.
//
// Neither rule moves a deadline beyond the silence timeout after the last byte, so a dead peer is
// detected as before.

const (
	// slowFrameTime is how long a frame must take to arrive before it counts as traffic.
	slowFrameTime = heartbeatInterval / 2
	// minReportedLag is the lag of the incoming stream from which heartbeats are accompanied by
	// itemReceiving.
	minReportedLag = heartbeatInterval / 4
)

// inputLag holds the observations that show how far the incoming stream is behind its sender.
type inputLag struct {
	frameStartedAt int64 // when the first bytes of the incomplete frame arrived, or 0
	lastDataAt     int64 // when records, or bytes of a slow frame, last arrived
	heartbeatDelay int64 // how much longer than usual the last heartbeat took to arrive
}

// Receiving records that bytes have arrived on a connection, before InBytes delivers the frames
// that they complete, if any. The caller flushes the machine afterwards.
func (m *Machine) Receiving(now int64, conn uint64) {
	if !m.conns.isOpen() || m.conns.current.id != conn {
		return
	}

	d := &m.failureDetector
	d.recordInput(now)
	switch {
	case d.inputLag.frameStartedAt == 0:
		d.inputLag.frameStartedAt = now
	case now-d.inputLag.frameStartedAt >= int64(slowFrameTime):
		d.inputLag.lastDataAt = now
		m.activity.lastTrafficAt = now
		m.heartbeat.nextDueAt = min(m.heartbeat.nextDueAt, max(m.heartbeat.sentAt+int64(heartbeatInterval), now))
	}
}

// measureHeartbeatDelay updates inputLag.heartbeatDelay from the peer's timestamp in a new
// heartbeat. The delay grows by as much as the heartbeats arrive further apart than they were sent.
// It also decays slowly, because clocks drift.
func (m *Machine) measureHeartbeatDelay(now, timestamp int64) {
	l := &m.failureDetector.inputLag
	h := &m.heartbeat
	if h.peerTimestamp != 0 {
		elapsed := now - h.peerHeartbeatAt
		l.heartbeatDelay = min(max(l.heartbeatDelay+elapsed-elapsed/256-(timestamp-h.peerTimestamp), 0),
			now-m.conns.current.startedAt)
	}
}

// incomingLag returns how long the peer's heartbeats currently wait behind its data.
func (m *Machine) incomingLag() int64 {
	l := &m.failureDetector.inputLag
	overdue := l.lastDataAt - m.heartbeat.peerHeartbeatAt - int64(heartbeatInterval)
	return l.heartbeatDelay + max(overdue, 0)
}

// echoExpectedSince returns the time since which the echo of a heartbeat could have arrived. At
// least one heartbeat must be without an echo.
func (m *Machine) echoExpectedSince() int64 {
	d := &m.failureDetector
	if d.awaitingEcho { // after an outage, old heartbeats arrive late too, but prove nothing
		return d.firstUnechoedAt
	}
	return max(min(d.firstUnechoedAt+m.incomingLag(), d.lastReceivedAt), d.firstUnechoedAt)
}

// appendReceiving appends itemReceiving if the incoming stream lags, and data has arrived since the
// last heartbeat.
func (m *Machine) appendReceiving(w []byte) []byte {
	if m.failureDetector.inputLag.lastDataAt <= m.heartbeat.sentAt || m.incomingLag() < int64(minReportedLag) {
		return w
	}
	return appendItem(w, itemReceiving, func(w []byte) []byte { return w })
}

// onPeerReceiving handles itemReceiving. The path to the peer works, so only the newest heartbeat
// still needs an echo.
func (d *failureDetector) onPeerReceiving() {
	if d.firstUnechoedAt != 0 {
		d.firstUnechoedAt = max(d.firstUnechoedAt, d.lastUnechoedAt)
	}
}
