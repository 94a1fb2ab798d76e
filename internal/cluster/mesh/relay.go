package mesh

import (
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// When two nodes cannot connect directly, their link is relayed by a node that both can reach.

// relayOutboxDivisor limits relayed frames to this fraction (one half) of a connection's outbox. At
// the same fill level, this node's own frames start to wait in the link's window.
const relayOutboxDivisor = 2

// isRelayedConn reports whether a connection leads through a neighbour.
func isRelayedConn(conn uint64) bool { return conn&link.VirtualConn != 0 }

func (m *Mesh) resetRelay() {
	m.relayPaths = link.NewRelayPaths(m.config.Name, m.config.NewRelaySeed())
	m.neighbourAnnouncement = neighbourAnnouncement{}
}

// canRelay reports whether the connection to the peer has capacity for a relayed frame.
func (p *Peer) canRelay(size int) bool {
	queued := p.mesh.loop.Queued(p.path.conn)
	return p.path.conn != 0 && (queued == 0 || queued+size <= p.mesh.config.OutboxBytes/relayOutboxDivisor)
}

// feedLinks passes the output of link.RelayPaths to the links. Relayed frames bypass the window of
// the relaying link.
func (m *Mesh) feedLinks(feeds []link.Feed) {
	for i := range feeds {
		p := m.peersByName[feeds[i].Peer]
		if p == nil {
			continue
		}

		in := feeds[i].In
		in.Bytes = p.driver.CloneIfBusy(in.Bytes)
		if in.Kind != link.InRelay {
			p.feedLink(in)
			continue
		}
		in.Now = m.loop.Now()
		p.driver.Feed(in)
	}
}

// useConn records the connection on which the link now sends and receives.
func (p *Peer) useConn(conn uint64) {
	m := p.mesh
	p.contact.recordConnection(p.link.PeerIncarnation())

	p.path.conn = 0
	p.path.relayPeer = nil
	if isRelayedConn(conn) {
		p.path.transportKind = "relay"
		p.path.relayPeer = m.peersByName[m.relayPaths.Via(conn)]
	} else {
		p.path.conn = transport.ConnID(conn)
		if c := m.conns.connsBySlot[p.path.conn.Slot()]; c != nil && c.peer == p {
			p.path.transportKind = c.transportKind
			p.path.segmentLimit = c.segmentLimit
		}
		m.loop.SetLimit(p.path.conn, link.MaxFrame)
	}

	p.connectAttempt.activeUntil = 0
}

func (p *Peer) pathUp(conn uint64) {
	m := p.mesh
	p.useConn(conn)
	p.neighbours.cacheValid = false
	m.neighboursChanged()
	m.feedLinks(m.relayPaths.Up(p.name, conn, nil))
}

// pathLost handles the loss of the link's path to the peer. It ends the other links' paths that
// this peer was relaying.
func (p *Peer) pathLost() {
	m := p.mesh
	m.neighboursChanged()
	if !p.link.Relayed() {
		p.path.relayPeer = nil
	}
	m.feedLinks(m.relayPaths.End(p.name, nil))
}

// onNeighbours stores the peer's list of neighbours, and notifies the links that may be looking for
// a relay.
func (p *Peer) onNeighbours(list []byte) {
	p.mesh.relayPaths.Near(p.name, list)
	p.neighbours.cacheValid = false
	for other := range p.mesh.peers {
		if other != p && other.State() == link.Suspect {
			other.feedLink(link.Input{Kind: link.InNeighbours})
		}
	}
}
