package link

import "encoding/binary"

// phase is how far a connection's handshake is.
type phase uint8

const (
	awaitHello  phase = iota // accepted: the other end speaks first
	awaitAnswer              // dialed: our hello is out
	awaitProof               // accepted: our hello and proof are out
	awaitState               // dialed and accepted by us; the other end has yet to
	open
)

// conn is one connection. Until it is the current one it has changed nothing but itself.
type conn struct {
	id     uint64
	dialed bool
	relay  bool // a virtual connection
	phase  phase
	since  int64 // InUp
	asked  int64 // when our last handshake frame left: a first round trip time

	ours   []byte // hello bodies: the proofs are over them
	theirs []byte
	us     hello
	peer   hello

	version    uint8
	generation uint64 // 1 + the highest that either end had accepted when it said hello
	bySmaller  bool   // dialed by the smaller name
}

// onUp begins a handshake.
func (m *Machine) onUp(in *Input, out []Effect) []Effect {
	switch {
	case in.Dialed && in.Relay:
		m.relayPath.out = false
	case in.Dialed:
		m.dial.active = false
	}
	if m.conns.cur != nil && m.conns.cur.id == in.Conn || in.Conn == m.conns.stale && m.conns.stale != 0 {
		return out
	}
	m.conns.dropPending(in.Conn)
	if len(m.conns.pending) == pendingMax {
		out = m.conns.evictPending(out)
	}
	c := &conn{id: in.Conn, dialed: in.Dialed, relay: in.Relay, since: in.Now, bySmaller: in.Dialed == (m.cfg.Self < m.cfg.Peer)}
	m.conns.pending = append(m.conns.pending, c)
	if !in.Dialed {
		return out
	}
	c.phase = awaitAnswer
	m.introduce(c, in.Now)
	return m.write(c, append([]byte{0, kindHello}, c.ours...), out)
}

// introduce makes our hello for c.
func (m *Machine) introduce(c *conn, now int64) {
	c.us = hello{
		min: m.cfg.VersionMin, max: m.cfg.VersionMax, cluster: m.cfg.Cluster, name: m.cfg.Self,
		life: m.cfg.Life, have: m.conns.generation,
	}
	if m.cfg.Relay {
		c.us.features |= featureRelay
	}
	if m.cfg.Detach {
		c.us.features |= featureDetach
	}
	c.us.challenge = binary.BigEndian.AppendUint64(nil, m.cfg.Nonce())
	c.us.challenge = binary.BigEndian.AppendUint64(c.us.challenge, m.cfg.Nonce())
	c.ours = appendHello(nil, &c.us)
	c.asked = now
}

func (m *Machine) write(c *conn, frame []byte, out []Effect) []Effect {
	return append(out, Effect{Kind: FxWrite, Conn: c.id, Bytes: frame})
}

// attemptFailed plans what follows a handshake that came to nothing.
func (m *Machine) attemptFailed(c *conn, now int64) {
	switch {
	case c.dialed && c.relay:
		m.relayPathFailed(now)
	case c.dialed:
		m.dialFailed(now)
	}
}

// handshakeLimit is how long the handshake of c may take.
func (m *Machine) handshakeLimit(c *conn) int64 {
	if c.relay {
		return int64(relayPathMax) + m.patience()
	}
	return int64(handshakeMax) + m.patience()
}

// onDown takes the end of a connection, or of a dial.
func (m *Machine) onDown(in *Input, out []Effect) []Effect {
	switch {
	case m.conns.cur != nil && m.conns.cur.id == in.Conn:
		return m.pathLost(in.Now, out)
	case in.Conn != 0 && m.conns.stale == in.Conn:
		m.conns.stale = 0
	case m.conns.findPending(in.Conn) != nil:
		m.attemptFailed(m.conns.findPending(in.Conn), in.Now)
		m.conns.dropPending(in.Conn)
	case in.Conn == 0 && in.Relay:
		m.noRelayPath(in.Now)
	case m.dial.active && (in.Conn == 0 || in.Refused):
		m.dial.active = false
		m.dialFailed(in.Now)
		if in.Refused && m.state == Suspect && !m.callsFailed { // whatever a neighbour that is being asked may find
			out = m.failCalls(in.Now, out)
		}
	}
	return out
}

// onBytes takes one link frame.
func (m *Machine) onBytes(in *Input, out []Effect) []Effect {
	b := in.Bytes
	if c := m.conns.cur; c != nil && c.id == in.Conn {
		return m.onCurrent(in.Now, c, b, out)
	}
	c := m.conns.findPending(in.Conn)
	if c == nil {
		return out // closed by us; its last frames are late
	}
	if len(b) < 2 {
		return m.refuse(in.Now, c, refuseProtocol, out)
	}
	switch kind, body := b[1], b[2:]; {
	case kind == kindRefuse:
		return m.onRefuse(in.Now, c, body, out)
	case kind == kindHello && c.phase == awaitHello:
		return m.onHello(in.Now, c, body, out)
	case kind == kindAnswer && c.phase == awaitAnswer:
		return m.onAnswer(in.Now, c, body, out)
	case kind == kindProof && c.phase == awaitProof:
		return m.onProof(in.Now, c, body, out)
	default:
		return m.refuse(in.Now, c, refuseProtocol, out)
	}
}

// onCurrent takes a frame of the current connection.
func (m *Machine) onCurrent(now int64, c *conn, b []byte, out []Effect) []Effect {
	m.liveness.heard = now
	fault := "frame of an unknown kind or version"
	switch {
	case len(b) >= 2 && c.phase == open && b[1] == kindBatch && b[0] == c.version:
		if m.state == Suspect && !m.liveness.unheard {
			out = m.recovered(out)
		}
		m.stats.BytesIn += uint64(len(b))
		out, fault = m.onBatch(now, b[2:], out)
		if fault == "" && m.peer.byeSeen {
			return m.peerLeft(now, out)
		}
	case len(b) >= 2 && c.phase == awaitState && b[1] == kindState && b[0] == c.version:
		s, ok := readState(b[2:])
		fault = "malformed lane state"
		if ok {
			return m.opened(now, c, &s, out)
		}
	case len(b) >= 2 && b[1] == kindRefuse:
		out = m.onRefuse(now, c, b[2:], out)
		return m.pathLost(now, out)
	}
	if fault == stopped {
		return m.stoppedTooLong(now, out)
	}
	if fault != "" {
		m.stats.Faults++
		out = append(out, Effect{Kind: FxClose, Conn: c.id, Text: "protocol violation: " + fault})
		return m.pathLost(now, out)
	}
	return out
}
