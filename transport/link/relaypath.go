package link

import (
	"encoding/binary"
)

// relay path is the search for a path over a common neighbour, beside that for a direct one (dial.go).
type relayPath struct {
	out   bool // FxRelayPath is out
	end   int64
	at    int64 // not before
	tries int   // times that no neighbour was left
}

// Relays reports whether the peer can act as a relay: it is a live direct neighbor that supports
// relay items.
func (m *Machine) Relays() bool {
	c := m.conns.cur
	return m.state == Up && c != nil && c.phase == open && !c.relay && m.cfg.Relay && c.peer.features&featureRelay != 0
}

// Relayed reports whether the current path goes through a neighbor.
func (m *Machine) Relayed() bool { return m.conns.cur != nil && m.conns.cur.relay }

// mayRelay says whether to look for a path over a neighbour. If there never was a link, a direct dial has to
// fail first.
func (m *Machine) mayRelay() bool {
	if !m.cfg.Relay || m.retiring || m.peer.gone || m.relayPath.out || m.Yields() || m.Relayed() && m.conns.cur.phase != open {
		return false
	}
	for _, c := range m.conns.pending {
		if c.dialed && c.relay {
			return false
		}
	}
	return m.state == Suspect || m.conns.cur == nil && m.dial.failures > 0
}

func (m *Machine) maybeRelay(now int64, out []Effect) []Effect {
	if now < m.relayPath.at || !m.mayRelay() || !m.wantsPath(now) {
		return out
	}
	m.relayPath.out, m.relayPath.end = true, now+int64(relayPathMax)
	e := Effect{Kind: FxRelayPath}
	if m.Relayed() {
		e.Conn = m.conns.cur.id
	}
	return append(out, e)
}

// relayPathFailed: the next neighbour is tried at once.
func (m *Machine) relayPathFailed(now int64) { m.relayPath.at = now }

// noRelayPath: no neighbour is left. All are tried anew after a while.
func (m *Machine) noRelayPath(now int64) {
	m.relayPath.out = false
	m.relayPath.tries++
	wait := min(int64(relayPathMin)<<min(m.relayPath.tries-1, 8), int64(relayPathWaitMax))
	m.relayPath.at = now + wait/2 + m.random(wait/2)
}

// onQuiet learns for how long the peer has not heard us on this connection. A path that carries only one way
// is no path, and the end that is heard can learn of it only from the other end. Frames that lay unread while
// one of the two was late prove nothing.
func (m *Machine) onQuiet(now, quiet int64, out []Effect) []Effect {
	dead := m.rtt.unheardTime()
	switch {
	case m.liveness.unheard && quiet < dead:
		m.liveness.unheard = false
		if m.state == Suspect {
			out = m.recovered(out)
		}
	case m.state == Up && quiet >= dead+m.patience() && now >= m.liveness.graceUntil && now-m.conns.cur.since >= dead:
		out = m.notHeard(now, out)
	}
	return out
}

func (m *Machine) notHeard(now int64, out []Effect) []Effect {
	m.liveness.unheard = true
	m.stats.Unheard++
	return m.becomeSuspect(now, out)
}

// SetNeighbours sets the list of live direct neighbors (see [RelayPaths.List]) to send with the
// next heartbeat. Set soon if the neighbors have changed, not just their round-trip times, so that
// an idle link sends the list immediately. The machine retains list, which must not be modified
// afterwards.
func (m *Machine) SetNeighbours(list []byte, soon bool) {
	m.near, m.nearSent = list, false
	m.heartbeat.replyDue = m.heartbeat.replyDue || soon && m.activity.idle
}

func (m *Machine) appendNear(w []byte) []byte {
	if m.nearSent || m.near == nil || !m.Relays() {
		return w
	}
	m.nearSent = true
	w = append(w, itemNear)
	w = binary.AppendUvarint(w, uint64(len(m.near)))
	return append(w, m.near...)
}

// onRelayOut writes one relay item. It has no place in a lane: whatever becomes of it is the concern of the
// two ends.
func (m *Machine) onRelayOut(in *Input, out []Effect) []Effect {
	if !m.Relays() || len(in.Bytes) > relayItemMax {
		return out
	}
	w := append(m.relayBuf[:0], m.conns.cur.version, kindBatch, itemRelay)
	w = binary.AppendUvarint(w, uint64(len(in.Bytes)))
	w = append(w, in.Bytes...)
	m.relayBuf = w
	m.stats.RelayOut++
	m.stats.RelayBytesOut += uint64(len(in.Bytes))
	return m.write(m.conns.cur, w, out)
}

// onRelayIn takes a relay item. One hop is all there is: nothing is relayed over a relay.
func (m *Machine) onRelayIn(now int64, body []byte, out []Effect) ([]Effect, string) {
	switch {
	case !m.cfg.Relay:
		return out, ""
	case m.conns.cur.relay:
		return out, "relay item on a relayed connection"
	}
	m.stalls.relayedAt = now
	m.stats.RelayIn++
	m.stats.RelayBytesIn += uint64(len(body))
	return append(out, Effect{Kind: FxRelay, Bytes: body}), ""
}
