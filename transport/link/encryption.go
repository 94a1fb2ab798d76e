package link

// The caller encrypts the connections. The machine only ensures that two nodes that can do so never
// exchange frames in plain text. The key proofs cover both hellos, so no third party can remove
// featureEncrypts from them.

func (m *Machine) bothEncrypt(c *conn) bool {
	return m.cfg.Encrypts && c.peerHello.features&featureEncrypts != 0
}

// RefusesPlainText reports whether both ends of the latest handshake encrypt. The caller must then
// not detach a lane to a plain connection.
func (m *Machine) RefusesPlainText() bool { return m.peer.refusesPlainText }

// Plain reports whether a part of the current path may cross a network without encryption.
func (m *Machine) Plain() bool {
	c := m.conns.current
	if c == nil {
		return false
	}

	// This end cannot see the connection from the relay to the peer.
	return c.isPlain || (c.isRelayed && m.cfg.Encrypts && !m.bothEncrypt(c))
}

// relaysInPlainText reports whether a path through the peer, for which Relays is true, may cross a
// network without encryption before or after the peer.
func (m *Machine) relaysInPlainText() bool {
	c := m.conns.current
	return c.isPlain || (m.cfg.Encrypts && !m.bothEncrypt(c))
}
