package transport

// Mover is implemented by a [Loop] that can hand a link connection to another loop. The loops of a
// [Server] implement it on Linux.
type Mover interface {
	// Move hands an idle link connection to another loop of the same server. That loop's handler
	// gets Opened with Info.Tag set to tag, and this one gets no Closed. Move returns false, and
	// changes nothing, if the connection has buffered data or uses QUIC. It may only be called from
	// Handler.EndIteration.
	Move(c ConnID, to Loop, tag uint64) bool
}

// addMovedConn takes over a connection from another loop.
func (l *loop) addMovedConn(m *loopCommand) {
	c := l.newConn(stateHandshake)
	c.fd = int32(m.fd)
	c.addressKey = m.source.addressKey
	c.listener = m.source.listener
	c.flags |= flagCloseReported
	if m.source.isLocal {
		c.flags |= flagLocal
	}
	if m.tlsAdapter != nil {
		c.ensureExtraState().tlsAdapter = m.tlsAdapter
		m.tlsAdapter.loop = l
	}

	err := l.addToEpoll(c)
	// Call Opened even if adding the socket to epoll has failed, because the handler is waiting for
	// a connection with this tag.
	l.open(c, Link, 0, &Info{Tag: m.linkTag})
	switch {
	case err != nil:
		l.closeNow(c, err)
	case l.isStopping:
		l.closeNow(c, ErrStopped)
	}
}

// ReserveFirstLoop sets whether new clients avoid loop 0, which leaves that loop to the links. It
// has no effect on a server with one loop.
func (s *Server) ReserveFirstLoop(reserved bool) { s.firstLoopReserved.Store(reserved) }
