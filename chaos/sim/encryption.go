package sim

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"

	"kleeblatt/transport"
)

// In every other run the nodes have a cluster key, so they negotiate TLS for their links and lanes.
// The simulator encrypts nothing, and only records which connections were dialed with TLS.

func (w *World) hasClusterKey() bool { return w.options.Seed%2 == 0 }

// dialOptions are the properties that a dial gives its connection.
type dialOptions struct {
	usesTLS         bool
	maxSegmentBytes int // 0 for no limit
}

// linkInfo returns the description of a link connection whose other end is at the given site.
func (o dialOptions) linkInfo(remote *site, tag uint64) *transport.Info {
	info := &transport.Info{Framing: transport.Link, Peer: remote.addr, Tag: tag}
	if o.usesTLS {
		certificate := &x509.Certificate{Subject: pkix.Name{CommonName: remote.name}}
		info.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{certificate}}
	}
	return info
}

// checkEncryption checks that a node with a cluster key routes nothing over a plain connection.
// Every peer has the key too, and a foreign node gets no link.
func (w *World) checkEncryption(e *connEnd) {
	// A refused handshake takes a hello, and its refusal.
	const maxPlainMessages = 2

	isBetweenMembers := !e.loop.process.isForeign && !e.remoteEnd.loop.process.isForeign
	if e.usesTLS || !isBetweenMembers || !w.hasClusterKey() {
		return
	}

	e.plainMessageCount++
	if e.plainMessageCount == maxPlainMessages+1 {
		w.reportViolation("links are encrypted: %v sends plain text to %v", e.loop.process, e.remoteEnd.loop.process)
	}
}
