package link

import (
	"crypto/hmac"

	"github.com/tinylib/msgp/msgp"
)

// unfit says what speaks against the other end of c, as far as its hello tells; 0 if nothing.
func (m *Machine) unfit(c *conn) refusal {
	p := &c.peer
	switch {
	case p.name == m.cfg.Self && p.life == m.cfg.Life:
		return refuseSelf
	case p.name == m.cfg.Self:
		return refuseName
	case p.name != m.cfg.Peer:
		return refusePeer
	case p.cluster != m.cfg.Cluster:
		return refuseCluster
	case p.max < m.cfg.VersionMin || m.cfg.VersionMax < p.min:
		return refuseVersion
	case m.retiring:
		return refuseLeaving
	}
	return 0
}

// meet takes the other end's hello, and what follows from both.
func (m *Machine) meet(c *conn, body []byte) refusal {
	c.theirs = append([]byte(nil), body...)
	p, ok := readHello(c.theirs)
	if !ok {
		return refuseProtocol
	}
	c.peer = p
	c.version = min(p.max, m.cfg.VersionMax)
	return m.unfit(c)
}

// onHello answers a dialer.
func (m *Machine) onHello(now int64, c *conn, body []byte, out []Effect) []Effect {
	why := m.meet(c, body)
	m.introduce(c, now)
	if why != 0 {
		return m.refuse(now, c, why, out)
	}
	c.generation = max(c.peer.have, c.us.have) + 1
	c.phase = awaitProof
	f := msgp.AppendArrayHeader([]byte{0, kindAnswer}, 2)
	f = msgp.AppendBytes(f, c.ours)
	f = msgp.AppendBytes(f, proof(m.cfg.Key, roleAcceptor, c.theirs, c.ours))
	return m.write(c, f, out)
}

// onAnswer checks the acceptor's proof, gives ours, and makes c the current connection.
func (m *Machine) onAnswer(now int64, c *conn, body []byte, out []Effect) []Effect {
	r := reader{b: body}
	n := r.array()
	theirs, shown := r.bytes(len(body)), r.bytes(64)
	if r.bad || n < 2 {
		return m.refuse(now, c, refuseProtocol, out)
	}
	if why := m.meet(c, theirs); why != 0 {
		return m.refuse(now, c, why, out)
	}
	key, ok := m.keyOf(shown, roleAcceptor, c.ours, c.theirs)
	if !ok {
		return m.refuse(now, c, refuseKey, out)
	}
	c.generation = max(c.peer.have, c.us.have) + 1
	if out, ok = m.adopt(now, c, out); !ok {
		return out
	}
	c.phase = awaitState
	f := msgp.AppendArrayHeader([]byte{c.version, kindProof}, 2)
	f = msgp.AppendBytes(f, proof(key, roleDialer, c.ours, c.theirs))
	f = msgp.AppendBytes(f, m.appendOurState(nil))
	return m.write(c, f, out)
}

// onProof checks the dialer's proof and makes c the current connection.
func (m *Machine) onProof(now int64, c *conn, body []byte, out []Effect) []Effect {
	r := reader{b: body}
	n := r.array()
	shown, st := r.bytes(64), r.bytes(len(body))
	if r.bad || n < 2 {
		return m.refuse(now, c, refuseProtocol, out)
	}
	if _, ok := m.keyOf(shown, roleDialer, c.theirs, c.ours); !ok {
		return m.refuse(now, c, refuseKey, out)
	}
	s, ok := readState(st)
	if !ok {
		return m.refuse(now, c, refuseProtocol, out)
	}
	out, ok = m.adopt(now, c, out)
	if !ok {
		return out
	}
	out = m.write(c, m.appendOurState([]byte{c.version, kindState}), out)
	return m.opened(now, c, &s, out)
}

// keyOf finds the key by which the other end has proven itself. The dialer answers with the same one: the
// acceptor knows it, whatever others they do not share yet.
func (m *Machine) keyOf(shown []byte, role string, dialer, acceptor []byte) (key []byte, ok bool) {
	if hmac.Equal(shown, proof(m.cfg.Key, role, dialer, acceptor)) {
		return m.cfg.Key, true
	}
	for _, key := range m.cfg.Accepted {
		if hmac.Equal(shown, proof(key, role, dialer, acceptor)) {
			return key, true
		}
	}
	return nil, false
}

// SetKeys replaces Config.Key and Config.Accepted for future handshakes. It retains the slices.
func (m *Machine) SetKeys(key []byte, accepted [][]byte) { m.cfg.Key, m.cfg.Accepted = key, accepted }

// adopt makes c, whose other end is proven, the current connection: from now on only its bytes are read.
func (m *Machine) adopt(now int64, c *conn, out []Effect) ([]Effect, bool) {
	cur, sameLife := m.conns.cur, c.peer.life == m.peer.life
	switch {
	case m.retiring:
		return m.refuse(now, c, refuseLeaving, out), false
	case c.peer.life.less(m.peer.life):
		return m.refuse(now, c, refuseLife, out), false
	case sameLife && cur != nil && cur.generation == c.generation && !m.conns.outranks(c):
		m.stats.Rivals++
		return m.refuse(now, c, refuseSuperseded, out), false
	case sameLife && (!m.conns.outranks(c) || c.dialed && c.relay && m.state == Up && !cur.relay):
		return m.refuse(now, c, refuseSuperseded, out), false
	}
	m.conns.dropPending(c.id)
	out = m.attachAll(now, out)
	if cur != nil {
		m.stats.Superseded++
		if cur.dialed != c.dialed && cur.phase != open || cur.generation == c.generation {
			m.stats.Rivals++
		}
		out = m.conns.closeStale(superseded, out)
		m.conns.stale = cur.id
	}
	m.conns.cur, m.conns.generation, m.conns.bySmaller = c, c.generation, c.bySmaller
	m.liveness.newConn(now)
	m.stalls.outdatedBefore = 0
	m.stalls.relayedAt = 0
	m.heartbeat.sentAt, m.heartbeat.replyDue, m.nearSent = now, false, false
	m.rtt.newConn(now-c.asked, c.relay)
	return m.meetLife(c.peer.life, out), true
}

// refuse tells the other end why, and closes.
func (m *Machine) refuse(now int64, c *conn, why refusal, out []Effect) []Effect {
	us := hello{name: m.cfg.Self, cluster: m.cfg.Cluster, min: m.cfg.VersionMin, max: m.cfg.VersionMax}
	text := refusalText(why, &us, &c.peer)
	m.conns.dropPending(c.id)
	if why != refuseSuperseded {
		m.stats.Refused++
		m.dial.refused = m.dial.refused || c.dialed
	}
	m.attemptFailed(c, now)
	var newest Life
	if why == refuseLife {
		newest = m.peer.life
	}
	out = m.write(c, appendRefuse(nil, why, text, newest), out)
	return append(out, Effect{Kind: FxClose, Conn: c.id, Text: text})
}

// onRefuse takes the other end's reason. The same reason is reported at most once a minute. But if the other
// end knows a newer life of ours, that is reported each time, because only a higher epoch gets us in again.
func (m *Machine) onRefuse(now int64, c *conn, body []byte, out []Effect) []Effect {
	why, text, newest, ok := readRefuse(body)
	m.conns.dropPending(c.id)
	if ok && why != refuseSuperseded {
		m.dial.refused = m.dial.refused || c.dialed
		last, ago := m.dial.lastRefusal, now-m.dial.lastRefusalAt
		if last == "" || ago >= int64(refusalEvery) || text != last && ago >= int64(refusalAny) {
			m.dial.lastRefusal, m.dial.lastRefusalAt = text, now
			out = append(out, Effect{Kind: FxRefused, Conn: c.id, Text: text})
		}
	}
	if why == refuseLife && c.phase == awaitState && m.cfg.Life.less(newest) { // the other end has proven who it is
		out = append(out, Effect{Kind: FxOutlived, Life: newest})
	}
	m.attemptFailed(c, now)
	return append(out, Effect{Kind: FxClose, Conn: c.id, Text: "refused: " + text})
}
