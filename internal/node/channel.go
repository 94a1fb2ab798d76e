package node

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"net"
	"net/netip"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/telemetry"
	"kleeblatt/transport"
)

// channelOf is what authentication and session details tell of a connection.
func channelOf(info *transport.Info) *auth.Channel {
	c := &auth.Channel{Peer: peerName(info.Peer), Type: "tcp", Framing: "websocket"}
	if !info.Quiet { // the bridge throttles its own logins, each of which may try several methods
		c.From = loginNetwork(info.Peer)
	}
	if info.Framing == transport.RawSocket {
		c.Framing = "rawsocket"
	}
	state := info.TLS
	switch {
	case info.Peer == transport.Untold:
		c.Peer = "" // then nothing is told of the connection
	case state != nil:
		c.Type, c.Secure = "tls", true
		c.Binding = func(kind string) [][]byte { return bindings(state, kind) }
		if len(state.VerifiedChains) > 0 {
			sum := sha256.Sum256(state.PeerCertificates[0].Raw)
			c.Certificate = hex.EncodeToString(sum[:])
		}
	case info.Secure: // and no proof can be bound to it
		c.Type, c.Secure = "tls", true
	case c.Peer == unixPeer:
		c.Type = "memory"
	}
	return c
}

// loginNetwork returns the network whose failed logins count together: an IPv4 address, or an IPv6 /64. It returns the
// zero value for the clients that are exempt, those on loopback and Unix sockets.
func loginNetwork(peer string) netip.Prefix {
	client := telemetry.NewClient(peer, false, 0)
	ip := client.IP()
	if ip.IsUnspecified() || ip.IsLoopback() {
		return netip.Prefix{}
	}
	network, _ := ip.Prefix(min(ip.BitLen(), 64))
	return network
}

const unixPeer = "unix"

// peerName writes a client's address as autobahn and crossbar do. Behind a proxy only the host may be known.
func peerName(address string) string {
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	switch ip, err := netip.ParseAddr(host); {
	case err != nil:
		return unixPeer
	case ip.Unmap().Is4():
		return "tcp4:" + address
	}
	return "tcp6:" + address
}

// bindings are the values by which cryptosign binds a proof to the connection: 32 bytes each, of tls-unique
// the hash.
//
// RFC 9266 gives the exporter of tls-exporter an empty context. TLS 1.2 tells that from no context at all
// (RFC 5705, section 4), which is what some clients use, so both count. In TLS 1.3 they are the same value.
func bindings(state *tls.ConnectionState, kind string) (out [][]byte) {
	switch kind {
	case "tls-exporter":
		for _, context := range [][]byte{{}, nil} {
			b, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", context, sha256.Size)
			if err == nil {
				out = append(out, b)
			}
		}
	case "tls-unique": // RFC 5929; TLS 1.3 has none
		if len(state.TLSUnique) > 0 {
			sum := sha256.Sum256(state.TLSUnique)
			out = append(out, sum[:])
		}
	}
	return out
}
