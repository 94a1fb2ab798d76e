package link

// timers does what is due. All of it is also what deadline knows of.
func (m *Machine) timers(now int64, out []Effect) []Effect {
	m.expirePatience(now)
	for i := 0; i < len(m.conns.pending); {
		c := m.conns.pending[i]
		if now-c.since < m.handshakeLimit(c) {
			i++
			continue
		}
		out = m.giveUpHandshake(now, c, out)
	}
	if c := m.conns.cur; c != nil && c.phase != open && now-c.since >= m.handshakeLimit(c) {
		out = append(out, Effect{Kind: FxClose, Conn: c.id, Text: "handshake timed out"})
		out = m.pathLost(now, out)
	}
	if m.dial.active && now >= m.dial.deadline {
		m.dial.active = false
		m.dialFailed(now)
	}
	if m.relayPath.out && now >= m.relayPath.end {
		m.relayPath.out = false
		m.relayPathFailed(now)
	}
	if at := m.silentUntil(); m.state == Up && at != 0 && now >= at {
		m.liveness.unheard = m.rests() // until it tells of a question: bytes alone may come from a path of one way
		out = m.becomeSuspect(now, out)
	}
	if at := m.echoDeadline(); m.state == Up && at != 0 && now >= at {
		out = m.notHeard(now, out) // what still comes are repetitions of a stream whose acknowledgements are lost
	}
	if since := m.noPathSince; since != 0 {
		if !m.callsFailed && now-since >= int64(m.cfg.CallGrace) {
			out = m.failCalls(now, out)
		}
		if now-since >= int64(m.cfg.DownAfter) {
			out = m.giveUp(now, "no path for too long", out)
		}
	}
	return m.in.releaseDue(now, out)
}

// echoDeadline is when a peer that has told of none of our later heartbeats does not hear us, 0 if it has told
// of all, or is silent. It tells of each with its own next one.
func (m *Machine) echoDeadline() int64 {
	if m.liveness.firstUnechoed == 0 || m.rests() && m.liveness.heard <= m.liveness.firstUnechoed {
		return 0
	}
	return max(m.liveness.firstUnechoed+m.rtt.unheardTime()+m.patience(), m.liveness.graceUntil)
}

func (m *Machine) giveUpHandshake(now int64, c *conn, out []Effect) []Effect {
	m.conns.dropPending(c.id)
	m.attemptFailed(c, now)
	return append(out, Effect{Kind: FxClose, Conn: c.id, Text: "handshake timed out"})
}

// deadline is when timers or flush have something to do next; 0: never.
func (m *Machine) deadline(now int64) (at int64) {
	for _, c := range m.conns.pending {
		at = earlier(at, c.since+m.handshakeLimit(c))
	}
	if c := m.conns.cur; c != nil && c.phase != open {
		at = earlier(at, c.since+m.handshakeLimit(c))
	} else if c != nil {
		at = earlier(at, m.heartbeat.next)
		if m.in.acks.bytes > 0 {
			at = earlier(at, m.in.acks.since+int64(m.cfg.AckDelay))
		}
		if m.retiring {
			at = earlier(at, m.retireEnd)
		}
	}
	if m.dial.active {
		at = earlier(at, m.dial.deadline)
	}
	if m.state == Up {
		at = earlier(earlier(at, m.silentUntil()), m.echoDeadline())
	}
	if since := m.noPathSince; since != 0 {
		if !m.callsFailed {
			at = earlier(at, since+int64(m.cfg.CallGrace))
		}
		at = earlier(at, since+int64(m.cfg.DownAfter))
	}
	if m.mayDial() && m.wantsPath(max(m.dial.notBefore, now)) {
		at = earlier(at, m.dial.notBefore)
	}
	if m.relayPath.out {
		at = earlier(at, m.relayPath.end)
	}
	if m.mayRelay() && m.wantsPath(max(m.relayPath.at, now)) {
		at = earlier(at, m.relayPath.at)
	}
	return earlier(at, m.in.holdDeadline())
}

// earlier is the earlier of two times, where 0 is never.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
