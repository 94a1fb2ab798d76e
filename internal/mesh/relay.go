package mesh

import (
	"bytes"
	"time"

	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

const (
	// neighboursInterval is how often the round-trip times to the neighbours are announced. A change in who they are is
	// announced at once.
	neighboursInterval = int64(2 * time.Second)
	// relayShare divides a connection's outbox: above that part it takes no relayed frames. This node's own frames
	// start to wait in their window at the same level.
	relayShare = 2
)

// relay is the state of relaying: links whose direct path is down lead through a common neighbour.
type relay struct {
	paths      *link.RelayPaths
	neighbours []byte // as last announced
	changed    bool   // a path has come up or failed since
	announceAt int64
}

// isVirtual reports whether a connection leads through a neighbour.
func isVirtual(conn uint64) bool { return conn&link.VirtualConn != 0 }

func (m *Mesh) resetRelay() {
	m.relay.paths, m.relay.neighbours = link.NewRelayPaths(m.config.Name, m.config.Seed()), nil
}

// canRelay reports whether the connection to the peer has room for a relayed frame.
func (p *Peer) canRelay(size int) bool {
	queued := p.mesh.loop.Queued(p.path.conn)
	return p.path.conn != 0 && (queued == 0 || queued+size <= p.mesh.config.OutboxBytes/relayShare)
}

// carry feeds the links what relaying has produced. Relayed frames bypass the window of the link that carries them.
func (m *Mesh) carry(feeds []link.Feed) {
	for i := range feeds {
		p := m.byName[feeds[i].Peer]
		if p == nil {
			continue
		}
		in := feeds[i].In
		if in.Bytes = p.driver.Retain(in.Bytes); in.Kind != link.InRelay {
			p.feed(in)
			continue
		}
		in.Now = m.loop.Now()
		p.driver.Feed(in)
	}
}

func (p *Peer) pathUp(conn uint64) {
	m := p.mesh
	p.path.conn, p.path.via = 0, nil
	if isVirtual(conn) {
		p.path.kind, p.path.via = "relay", m.byName[m.relay.paths.Via(conn)]
	} else {
		p.path.conn = transport.ConnID(conn)
		if c := m.conns.bySlot[p.path.conn.Slot()]; c != nil && c.peer == p {
			p.path.kind = c.kind
		}
		m.loop.SetLimit(p.path.conn, link.MaxFrame)
	}
	m.relay.changed = true
	m.carry(m.relay.paths.Up(p.name, conn, nil))
}

// pathLost ends the paths that the peer was relaying.
func (p *Peer) pathLost() {
	m := p.mesh
	m.relay.changed = true
	if !p.link.Relayed() {
		p.path.via = nil
	}
	m.carry(m.relay.paths.End(p.name, nil))
}

// Neighbours returns the nodes that the peer reaches directly, if it has announced them.
func (p *Peer) Neighbours() (names []string, known bool) {
	return p.mesh.relay.paths.Neighbours(p.name)
}

// NeighboursDue reports whether AnnounceNeighbours has to be called.
func (m *Mesh) NeighboursDue(now int64) bool { return m.relay.changed || now >= m.relay.announceAt }

// AnnounceNeighbours tells the peers which nodes this one reaches directly, if that has changed.
func (m *Mesh) AnnounceNeighbours(now int64) {
	r := &m.relay
	urgent := r.changed
	r.changed, r.announceAt = false, now+neighboursInterval
	list := r.paths.List(nil)
	if bytes.Equal(list, r.neighbours) {
		return
	}
	r.neighbours = list
	for p := range m.peers {
		p.link.SetNeighbours(list, urgent)
		p.fed = p.fed || urgent
	}
}
