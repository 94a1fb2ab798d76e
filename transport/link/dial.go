package link

import "slices"

// dialState schedules direct dials. At most one is outstanding, besides those that InRedial has
// given up.
type dialState struct {
	inProgress          bool  // set while an FxDial awaits its InUp or InDown
	deadline            int64 // when the outstanding dial times out
	notBefore           int64 // the earliest time for the next dial
	consecutiveFailures int   // consecutive failed dials
	// handshakeRefused is set after a rejected handshake. Dials are then rare, because only an
	// operator can fix the cause.
	handshakeRefused  bool
	suspectedAt       int64 // the start of the latest outage
	dialOnDemandUntil int64 // a peer that is down is dialed until this time, because there were frames for it

	// stalledConns counts the direct connections that have carried nothing, since one last worked.
	stalledConns int

	lastRefusal   string // the text of the last FxRefused
	lastRefusalAt int64
}

// nextBackoffDelay counts a failure and returns the delay before the next dial. The delay doubles,
// up to maxEarlyRedialDelay early in an outage, and is lateRedialDelay later.
func (d *dialState) nextBackoffDelay() int64 {
	d.consecutiveFailures++
	switch {
	case d.handshakeRefused || d.consecutiveFailures > int(fastRedialPeriod/maxEarlyRedialDelay):
		return int64(lateRedialDelay)
	case d.consecutiveFailures < 6:
		return min(int64(maxEarlyRedialDelay), int64(minRedialDelay)<<(d.consecutiveFailures-1))
	}
	return int64(maxEarlyRedialDelay)
}

// resetBackoff resets the backoff when a direct connection opens.
func (d *dialState) resetBackoff() {
	d.consecutiveFailures = 0
	d.handshakeRefused = false
	d.inProgress = false
	d.lastRefusal = ""
}

// endUnansweredDial ends a dial that has opened no connection. Even small packets do not pass, so
// the size of the segments was not why earlier connections stalled.
func (d *dialState) endUnansweredDial() {
	d.inProgress = false
	d.stalledConns = 0
}

// retryAt schedules the next dial, and starts the backoff again.
func (d *dialState) retryAt(at int64) {
	d.notBefore = at
	d.consecutiveFailures = 0
	d.handshakeRefused = false
}

// planRedial schedules the first dial of an outage. It dials at once if the connection has closed
// or calls are in flight. Otherwise the connection is only silent and may recover. In that case the
// backoff delay of a recent outage still applies, and the node with the smaller name dials first.
func (m *Machine) planRedial(now int64) {
	d := &m.dial
	urgent := !m.conns.isOpen() || m.activity.callsInFlight
	if urgent || now-d.suspectedAt >= int64(fastRedialPeriod) {
		d.notBefore = now
		d.consecutiveFailures = 0
	}

	if !urgent && m.cfg.Self > m.cfg.Peer {
		d.notBefore = max(d.notBefore, now+int64(firstDialWait)+m.stallTolerance())
	}
	d.suspectedAt = now
}

// onRedial handles InRedial. An outstanding dial may have lost its first packet, which TCP repeats
// only after a second.
func (m *Machine) onRedial(now int64) {
	if m.state == Up || m.dial.handshakeRefused {
		return
	}

	m.dial.inProgress = false
	m.dial.retryAt(now)
	m.dial.dialOnDemandUntil = now + int64(dialOnDemandPeriod)
}

// IsConnecting reports whether a connection to the peer is in its handshake or on trial.
func (m *Machine) IsConnecting() bool {
	current := m.conns.current
	return len(m.conns.pendingConns) > 0 || (current != nil && current.phase != phaseEstablished) || m.OnTrial()
}

// isUpDirectly reports whether the link is up on a connection without a relay, so that it needs no
// new connection.
func (m *Machine) isUpDirectly() bool { return m.state == Up && m.conns.isOpen() && !m.Relayed() }

// isNeedlessDial reports whether this end has dialed c, but the link has found another path or is
// trying a more promising one. Replacing a direct connection would also interrupt the links that it
// relays. Only the dialer can decide this, because the acceptor may not have noticed a failure yet.
func (m *Machine) isNeedlessDial(c *conn) bool {
	if !c.isOutgoing {
		return false
	}

	// Another relayed path is no better than the one on trial, and would prolong the outage.
	if c.isRelayed && m.Relayed() && m.OnTrial() {
		return true
	}

	// New credentials need a new connection, but do not justify a relay.
	if c.isRelayed {
		return m.state == Up && !m.Relayed()
	}

	// A direct handshake is faster, so it would keep replacing a relayed path before that has
	// passed its trial.
	if m.trial.distrustsDirectPath() && m.isTryingRelay() {
		return true
	}
	return m.isUpDirectly() && !m.Reauthenticating()
}

// isTryingRelay reports whether a relayed connection is in its handshake or on trial.
func (m *Machine) isTryingRelay() bool {
	if m.Relayed() && (m.OnTrial() || m.conns.current.phase != phaseEstablished) {
		return true
	}
	return slices.ContainsFunc(m.conns.pendingConns, func(c *conn) bool { return c.isRelayed })
}

// abandonDials closes the handshakes that this end has begun, if the link has recovered without
// them.
func (m *Machine) abandonDials(out []Effect) []Effect {
	if !m.isUpDirectly() {
		return out
	}

	for _, c := range slices.Clone(m.conns.pendingConns) {
		if c.isOutgoing {
			m.conns.dropPending(c.id)
			out = append(out, Effect{Kind: FxClose, Conn: c.id, Text: "the link has recovered"})
		}
	}
	return out
}

// Yields reports whether the link waits for a handshake that the peer has begun, instead of dialing
// itself. The link waits only after one of the two processes has stalled. Handshakes are slow then,
// so both ends would nearly always complete one each, and one of the two would be wasted.
func (m *Machine) Yields() bool {
	return m.stallTolerance() > 0 && slices.ContainsFunc(m.conns.pendingConns, func(c *conn) bool {
		return !c.isOutgoing
	})
}

// mayDial reports whether a direct dial is possible now. needsConnection reports whether one is
// needed.
func (m *Machine) mayDial() bool {
	if !m.cfg.Dialer || m.dial.inProgress || m.shuttingDown || m.peer.hasShutDown {
		return false
	}
	if m.Yields() || m.OnTrial() {
		return false
	}

	for _, c := range m.conns.pendingConns {
		if c.isOutgoing && !c.isRelayed { // incoming connections do not count, or any process could prevent dialing
			return false
		}
	}

	if m.conns.current == nil || m.conns.current.isRelayed {
		return true
	}
	return m.conns.isOpen() && (m.state == Suspect || m.Reauthenticating())
}

func (m *Machine) needsConnection(now int64) bool {
	return m.peer.isAlive || m.noPathSince != 0 || now < m.dial.dialOnDemandUntil || m.Relayed() || m.Reauthenticating()
}

// maybeDial requests a direct connection if a dial is due, and a relayed one while the link has no
// working connection.
func (m *Machine) maybeDial(now int64, out []Effect) []Effect {
	return m.maybeRequestRelayPath(now, m.maybeDialDirectly(now, out))
}

func (m *Machine) maybeDialDirectly(now int64, out []Effect) []Effect {
	if now < m.dial.notBefore || !m.mayDial() || !m.needsConnection(now) {
		return out
	}

	m.dial.inProgress = true
	m.dial.deadline = now + int64(DialTimeout)
	return append(out, Effect{Kind: FxDial})
}

// onDialFailed schedules the next dial, with jitter. After a recent stall of either process, the
// dial may have failed because of overload and not because of the network, so the search for a
// relay is also delayed.
func (m *Machine) onDialFailed(now int64) {
	// The peer may be about to load the new credentials, so a refusal does not slow the dials down.
	if m.Reauthenticating() {
		m.dial.handshakeRefused = false
	}

	wait := m.dial.nextBackoffDelay()
	m.dial.notBefore = now + wait/2 + m.randomBelow(wait/2)
	if tolerance := m.stallTolerance(); tolerance > 0 && m.state != Suspect {
		m.relaySearch.notBefore = max(m.relaySearch.notBefore, now+2*tolerance)
	}
}

// randomBelow returns a random number in [0, n).
func (m *Machine) randomBelow(n int64) int64 { return int64(m.cfg.Nonce() % uint64(n)) }
