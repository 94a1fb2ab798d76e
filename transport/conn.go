package transport

import (
	"crypto/tls"
	"net"

	"github.com/gobwas/ws"

	"kleeblatt/internal/wamp"
)

// connState is how far a connection has come.
type connState uint8

const (
	stateFree      connState = iota // the slot waits for a connection
	stateDialing                    // a link connection on its way
	stateGreeting                   // accepted; the first octets are gathered
	stateOpen                       // Opened was called; messages flow
	stateClosing                    // no more input is delivered; the outbox is being flushed
	stateLingering                  // all is written and the sending side shut; waiting for the other end to see it
	stateDead                       // the descriptor is closed; the slot is freed when the notes are delivered
)

type connFlags uint16

const (
	flagDirty     connFlags = 1 << iota // listed in arena.dirty
	flagUnsent                          // out holds bytes; EPOLLOUT is armed, or the writer goroutine is busy
	flagPaused                          // Pause was called
	flagParked                          // EPOLLIN is off because input came while paused
	flagDeferred                        // listed in loop.deferred: in holds messages for the next turn
	flagHalf                            // HalfFull was reported and Drained was not
	flagPlain                           // what is queued now is not part of a batch
	flagPinged                          // a ping waits for a sign of life
	flagLocal                           // loopback or Unix socket
	flagTold                            // Closed or DialFailed is noted, or the handler never knew the connection
	flagOverLimit                       // admitted only to be refused politely
	flagDetached                        // the descriptor went to the HTTP server or to another loop
	flagGone                            // the other end has sent all it will send
	flagNearly                          // NearlyFull was reported and Drained was not
	flagGorged                          // its unfinished input was dropped, and what follows is, too
)

// conn is one connection. The first fields are all that Send and Fanout touch.
type conn struct {
	gen      uint32
	slot     uint32
	state    connState
	enc      encoding
	flags    connFlags
	fd       int32 // -1 for goroutine connections
	queued   int   // bytes in the outbox: ranges of the arena, then out
	peerMax  int   // largest message that the other end takes, or viaCompression
	head     uint32
	tail     uint32 // ranges of the arena, indices into arena.ranges, 0 is none
	tailEnd  uint32 // end of the last range
	progress uint32 // bytes of the backlog that left since HalfFull or Draining was told
	huge     uint32 // what the outbox takes beyond the bound until it has drained, see admit

	pongs    uint32 // bytes of pongs in the outbox, see admitPong
	pongsEnd uint32 // bytes of the outbox up to the end of the last of them

	seen       uint32 // tick of the last input
	moved      uint32 // tick at which the kernel last took of a backlog
	due        uint32 // wheel
	next, prev uint32 // wheel
	timed      bool   // wheel
	framing    Framing
	serializer wamp.Serializer
	opcode     ws.OpCode // of data frames
	armed      uint8     // epoll interest
	limit      int       // largest message accepted
	kept       uint32    // what the input that it keeps counts for, see weigh
	address    uint64    // key of the per-address count, 0 is not counted
	in         []byte    // a partial frame, or messages kept while paused or deferred; nil when idle
	out        *backlog  // what the kernel did not take; nil when idle
	input      *holder   // of kept, in Server.inputs; nil while that is not charged
	listener   *listener
	x          *extra
}

// extra is what few connections need, or only for a while.
type extra struct {
	fragments []byte // payload of an unfinished fragmented message
	replay    []byte // the rest of a batch, to be read again
	dial      *dial
	stream    *stream
	seam      *seam
	extension *extension
}

func (c *conn) id() ConnID { return ConnID(uint64(c.gen)<<32 | uint64(c.slot)) }

func (c *conn) has(f connFlags) bool { return c.flags&f != 0 }

func (c *conn) extra() *extra {
	if c.x == nil {
		c.x = &extra{}
	}
	return c.x
}

func (c *conn) stream() *stream {
	if c.x == nil {
		return nil
	}
	return c.x.stream
}

// serve gives c the goroutines of s.
func (l *loop) serve(c *conn, s *stream) {
	c.extra().stream = s
	s.id = c.id()
	l.table.streams++
}

// takes reports whether the next message may be delivered.
func (c *conn) takes() bool {
	return (c.state == stateOpen || c.state == stateGreeting) && c.flags&(flagPaused|flagDeferred|flagGorged) == 0
}

// take allocates a slot for a new connection.
func (l *loop) take(state connState) *conn { return l.table.add(state, tickOf(l.now)) }

// release frees the slot of a dead connection.
func (l *loop) release(c *conn) {
	l.unschedule(c)
	if !c.has(flagDetached) {
		l.server.left(c.address)
	}
	if len(l.clients) > 0 {
		delete(l.clients, c.slot)
	}
	l.conns.Add(-1)
	l.dropIn(c)
	if c.stream() != nil {
		l.table.streams--
	}
	if c.x != nil {
		l.buffers.put(c.x.fragments)
		l.buffers.put(c.x.replay)
		l.releaseCompressor(c.x.extension)
	}
	l.setKept(c, 0)
	l.table.remove(c)
}

// origin describes where an accepted or dialled socket comes from.
type origin struct {
	listener *listener // nil for dialled ones
	address  uint64    // key of the per-address count
	local    bool
	over     bool    // above the connection limit: to be refused politely
	proxied  bool    // by a trusted proxy
	from     speaker // who is at the other end; of proxied ones also for whom it speaks
	said     []byte  // what has been read of it before
}

// adopt makes a connection of an accepted socket (fd, or s when it is served by goroutines).
func (l *loop) adopt(fd int, s *stream, o origin) {
	if l.stopping {
		l.server.left(o.address)
		l.conns.Add(-1)
		if s != nil {
			s.abandon()
		} else {
			closeFD(fd)
		}
		return
	}
	c := l.take(stateGreeting)
	c.fd, c.address, c.listener = int32(fd), o.address, o.listener
	c.flags |= flagTold
	if o.local {
		c.flags |= flagLocal
	}
	if o.over {
		c.flags |= flagOverLimit
	}
	c.limit = l.limits.FirstMessageBytesMax
	if o.proxied {
		l.throughProxy(c, o.from)
	}
	if s != nil {
		c.fd = -1
		l.serve(c, s)
	} else if err := l.arm(c); err != nil {
		l.finish(c, err)
		return
	}
	if o.listener.link && o.listener.tls == nil {
		l.open(c, Link, 0, &Info{})
	} else {
		l.schedule(c, l.now+int64(l.limits.HandshakeTimeout))
	}
	if len(o.said) > 0 {
		l.feed(c, o.said)
	}
	if s != nil {
		s.start()
	}
}

// open completes a handshake and tells the handler.
func (l *loop) open(c *conn, f Framing, s wamp.Serializer, info *Info) {
	l.unschedule(c)
	c.state, c.framing, c.serializer = stateOpen, f, s
	c.flags &^= flagTold
	c.enc, c.opcode = encodingOf(f, s), opcodeOf(s)
	l.describe(c, info)
	switch f {
	case Link:
		c.limit, c.peerMax = l.limits.LinkFrameBytesMax, l.limits.LinkFrameBytesMax
	case WebSocket, WebSocketBatched:
		c.peerMax = boundMax // RFC 6455 has no way to tell
		l.awaitSilence(c)
	case RawSocket:
		l.awaitSilence(c)
	}
	info.MaxMessage = c.peerMax
	l.h.Opened(c.id(), info)
}

// describe says what is known of c.
func (l *loop) describe(c *conn, info *Info) {
	info.Framing, info.Serializer, info.Binary = c.framing, c.serializer, c.serializer != wamp.JSON
	info.Peer, info.Local = l.peerOf(c), c.has(flagLocal)
	if p, proxied := l.clients[c.slot]; proxied && p.told {
		info.Local = false
		if p.IsValid() {
			info.Peer = p.String()
		}
	}
	if st := c.stream(); st != nil {
		if t, ok := st.nc.(interface{ ConnectionState() tls.ConnectionState }); ok { // of TLS and of QUIC
			state := t.ConnectionState()
			info.TLS, info.Secure = &state, true
		} else if p, ok := st.nc.(pipe); ok {
			info.Secure, info.Quiet = p.client.Secure, p.client.Quiet
		}
	} else if s := c.seam(); s != nil {
		state := s.tls.ConnectionState()
		info.TLS, info.Secure = &state, true
	}
	info.MaxMessage = c.maxMessage()
}

// Describe implements Loop.
func (l *loop) Describe(id ConnID) (info Info, ok bool) {
	c := l.table.opened(id)
	if c == nil {
		return info, false
	}
	l.describe(c, &info)
	return info, true
}

// peerOf is the address of the connection's other end as text.
func (l *loop) peerOf(c *conn) string {
	if st := c.stream(); st != nil {
		return addrText(st.raw.RemoteAddr())
	}
	return speaker{AddrPort: peerOfFD(int(c.fd))}.String()
}

func addrText(a net.Addr) string {
	if a == nil || a.String() == "" || a.String() == "@" {
		return unixText
	}
	return a.String()
}
