package mesh

import (
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// Some overlay networks and tunnels silently drop the packets that exceed their MTU. Connections
// then open but carry no data, and the link requests smaller TCP segments for the next ones.

const (
	msgStalled = "connections to it open, but carry no data. The likely cause is a network that silently drops " +
		"large packets: lower the MTU of both machines or containers to that of the network between them"
	msgStalledTLS = "it accepts connections, but is not responding to the TLS handshake. It may be frozen or " +
		"overloaded, or the network may silently drop large packets: check the MTU of both machines"
	msgSmallSegments = "the link uses small TCP segments, because an earlier connection has carried no data. " +
		"If this recurs, compare the MTU of both machines with that of the network between them"
)

// segmentLimit returns the largest TCP segment for a new connection to the peer, or 0 for any.
func (p *Peer) segmentLimit() int {
	// A TLS handshake needs full packets, so it stalls before the link gets a connection to try.
	return p.link.SegmentLimitAfter(p.addresses.stalledTLSCount)
}

// onStalledTLS handles a dial with the given limit whose TLS handshake has timed out.
func (p *Peer) onStalledTLS(segmentLimit int) {
	// A peer that does not respond to gossip either is frozen, and smaller segments do not help.
	if p.addresses.isAlive {
		p.addresses.stalledTLSCount++
	}

	if segmentLimit != 0 && p.State() != link.Up {
		p.logLinkProblem(msgStalledTLS)
	}
}

// dialWithSegmentLimit dials with the limit if the loop supports that.
func dialWithSegmentLimit(loop transport.Loop, network, target string, tag uint64, limit int) {
	if dialer, ok := loop.(transport.SegmentDialer); ok {
		dialer.DialWithSegmentLimit(network, target, tag, dialTimeout, limit)
		return
	}
	loop.Dial(network, target, tag, dialTimeout)
}

// warnOfSmallSegments logs that the link's new connection is limited, because the network needs
// repair.
func (p *Peer) warnOfSmallSegments() {
	isTCP := p.path.transportKind == "tcp" || p.path.transportKind == "tls"
	if isTCP && p.path.segmentLimit != 0 && p.addresses.segmentLogLimit.Allow(p.mesh.loop.Now()) {
		p.mesh.log.Warn(msgSmallSegments, "node", p.name, "bytes", p.path.segmentLimit)
	}
}
