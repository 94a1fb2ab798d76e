package mesh

import (
	"crypto/tls"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

const (
	// helloTimeout is how long an accepted connection may take to identify itself as a member.
	helloTimeout = int64(5 * time.Second)
	// maxHelloBytes bounds the frames of a handshake: two names, two proofs and a number for each
	// lane.
	maxHelloBytes = 4 << 10
	// maxUnidentifiedConns bounds the accepted connections whose peer is unknown. Real peers
	// identify themselves at once.
	maxUnidentifiedConns = 64
	// closeLingerTime is how long the other end of a closing connection may take to read the queued
	// data.
	closeLingerTime = 2 * time.Second

	msgNotAPeer = "a connection to the link port is not from a node of this cluster"
)

// connectionTable holds the open link connections and the dials in progress.
type connectionTable struct {
	connsBySlot           []*connection
	unidentifiedConns     []*connection // the accepted connections whose peer is not known yet, oldest first
	dialsByTag            map[uint64]pendingDial
	lastDialTag           uint64
	unknownClientLogLimit machine.OncePerMinuteLimiter
}

type connection struct {
	id            transport.ConnID
	peer          *Peer // nil until the connection has identified its peer
	isOutgoing    bool  // set if this node dialed the connection
	openedAt      int64
	remoteAddr    string
	transportKind string
	// segmentLimit is the limit with which this node has dialed the connection, or would have.
	segmentLimit  int
	tls           *tls.ConnectionState // nil without TLS
	tlsVerifiedAt time.Time            // the wall clock at the end of the TLS handshake
	// claimedPeerName is the node name in the connection's first frame, and helloFrame is that
	// frame. Both are held until SWIM reports the node.
	claimedPeerName string
	helloFrame      []byte
	// laneHello is the parsed first frame if the connection belongs to a detached lane. It is held
	// until the peer announces the lane on the link.
	laneHello *link.LaneHello
}

// isPlain reports whether the connection may cross a network without encryption. That includes
// loopback addresses, behind which there can be a tunnel or a container's published port.
func (c *connection) isPlain() bool { return c.transportKind == "tcp" }

// Owns reports whether a connection belongs to the mesh, rather than to a client.
func (m *Mesh) Owns(id transport.ConnID) bool {
	all := m.conns.connsBySlot
	i := int(id.Slot())
	return i < len(all) && all[i] != nil && all[i].id == id
}

// Opened implements transport.Handler for link connections.
func (m *Mesh) Opened(id transport.ConnID, info *transport.Info) {
	x := &m.conns
	c := &connection{
		id:            id,
		openedAt:      m.loop.Now(),
		remoteAddr:    info.Peer,
		transportKind: transportKindOf(info),
		tls:           info.TLS,
	}
	if c.tls != nil {
		c.tlsVerifiedAt = time.Now()
	}
	m.loop.SetLimit(id, maxHelloBytes)

	for len(x.connsBySlot) <= int(id.Slot()) {
		x.connsBySlot = append(x.connsBySlot, nil)
	}
	x.connsBySlot[id.Slot()] = c

	if info.Tag == 0 {
		if len(x.unidentifiedConns) >= maxUnidentifiedConns {
			m.dropOldestHandshake()
		}
		x.unidentifiedConns = append(x.unidentifiedConns, c)
		return
	}

	d := x.takeDial(info.Tag)
	p := d.peer
	if p == nil {
		m.loop.Reset(id)
		return
	}

	p.addresses.tryQUIC = false
	p.addresses.hasDialFailed = false
	if reason := p.verifyTLSIdentity(info.TLS); reason != "" {
		p.logLinkProblem(reason)
		m.loop.Reset(id)
		p.feedLink(link.Input{Kind: link.InDown})
		return
	}

	c.peer = p
	c.transportKind = d.network
	c.isOutgoing = true
	c.segmentLimit = d.segmentLimit
	p.connectAttempt.activeUntil = m.loop.Now() + handshakeSlotTimeout
	p.feedLink(link.Input{Kind: link.InUp, Conn: uint64(id), Dialed: true, Plain: c.isPlain()})
}

func transportKindOf(info *transport.Info) string {
	switch {
	case info.TLS != nil && info.TLS.NegotiatedProtocol == transport.LinkALPN:
		return "quic"
	case info.TLS != nil:
		return "tls"
	case info.Peer == "unix":
		return "unix"
	}
	return "tcp"
}

// Received implements transport.Handler for link connections.
func (m *Mesh) Received(id transport.ConnID, msg []byte) {
	c := m.conns.connsBySlot[id.Slot()]
	if c.peer == nil && !m.identifyPeer(c, msg) {
		return
	}

	p := c.peer
	if p.path.conn == id {
		p.contact.recordBytes(p.incarnation, m.loop.Now())
	}
	p.feedLink(link.Input{Kind: link.InBytes, Conn: uint64(id), Bytes: msg})
}

// LinkReceiving implements transport.LinkActivity.
func (m *Mesh) LinkReceiving(id transport.ConnID) {
	if p := m.conns.connsBySlot[id.Slot()].peer; p != nil {
		p.link.Receiving(m.loop.Now(), uint64(id))
		p.needsFlush = true
	}
}

// Closed implements transport.Handler for link connections.
func (m *Mesh) Closed(id transport.ConnID, err error) {
	c := m.conns.connsBySlot[id.Slot()]
	m.conns.connsBySlot[id.Slot()] = nil
	p := c.peer
	if p == nil {
		m.conns.endHandshake(c)
		return
	}

	if rejectedByTLS(err) {
		p.logLinkProblem(m.explainUntrusted(msgRejectsCertificate + err.Error()))
	}

	if c.isOutgoing && p.path.conn != id {
		p.connectAttempt.activeUntil = 0
	}
	if p.path.blockedConn == id {
		p.path.blockedConn = 0
	}

	// The close of a working connection is evidence that the peer's process has ended. That of a
	// spare connection, or of one that had fallen silent, proves nothing.
	if p.path.conn == id && (p.State() == link.Up || p.link.OnTrial()) {
		p.contact.recordClose(p.incarnation)
	}

	p.feedLink(link.Input{Kind: link.InDown, Conn: uint64(id)})
}

// Pressure implements transport.Handler for link connections.
func (m *Mesh) Pressure(id transport.ConnID, level transport.Level) {
	switch p := m.conns.connsBySlot[id.Slot()].peer; {
	case p == nil:
		return
	case level != transport.Drained:
		p.path.blockedConn = id
	case p.path.blockedConn == id:
		p.path.blockedConn = 0
	}
}

// identifyPeer assigns an accepted connection to the peer that its first frame names.
func (m *Mesh) identifyPeer(c *connection, msg []byte) bool {
	if hello, ok := link.ParseLaneHello(msg); ok && c.laneHello == nil && c.helloFrame == nil {
		c.laneHello = &hello
		return false
	}

	name, _, ok := link.ParseHello(msg)
	if !ok || c.laneHello != nil {
		m.logUnknownClient(msgNotAPeer, c.remoteAddr)
		m.loop.Reset(c.id)
		return false
	}

	p := m.peersByName[name]
	if p == nil {
		// The node is not a known peer yet. Hold its first frame, because SWIM may still report the
		// node. Only SWIM adds peers, because otherwise any process could use up the peer slots.
		if c.helloFrame != nil {
			m.loop.Reset(c.id)
			return false
		}
		c.claimedPeerName = name
		c.helloFrame = append([]byte{}, msg...)
		return false
	}

	m.conns.endHandshake(c)
	if reason := p.verifyTLSIdentity(c.tls); reason != "" {
		p.logLinkProblem(reason)
		m.loop.Send(c.id, link.AppendRefusal(nil, reason), true)
		m.loop.Close(c.id, closeLingerTime)
		return false
	}

	c.peer = p
	c.helloFrame = nil
	c.segmentLimit = p.segmentLimit()
	p.feedLink(link.Input{Kind: link.InUp, Conn: uint64(c.id), Plain: c.isPlain()})
	return true
}

// AcceptWaiting continues the handshakes that the peer began before Mesh.Add was called for it.
func (p *Peer) AcceptWaiting() {
	for _, c := range slices.Clone(p.mesh.conns.unidentifiedConns) {
		if hello := c.helloFrame; hello != nil && c.claimedPeerName == p.name && p.mesh.identifyPeer(c, hello) {
			p.feedLink(link.Input{Kind: link.InBytes, Conn: uint64(c.id), Bytes: hello})
		}
	}
}

func (m *Mesh) logUnknownClient(text, from string) {
	if m.conns.unknownClientLogLimit.Allow(m.loop.Now()) {
		m.log.Warn(text, "peer", from)
	}
}

func (t *connectionTable) endHandshake(c *connection) {
	t.unidentifiedConns = slices.DeleteFunc(t.unidentifiedConns, func(other *connection) bool { return other == c })
}

func (t *connectionTable) handshakeDeadline() int64 {
	if len(t.unidentifiedConns) == 0 {
		return 0
	}
	return t.unidentifiedConns[0].openedAt + helloTimeout
}

func (m *Mesh) expireHandshakes(now int64) {
	for machine.IsDue(m.conns.handshakeDeadline(), now) {
		m.dropOldestHandshake()
	}
}

func (m *Mesh) dropOldestHandshake() {
	c := m.conns.unidentifiedConns[0]
	m.loop.Reset(c.id)
	m.conns.endHandshake(c)
}
