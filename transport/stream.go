package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
)

const (
	// streamBufferBytesMin is what an idle goroutine connection keeps for its next read.
	streamBufferBytesMin = 4 << 10
	// streamBufferBytesMax is a TLS record's payload: no read returns more.
	streamBufferBytesMax = 16 << 10
)

// stream is a connection that is served by two goroutines. If it is over TLS, the loop takes it over once its client
// is in (takeOver). The reader hands over one chunk at a time and waits until the loop has taken it, so the reader of
// a paused connection blocks. The writer gets the segments of the backlog and reports each one that it has
// written, which shows that a slow client reads; meanwhile the loop appends to the backlog. The loop itself never
// reads, writes or waits.
type stream struct {
	nc    net.Conn
	raw   net.Conn // below TLS; closing it never blocks
	loop  *loop
	id    ConnID
	taken chan bool     // loop to reader: read on (true) or leave (false)
	write chan [][]byte // loop to writer: pieces, or none to shut the sending side; closed at the end

	movedAt atomic.Int64 // when a pieceWriter last made progress, or 0

	handshake *tlsHandshake // set for clients over TLS

	// Of the loop:
	chunk    []byte   // read, not yet taken
	err      error    // how the input ended, behind chunk
	held     bool     // chunk or err wait for Resume
	pieces   [][]byte // lent to the writer while inFlight > 0
	written  int      // of those, the ones that it has reported
	inFlight int      // bytes that the writer has
	full     bool     // the writer had to wait for the socket since the outbox was last empty
	left     bool     // write is closed

	detached bool // the writer leaves nc open; written before write is closed
}

func newStream(nc net.Conn) *stream {
	s := &stream{nc: nc, raw: nc, taken: make(chan bool, 1), write: make(chan [][]byte, 2)}
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		s.raw = t.NetConn()
	}
	if b, ok := s.raw.(*seam); ok {
		s.raw = b.Conn
	}
	return s
}

// start begins reading and writing for s.loop.
func (s *stream) start() {
	s.loop.server.goroutines.Go(s.reader)
	if s.handshake == nil {
		s.loop.server.goroutines.Go(s.writer)
	}
}

func (s *stream) reader() {
	if b, ok := s.raw.(*belowTLS); ok && !s.introduction(b) {
		return
	}
	if s.handshake != nil { // the writer starts later, because it must not use the connection meanwhile
		s.handshake.run(s.nc.(*tls.Conn))
		s.loop.server.goroutines.Go(s.writer)
	}
	buf := make([]byte, streamBufferBytesMin)
	for {
		n, err := s.nc.Read(buf)
		if err != nil {
			s.loop.server.answerPlain(err)
		}
		if !s.loop.post(mail{kind: mailRead, stream: s, id: s.id, buf: buf[:n], err: err}) {
			return
		}
		if !<-s.taken || err != nil {
			return
		}
		if n == len(buf) && n < streamBufferBytesMax {
			buf = make([]byte, 2*n)
		}
	}
}

func (s *stream) writer() {
	for pieces := range s.write {
		if len(pieces) == 0 {
			s.closeWrite()
			continue
		}
		err := s.writePieces(pieces)
		s.loop.post(mail{kind: mailWritten, stream: s, id: s.id, err: err})
	}
	if !s.detached {
		s.nc.Close()
	}
}

// pieceWriter is a connection that can report progress within one write, because no kernel does that for it.
type pieceWriter interface {
	writePiece(p []byte, movedAt *atomic.Int64) error
}

// writePieces writes all pieces, and reports each of them except the last.
func (s *stream) writePieces(pieces [][]byte) error {
	last := len(pieces) - 1
	for _, p := range pieces[:last] {
		s.awaitRoom()
		var err error
		if w, ok := s.nc.(pieceWriter); ok {
			err = w.writePiece(p, &s.movedAt)
		} else {
			_, err = s.nc.Write(p)
		}
		if err != nil {
			return err
		}
		s.loop.post(mail{kind: mailWriting, stream: s, id: s.id, buf: p})
	}
	_, err := s.nc.Write(pieces[last])
	return err
}

// tellFull tells the loop that the socket is full: the other end has to make room for what follows.
func (s *stream) tellFull() { s.loop.post(mail{kind: mailFull, stream: s, id: s.id}) }

// closeWrite shuts the sending side of TLS and of the connection below.
func (s *stream) closeWrite() {
	type closer interface{ CloseWrite() error }
	if t, ok := s.nc.(*tls.Conn); ok {
		t.CloseWrite()
	}
	if w, ok := s.raw.(closer); ok {
		w.CloseWrite()
	}
}

// shut asks the writer to shut the sending side. Called when nothing is in flight, so there is room in the
// channel.
func (s *stream) shut() { s.write <- nil }

// abandon ends both goroutines; it does not block.
func (s *stream) abandon() {
	s.raw.Close()
	s.leave()
}

func (s *stream) leave() {
	if s.left {
		return
	}
	s.left = true
	close(s.write)
	select {
	case s.taken <- false:
	default:
	}
}

// streamRead takes a chunk from a reader.
func (l *loop) streamRead(m *mail) {
	s := m.stream
	c := l.table.find(m.id)
	if c == nil || c.stream() != s || s.left {
		select {
		case s.taken <- false:
		default:
		}
		return
	}
	l.heard(c, len(m.buf))
	s.chunk, s.err, s.held = m.buf, m.err, true
	l.streamResume(c, s)
	l.weigh(c)
}

// streamResume hands on what the reader has read, unless the connection does not take input now.
func (l *loop) streamResume(c *conn, s *stream) {
	if !s.held || l.reads(c) && !c.takes() {
		return
	}
	s.held = false
	chunk, err := s.chunk, s.err
	s.chunk = nil
	if len(chunk) > 0 && l.reads(c) {
		l.feed(c, chunk)
	}
	if c.state == stateDead {
		return
	}
	if err != nil {
		l.streamEnded(c, s, err)
		return
	}
	if !l.takeOver(c, s) {
		s.taken <- true
	}
}

// streamEnded is the end of the input. Messages that wait behind a pause or the turn's end go first.
func (l *loop) streamEnded(c *conn, s *stream, err error) {
	if l.reads(c) && !c.takes() {
		s.err, s.held = err, true
		return
	}
	if isEOF(err) {
		l.inputEnded(c)
		return
	}
	l.tellTLS(c, err)
	l.finish(c, err)
}

// tellTLS warns that a client did not get as far as TLS: one of both ends does not take the other's certificate
// or version, or it is no TLS. answerPlain has told of those who speak HTTP.
func (l *loop) tellTLS(c *conn, err error) {
	e := tls.RecordHeaderError{}
	if c.state != stateGreeting || c.listener.link || !strings.Contains(err.Error(), "tls: ") || errors.As(err, &e) && speaksPlain(&e) {
		return
	}
	l.server.notice("a client was refused: TLS handshake failed", l.speakerOf(c), "", func() string {
		return "a client was refused: TLS handshake failed: " + err.Error()
	})
}

// handOver gives the writer what has gathered, if it is idle.
func (l *loop) handOver(c *conn) {
	s := c.stream()
	if s == nil || s.left || s.inFlight > 0 || c.out == nil {
		return
	}
	for _, segment := range c.out.pending() {
		s.pieces = append(s.pieces, segment.bytes())
		s.inFlight += len(segment.bytes())
	}
	if s.inFlight == 0 {
		l.dropBacklog(c)
		return
	}
	c.flags |= flagUnsent
	l.counters.writes++
	s.write <- s.pieces
}

// streamFull is told when the writer waits for the socket.
func (l *loop) streamFull(m *mail) {
	if c := l.table.find(m.id); c != nil && c.stream() == m.stream {
		m.stream.full = true
	}
}

// streamWriting is told when the writer has written a piece of its buffer.
func (l *loop) streamWriting(m *mail) {
	s := m.stream
	if c := l.table.find(m.id); c != nil && c.stream() == s && !s.left {
		s.inFlight -= len(m.buf)
		s.pieces[s.written] = nil
		s.written++
		l.advance(c.out, len(m.buf))
		l.wrote(c, len(m.buf))
	}
}

// streamWritten takes the pieces back from the writer.
func (l *loop) streamWritten(m *mail) {
	s := m.stream
	c := l.table.find(m.id)
	if c == nil || c.stream() != s || s.left {
		return
	}
	n := s.inFlight
	s.inFlight = 0
	clear(s.pieces)
	s.pieces = s.pieces[:0]
	s.written = 0
	if m.err != nil {
		l.finish(c, m.err)
		return
	}
	l.advance(c.out, n)
	l.wrote(c, n)
	c.flags &^= flagUnsent
	l.handOver(c)
	s.full = s.full && s.inFlight > 0
	if c.state == stateClosing && c.queued == 0 {
		l.drainedClose(c)
	}
}
