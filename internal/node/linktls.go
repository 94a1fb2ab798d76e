package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// If the configuration has certificates for links, links are TLS 1.3, and each end shows its certificate. The
// other end's certificate has to lead to the CA of links, which the handshake checks. It also has to name the
// node that the other end claims to be. That name is known only later, from the address that we dialled or
// from the other end's hello. Links over Unix sockets stay plain. There only the cluster key proves anything,
// so they are not used without one.
//
// Either all nodes link over TLS or none does. Their addresses tell (tlsScheme), so nodes that differ do not
// even try.

// Some networks let no TCP through, or swallow it. So the link port takes QUIC as well, at the UDP port of
// the same number, with the same certificates. It is not advertised, which nodes of older versions would not
// understand, but tried where a dial over TLS got no answer.

// tlsScheme stands before the address of links over TLS.
const tlsScheme = "tls://"

// kindsDiffer is why two nodes do not even try; both say so.
const kindsDiffer = "only one of the two nodes uses TLS for links: set --link-cert on all nodes or on none"

// errUntrusted: the other end of a handshake has no certificate that we take.
var errUntrusted = errors.New("its certificate is not signed by this node's link CA")

// takesNoCertificate is why there is no link with a node that has ended the handshake.
const takesNoCertificate = "it rejects this node's certificate: "

// linkTLS is what links over TLS are accepted and dialled with, nil where they are plain. Each handshake
// looks at the certificates of now.
func (n *Node) linkTLS() *tls.Config {
	if n.cfg.LinkTLS == nil {
		return nil
	}
	n.linkCerts.Store(n.cfg.LinkTLS)
	c := &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &n.linkCerts.Load().Certificates[0], nil
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &n.linkCerts.Load().Certificates[0], nil
		},
		// Go would check the name of the host that was dialled. VerifyConnection makes all checks that count
		// here, for both ends.
		InsecureSkipVerify:     true,
		ClientAuth:             tls.RequireAnyClientCert,
		VerifyConnection:       n.trusts,
		SessionTicketsDisabled: true, // a link is dialled rarely, and proves itself each time
	}
	accepted := c.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		conf := accepted.Clone()
		conf.VerifyConnection = func(s tls.ConnectionState) error {
			err := n.trusts(s)
			if err != nil {
				n.executors[0].deliver(mail{kind: mailDo, do: func() { n.executors[0].cluster.untrusted(s.PeerCertificates, hello.Conn.RemoteAddr(), err) }})
			}
			return err
		}
		return conf, nil
	}
	return c
}

// badCertificate is the alert (RFC 8446 section 6) that crypto/tls sends by itself over TCP, but has to be
// told of for QUIC.
const badCertificate = tls.AlertError(42)

// trusts looks at the certificate of a handshake's other end.
func (n *Node) trusts(s tls.ConnectionState) error {
	if err := auth.VerifyNode(s.PeerCertificates, n.linkCerts.Load().RootCAs, time.Now()); err != nil {
		return fmt.Errorf("%w: %w%.0w", errUntrusted, err, badCertificate)
	}
	return nil
}

// untrusted tells of a handshake that we have ended: of a node that we know as such, of strangers now and
// then.
func (o *cluster) untrusted(shown []*x509.Certificate, from net.Addr, err error) {
	for _, p := range o.places() {
		if p != nil && len(shown) > 0 && auth.NamesNode(shown[0], p.name) == nil {
			p.noLink(err.Error())
			return
		}
	}
	o.stranger("a connection to the link port is not from a node of this cluster: "+err.Error(), from.String())
}

// stranger warns of a connection to the link port that is not from a node of this cluster.
func (o *cluster) stranger(text, from string) {
	if now := o.h.loop.Now(); o.warnedAt == 0 || now-o.warnedAt >= warnEvery {
		o.warnedAt = now
		o.n.log.Warn(text, "peer", from)
	}
}

// noLink tells why none comes about with the node: once, and again when the reason is another or a link was
// up meanwhile.
func (p *peer) noLink(why string) {
	if p.unlinked == why {
		return
	}
	p.unlinked = why
	p.o.n.count.linkRefused.Add(1)
	p.o.n.log.Error("cannot link to peer: "+why, "node", p.name)
}

// doubt says what speaks against a connection with the node, "" if nothing. state is of TLS, nil for plain
// ones.
func (p *peer) doubt(state *tls.ConnectionState) string {
	if state != nil {
		if err := auth.NamesNode(state.PeerCertificates[0], p.name); err != nil {
			return err.Error()
		}
	}
	if p.differs {
		return kindsDiffer
	}
	return ""
}

// turnAway closes an accepted connection of the node, and tells both ends why.
func (o *cluster) turnAway(lc *linkConn, p *peer, why string) {
	p.noLink(why)
	o.notGreeting(lc)
	o.h.loop.Send(lc.id, link.AppendRefusal(nil, why), true)
	o.h.loop.Close(lc.id, closeLinger)
}

// refusedByTLS says that the other end has ended the handshake: its alert comes only after ours is done.
func refusedByTLS(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// linkNetwork takes an address of links apart for a dial.
func linkNetwork(addr string) (network, address string) {
	if address, ok := strings.CutPrefix(addr, tlsScheme); ok {
		return "tls", address
	}
	return "tcp", addr
}

// carrier is where to dial the peer next: over TLS and over QUIC by turns, until the outcome of a dial over
// TLS says that QUIC is of no use.
func (p *peer) carrier() (network, address string) {
	network, address = linkNetwork(p.linkAddr)
	if p.quicNext {
		network = "quic"
	}
	p.quicNext = network == "tls" && p.o.n.quic
	return network, address
}

// listenQUIC takes links over QUIC beside those over TLS, if the UDP port is free. Links work without it.
func (n *Node) listenQUIC(bound net.Addr) bool {
	_, port, _ := net.SplitHostPort(bound.String())
	wanted := []string{n.cfg.Gossip} // it is bound later
	for _, l := range n.cfg.Listen {
		if l.Scheme == "quic" {
			wanted = append(wanted, l.Addr)
		}
	}
	var err error
	for _, addr := range wanted {
		if _, p, _ := net.SplitHostPort(addr); p == port {
			err = fmt.Errorf("it is used by %s", addr)
		}
	}
	if err == nil {
		_, err = n.server.ListenLink("quic://" + bound.String())
	}
	if err != nil {
		n.log.Info("links use TLS over TCP only: the UDP port for QUIC is not available",
			"port", port, "err", err)
	}
	return err == nil
}

// linkKind is by what a connection links.
func linkKind(info *transport.Info) string {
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
