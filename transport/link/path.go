package link

import "time"

// inflight bounds what is written and not acknowledged: what the path takes within its own round trip. More
// would only queue somewhere between a publisher and a receiver that asks it to wait, and the receiver has to
// have room for all of it.
func (m *Machine) inflight() int {
	if m.Relayed() { // it lies in the queues of a neighbour, which cannot ask us to wait
		return min(inflightMin, m.cfg.Inflight)
	}
	return int(min(max(m.rtt.base/int64(time.Microsecond)*inflightRate, inflightMin), int64(m.cfg.Inflight)))
}

// pause is where a lane pauses its origins.
func (m *Machine) pause() int { return min(2*m.inflight(), m.cfg.Pause) }

func (m *Machine) windowBytes() (n int) {
	for i := 1; i <= m.cfg.Lanes; i++ {
		n += m.send[i].bytes
	}
	return n
}

// opened: both ends have accepted the connection and know each other's state.
func (m *Machine) opened(now int64, c *conn, s *state, out []Effect) []Effect {
	c.phase = open
	out = m.conns.closeStale(superseded, out)
	peerLost := m.resume(s)
	m.peer.version = s.version
	m.heartbeat.next, m.heartbeat.peerPing = now, 0
	m.activity.lastAt, m.in.acks.bytes = now, 0
	if c.relay {
		m.stats.RelayPaths++
	} else {
		m.dial.succeeded()
	}
	m.relayPath = relayPath{}
	lossless := !m.peer.fresh && !peerLost && !m.resetSinceUp
	if peerLost && !m.peer.fresh {
		m.voidCalls()
		out = append(out, Effect{Kind: FxLost, On: true})
	}
	m.peer.fresh, m.resetSinceUp, m.peer.resets = false, false, s.resets
	m.becomeUp()
	m.stats.Ups++
	if lossless {
		m.stats.Resumed++
	}
	out = append(out, Effect{Kind: FxUp, Conn: c.id, Life: m.peer.life, Version: m.peer.version, Resumed: lossless})
	return m.setStopped(s.stopped, out)
}

func (m *Machine) becomeUp() {
	m.state, m.noPathSince, m.callsFailed = Up, 0, false
}

// recovered: the path was silent for too long, but it lives.
func (m *Machine) recovered(out []Effect) []Effect {
	m.becomeUp()
	m.rtt.validFrom = m.liveness.heard
	m.stats.Ups++
	m.stats.Resumed++
	out = m.abandonDials(out)
	return append(out, Effect{Kind: FxUp, Conn: m.conns.cur.id, Life: m.peer.life, Version: m.peer.version, Resumed: true})
}

func (m *Machine) becomeSuspect(now int64, out []Effect) []Effect {
	out = m.attachAll(now, out)
	m.state, m.noPathSince, m.callsFailed = Suspect, now, false
	m.planRedial(now)
	m.relayPath.at, m.relayPath.tries = now, 0
	m.heartbeat.next = now // an end that is not heard learns so
	return append(out, Effect{Kind: FxSuspect})
}

// pathLost: the current connection is no more.
func (m *Machine) pathLost(now int64, out []Effect) []Effect {
	c := m.conns.cur
	handshake := c != nil && c.phase != open
	m.conns.cur, m.liveness.unheard = nil, false
	out = m.conns.closeStale(superseded, out)
	switch {
	case m.state == Up:
		out = m.becomeSuspect(now, out)
		if handshake {
			m.attemptFailed(c, now)
		}
	case handshake:
		m.attemptFailed(c, now)
	}
	return out
}

// failCalls ends the grace of calls: those that the peer may not have run become no-ops, so that none of them
// runs later. A connection that is silent may still have one in it, and would deliver it when the cut heals:
// it is given up. So is the one before it, which the other end reads until it has accepted the current one.
func (m *Machine) failCalls(now int64, out []Effect) []Effect {
	m.callsFailed = true
	written := m.voidCalls()
	const why = "calls on this connection have failed"
	if written {
		out = m.conns.closeStale(why, out)
	}
	if c := m.conns.cur; written && c != nil && c.phase == open {
		out = append(out, Effect{Kind: FxClose, Conn: c.id, On: true, Text: why})
		out = m.pathLost(now, out)
	}
	return append(out, Effect{Kind: FxCallsFail})
}

// voidCalls makes void the calls that the peer has not acknowledged. written says that one of them is on the
// connection already.
func (m *Machine) voidCalls() (written bool) {
	for i := 1; i < allLanes; i++ {
		n, w := m.send[i].voidCalls()
		m.stats.Cancelled += n
		written = written || w
	}
	return written
}

// giveUp is the lossy reset.
func (m *Machine) giveUp(now int64, why string, out []Effect) []Effect {
	out = m.in.releaseAll(m.attachAll(now, out))
	lost := m.dropAll()
	m.resets++
	m.resetSinceUp = true
	if m.conns.cur != nil {
		out = append(out, Effect{Kind: FxClose, Conn: m.conns.cur.id, On: true, Text: why})
		m.conns.cur = nil
	}
	out = m.conns.closeStale(superseded, out)
	m.state, m.noPathSince, m.callsFailed = Down, 0, true
	out = append(out, Effect{Kind: FxLost, Lost: lost})
	out = m.unpauseAll(out)
	return append(out, Effect{Kind: FxDown, Text: why})
}

// Abandon discards all unacknowledged frames and returns their number, which is an upper bound on
// the loss and is added to Stats.Lost. The Machine must not receive further input.
func (m *Machine) Abandon() (lost uint64) {
	m.attachAll(0, nil)
	return m.dropAll()
}

func (m *Machine) dropAll() (lost uint64) {
	for i := range m.send {
		lost += m.send[i].drop(&m.pool)
	}
	return lost
}

// peerLeft: the peer said that it stops for good.
func (m *Machine) peerLeft(now int64, out []Effect) []Effect {
	m.peer.gone, m.peer.byeSeen = true, false
	return m.giveUp(now, "the peer has shut down", out)
}

func (m *Machine) onMember(in *Input) {
	if in.Alive && !m.peer.alive {
		m.peer.gone, m.dial.refused, m.dial.failures = false, false, 0
		m.dial.notBefore = in.Now
		if m.state == Idle && m.cfg.Self > m.cfg.Peer {
			m.dial.notBefore += int64(firstDialWait) + m.random(int64(firstDialWait)) + 2*m.patience()
		}
	}
	m.peer.alive = in.Alive
}

// onReached notes how far our routing knows the peer's tables, and releases what waited for it.
func (m *Machine) onReached(in *Input, out []Effect) []Effect {
	if in.Life != (Life{}) && in.Life != m.peer.life {
		m.peer.nextLife, m.peer.nextReached = in.Life, in.Version
		return out
	}
	m.peer.reached = max(m.peer.reached, in.Version)
	for lane := range m.detached.receiving.each {
		if !m.recv[lane].hold.empty() {
			out = append(out, Effect{Kind: FxRelease, Lane: lane})
		}
	}
	return m.in.releaseDue(in.Now, out)
}

func (m *Machine) onRetire(now int64, out []Effect) []Effect {
	if m.retiring {
		return out
	}
	m.retiring, m.retireEnd = true, now+int64(retireMax)
	for _, c := range m.conns.pending {
		out = append(out, Effect{Kind: FxClose, Conn: c.id, Text: "leaving"})
	}
	m.conns.pending = nil
	return m.attachAll(now, out)
}

// leave says goodbye once everything is acknowledged, or the time for that is over.
func (m *Machine) leave(now int64, out []Effect) []Effect {
	up := m.conns.isOpen()
	if up && now < m.retireEnd {
		for i := range m.send {
			if l := &m.send[i]; l.acked < l.next {
				return out
			}
		}
	}
	if up {
		bye := appendItem([]byte{m.conns.cur.version, kindBatch}, itemBye, func(b []byte) []byte { return b })
		out = m.write(m.conns.cur, bye, out)
	}
	if m.conns.cur != nil {
		out = append(out, Effect{Kind: FxClose, Conn: m.conns.cur.id, Text: "leaving"})
	}
	out = m.conns.closeStale(superseded, out)
	m.dropAll()
	m.conns.cur, m.state, m.noPathSince = nil, Left, 0
	return out
}
