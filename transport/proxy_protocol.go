package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"strings"
)

// With the PROXY protocol, a proxy names its client at the start of a connection, before TLS
// (haproxy.org/download/3.2/doc/proxy-protocol.txt). Version 1 is a line of text, and version 2 is
// binary. The first bytes show whether a header is present, because no other protocol of a port
// begins like one. Only trusted proxies may send it.

const (
	proxyV1Prefix = "PROXY "
	proxyV2Prefix = "\r\n\r\n\x00\r\nQUIT\n"

	maxProxyV1Bytes  = 107 // the protocol's limit, including CR LF
	proxyV2HeadBytes = len(proxyV2Prefix) + 4
	// maxProxyV2Bytes allows for the fields that cloud load balancers and HAProxy add, such as
	// names, certificate subjects and IDs.
	maxProxyV2Bytes = 4 << 10
)

// beginsProxyHeader reports whether p may be the start of a PROXY header. The first byte is not
// enough, because PUT, POST and an empty line before a request begin with the same ones.
func beginsProxyHeader(p []byte) bool {
	switch p[0] {
	case proxyV1Prefix[0]:
		return matchesPrefix(p, proxyV1Prefix)
	case proxyV2Prefix[0]:
		return matchesPrefix(p, proxyV2Prefix)
	}
	return false
}

var (
	errProxyV1Syntax = errors.New("a version 1 header must be PROXY TCP4, TCP6 or UNKNOWN, followed by two " +
		"addresses and two ports")
	errProxyHeaderTooLong   = errors.New("it is too long")
	errProxyVersion         = errors.New("its version or command is unknown")
	errProxyHeaderTimeout   = errors.New("it did not arrive completely in time")
	errProxyHeaderInsideTLS = errors.New(
		"it was sent inside TLS, where a client could forge it; it must precede the TLS handshake",
	)
	errProxyHeaderTooShort = errors.New("it is too short for its addresses")
)

// parseProxyHeader parses the header at the beginning of p. n is its length, or 0 while it is
// incomplete. client is the zero value if the connection is the proxy's own, as for its health
// checks.
func parseProxyHeader(p []byte) (client clientAddr, n int, err error) {
	switch {
	case p[0] == proxyV1Prefix[0] && len(p) >= len(proxyV1Prefix):
		return parseProxyV1Header(p)
	case len(p) < proxyV2HeadBytes:
		return client, 0, nil
	}

	command := p[12]
	family := p[13]
	size := int(binary.BigEndian.Uint16(p[14:]))
	n = proxyV2HeadBytes + size
	if n > maxProxyV2Bytes {
		return client, 0, errProxyHeaderTooLong
	}
	if command != 0x20 && command != 0x21 {
		return client, 0, errProxyVersion
	}

	if len(p) < n {
		return client, 0, nil
	}
	if command == 0x20 { // the command LOCAL, which marks the proxy's own connection
		return client, n, nil
	}

	client.fromProxy = true
	addresses := p[proxyV2HeadBytes:n]
	var a netip.Addr
	var length int
	switch family >> 4 {
	case 1:
		length = 4
	case 2:
		length = 16
	default: // unspecified or a Unix socket, so there is no address
		return client, n, nil
	}

	if len(addresses) < 2*length+4 {
		return client, 0, errProxyHeaderTooShort
	}

	a, _ = netip.AddrFromSlice(addresses[:length])
	client.AddrPort = netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(addresses[2*length:]))
	return client, n, nil
}

func parseProxyV1Header(p []byte) (client clientAddr, n int, err error) {
	end := bytes.IndexByte(p[:min(len(p), maxProxyV1Bytes)], '\n')
	switch {
	case end < 0 && len(p) >= maxProxyV1Bytes:
		return client, 0, errProxyHeaderTooLong
	case end < 0:
		return client, 0, nil
	case p[end-1] != '\r':
		return client, 0, errProxyV1Syntax
	}

	words := strings.Split(string(p[len(proxyV1Prefix):end-1]), " ")
	client.fromProxy = true
	if words[0] == "UNKNOWN" { // the rest of the line is ignored
		return client, end + 1, nil
	}

	if len(words) != 5 || (words[0] != "TCP4" && words[0] != "TCP6") {
		return client, 0, errProxyV1Syntax
	}

	from, err1 := netip.ParseAddrPort(net.JoinHostPort(words[1], words[3]))
	_, err2 := netip.ParseAddrPort(net.JoinHostPort(words[2], words[4]))
	if err1 != nil || err2 != nil || from.Addr().Is6() != (words[0] == "TCP6") {
		return client, 0, errProxyV1Syntax
	}

	client.AddrPort = netip.AddrPortFrom(from.Addr().Unmap().WithZone(""), from.Port())
	return client, end + 1, nil
}

// consumeProxyHeader handles a PROXY header. It returns the number of bytes consumed, or 0 if it
// needs more.
func (l *loop) consumeProxyHeader(c *conn, p []byte) int {
	if len(p) < len(proxyV1Prefix) || (p[0] == proxyV2Prefix[0] && len(p) < len(proxyV2Prefix)) {
		return 0
	}

	from := l.clientAddrOf(c)
	if !l.server.isTrustedProxy(from) {
		l.server.logUntrustedProxy(from)
		l.refuseHandshake(c, RefusedHandshake, nil)
		return len(p)
	}

	client, n, err := parseProxyHeader(p)
	if c.listener.tlsConfig != nil { // on a TLS port, p is decrypted data
		err = errProxyHeaderInsideTLS
	}
	if err != nil {
		l.server.logInvalidProxyHeader(from, err)
		l.refuseHandshake(c, RefusedHandshake, nil)
		return len(p)
	}

	if n > 0 {
		l.applyProxyHeader(c, client)
	}
	return n
}

// applyProxyHeader records the client for which the proxy has opened c. If that address has too
// many connections, the client gets an error as soon as its protocol is known.
func (l *loop) applyProxyHeader(c *conn, client clientAddr) {
	s := l.server
	key := s.proxiedClientKey(client)

	// The first request may belong to a polling session, which the limit must not refuse.
	mayPoll := c.listener.servesPolling && key != 0 && c.addressKey == 0
	if mayPoll && s.addToAddressHeadroom(key) {
		l.markProxied(c, client)
		c.addressKey = key
		if s.exceedsAddressLimit(key) {
			c.deferRefusal(RefusedAddress)
		}
		return
	}

	if l.admitProxiedClient(c, client) != "" {
		c.flags |= flagOverLimit
		c.isRefusalDeferred = false // this refusal is final, and has been reported
	}
}

// logUntrustedProxy warns about a PROXY header from an untrusted address, and explains how to trust
// it.
func (s *Server) logUntrustedProxy(from clientAddr) {
	s.reportRefusal("a client was refused: it sent a PROXY protocol header but is not in trusted_proxies",
		from, func() string {
			return "a connection from " + from.host() + " was refused: it sent a PROXY protocol header, which is " +
				"accepted only from trusted proxies. If this is your proxy, add its address to trusted_proxies " +
				"(or --trusted-proxies)"
		})
}

func (s *Server) logInvalidProxyHeader(from clientAddr, err error) {
	s.reportRefusal("a connection from a trusted proxy was closed: its PROXY header is invalid", from, func() string {
		return "this node closed a connection from the trusted proxy " + from.host() +
			" because its PROXY protocol header is invalid: " + err.Error()
	})
}

// proxyHeaderConn is a trusted proxy's connection to a TLS port. It removes the PROXY header before
// TLS reads.
type proxyHeaderConn struct {
	net.Conn
	readAheadBytes []byte // bytes that readProxyHeader has read ahead
}

func (phc *proxyHeaderConn) Read(p []byte) (int, error) {
	if len(phc.readAheadBytes) == 0 {
		return phc.Conn.Read(p)
	}

	n := copy(p, phc.readAheadBytes)
	phc.readAheadBytes = phc.readAheadBytes[n:]
	if len(phc.readAheadBytes) == 0 {
		phc.readAheadBytes = nil
	}
	return n, nil
}

func (phc *proxyHeaderConn) CloseWrite() error {
	if c, ok := phc.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

// readProxyHeader reads the PROXY header, if there is one, before TLS begins. It returns an error
// if the header is invalid or incomplete.
func (phc *proxyHeaderConn) readProxyHeader() (client clientAddr, err error) {
	for {
		p := make([]byte, maxProxyV1Bytes)
		n, err := phc.Conn.Read(p)
		phc.readAheadBytes = append(phc.readAheadBytes, p[:n]...)
		switch {
		case len(phc.readAheadBytes) == 0 && err == nil:
			continue
		case len(phc.readAheadBytes) == 0 || !beginsProxyHeader(phc.readAheadBytes):
			// There is no PROXY header, so the TLS handshake handles the data or the error.
			return client, nil
		case err != nil:
			return client, errProxyHeaderTimeout
		}

		client, n, err := parseProxyHeader(phc.readAheadBytes)
		if err != nil || n > 0 {
			phc.readAheadBytes = phc.readAheadBytes[n:]
			return client, err
		}
	}
}

// reportProxyHeader reads the PROXY header and passes the result to the loop. It returns false if
// the connection has been closed.
func (s *stream) reportProxyHeader(b *proxyHeaderConn) bool {
	client, err := b.readProxyHeader()
	if err != nil {
		s.loop.server.logInvalidProxyHeader(socketClientAddr(b.RemoteAddr()), err)
	}

	isPosted := s.loop.postCommand(loopCommand{
		kind:   cmdProxyHeader,
		stream: s,
		connID: s.connID,
		source: connSource{clientAddr: client},
		err:    err,
	})
	return isPosted && <-s.continueReading
}

// onProxyHeader applies the result of reportProxyHeader, and lets the stream's reader continue or
// closes the connection.
func (l *loop) onProxyHeader(m *loopCommand) {
	s := m.stream
	c := l.connTable.find(m.connID)
	switch {
	case c == nil || c.stream() != s || s.isStopped:
		select {
		case s.continueReading <- false:
		default:
		}
		return
	case m.err != nil:
		l.server.countRefusal(RefusedHandshake)
		l.closeNow(c, m.err)
		return
	}

	l.applyProxyHeader(c, m.source.clientAddr)
	s.continueReading <- true
}
