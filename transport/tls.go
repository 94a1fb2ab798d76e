package transport

import (
	"crypto/tls"
	"io"
	"net"
	"time"
)

// A TLS connection starts with two goroutines (stream.go), because the handshake of crypto/tls is
// slow and needs a blocking connection. Once the connection is open, the loop takes it over. From
// then on the loop does the system calls, and crypto/tls reads and writes only memory:
//
//	socket ─▶ loop.tlsBuffers.in ─▶ tlsAdapter.Read ─▶ tls.Conn.Read ─▶ loop.readBuffer ─▶ messages
//	socket ◀─ loop.tlsBuffers.out ◀─ tlsAdapter.Write ◀─ tls.Conn.Write ◀─ the iteration's output, in one piece
//
// So an idle connection has no goroutine and no buffer of its own, the messages of an iteration
// share as few records as possible, and TLS clients have the same limits and timing as all others.

// tlsAdapter is the net.Conn below a tls.Conn. It uses the socket until takeOverStream, and the
// loop's buffers afterwards.
type tlsAdapter struct {
	net.Conn                   // the socket; nil after takeOverStream
	loop             *loop     // the loop that serves the connection; nil before takeOverStream
	tls              *tls.Conn // the TLS connection above this adapter; nil before takeOverStream
	unreadCiphertext []byte    // ciphertext that the loop has read and TLS has not consumed
	partialRecord    []byte    // the start of an incomplete record, saved between two reads; see tls_input.go
	reachedEOF       bool      // the socket has reached EOF
	inputErr         error     // the error or EOF to report after the buffered messages
	// ciphertext that the socket has not accepted, starting at unsentOffset; nil if there is none
	unsentCiphertext []byte
	unsentOffset     int
	unsentPlainBytes int // the number of plaintext bytes from which the unsent ciphertext was made
}

// errWouldBlock is a temporary error, so crypto/tls preserves its state and continues at the next
// Read.
var errWouldBlock net.Error = wouldBlockError{}

type wouldBlockError struct{}

func (wouldBlockError) Error() string   { return "transport: read would block" }
func (wouldBlockError) Timeout() bool   { return true }
func (wouldBlockError) Temporary() bool { return true }

func (a *tlsAdapter) Read(p []byte) (int, error) {
	switch {
	case len(a.unreadCiphertext) > 0:
		n := copy(p, a.unreadCiphertext)
		a.unreadCiphertext = a.unreadCiphertext[n:]
		return n, nil
	case a.loop == nil:
		return a.Conn.Read(p)
	case a.reachedEOF:
		return 0, io.EOF
	}
	return 0, errWouldBlock
}

func (a *tlsAdapter) Write(p []byte) (int, error) {
	if a.loop == nil {
		return a.Conn.Write(p)
	}
	a.loop.tlsBuffers.outgoingCiphertext = append(a.loop.tlsBuffers.outgoingCiphertext, p...)
	return len(p), nil
}

// SetWriteDeadline does nothing after takeOverStream. crypto/tls calls it before it sends
// close_notify.
func (a *tlsAdapter) SetWriteDeadline(t time.Time) error {
	if a.loop == nil {
		return a.Conn.SetWriteDeadline(t)
	}
	return nil
}

// tlsAdapter returns the adapter of a TLS connection that the loop has taken over, or nil.
func (c *conn) tlsAdapter() *tlsAdapter {
	if c.extraState == nil {
		return nil
	}
	return c.extraState.tlsAdapter
}

// takeOverStream moves an open TLS connection, or a plain one on a port where TLS is optional, from
// the goroutines of s to the loop. The reader goroutine must be waiting for the loop. If the writer
// goroutine is busy or the connection cannot be polled, takeOverStream returns false, and the
// goroutines continue to serve the connection.
func (l *loop) takeOverStream(c *conn, s *stream) bool {
	if c.state != stateOpen || s.isStopped || s.inFlightBytes > 0 || c.outputBacklog != nil {
		return false
	}

	var adapter *tlsAdapter
	t, usesTLS := s.netConn.(*tls.Conn)
	if usesTLS {
		adapter, _ = t.NetConn().(*tlsAdapter)
	}
	if adapter == nil && !s.isTLSOptional {
		return false
	}

	fd, ok := l.server.dupDescriptor(unwrapProxyConn(s.rawConn))
	if !ok {
		return false
	}

	c.fd = int32(fd)
	if l.addToEpoll(c) != nil {
		closeFD(fd)
		c.fd = -1
		return false
	}

	s.leaveConnOpen = true
	s.stopGoroutines()
	s.rawConn.Close() // the socket stays open, because fd is a duplicate of its descriptor

	c.extraState.stream = nil
	l.connTable.streamCount--
	if adapter == nil {
		return true
	}

	adapter.Conn = nil
	adapter.loop = l
	adapter.tls = t
	c.extraState.tlsAdapter = adapter

	l.decryptInput(c) // TLS may have buffered records already
	return true
}

// tlsBuffers is the scratch space that all TLS connections of a loop share. Its contents are valid
// only during one read or write of one connection.
type tlsBuffers struct {
	receivedCiphertext []byte // ciphertext read from the socket
	recordBuffer       []byte // the buffer that is lent to crypto/tls to decrypt records in
	plaintext          []byte // plaintext collected from several ranges of the arena
	outgoingCiphertext []byte // ciphertext to write to the socket
}

// readTLS reads from a TLS connection once and delivers the complete messages.
func (l *loop) readTLS(c *conn) {
	if l.tlsBuffers.receivedCiphertext == nil {
		l.tlsBuffers.receivedCiphertext = make([]byte, l.limits.ReadBytesPerIteration)
	}

	n, wouldBlock, err := readFD(int(c.fd), l.tlsBuffers.receivedCiphertext[:l.readLimit(c)])
	switch {
	case wouldBlock:
		return
	case err != nil:
		l.closeNow(c, err)
		return
	case n > 0:
		l.recordRead(c, n)
	}

	c.extraState.tlsAdapter.unreadCiphertext = l.tlsBuffers.receivedCiphertext[:n]
	c.extraState.tlsAdapter.reachedEOF = n == 0
	l.decryptInput(c)
}

// decryptInput decrypts all complete records and delivers their messages.
func (l *loop) decryptInput(c *conn) {
	s := c.extraState.tlsAdapter
	l.lendRecordBuffer(s)
	defer l.reclaimRecordBuffer(s)

	for err := error(nil); err == nil; {
		n := 0
		for n < len(l.readBuffer) && err == nil {
			var more int
			more, err = s.tls.Read(l.readBuffer[n:])
			n += more
			if err == nil && s.hasNoInput() {
				err = errWouldBlock // saves the Read that would report it
			}
		}

		l.writeCiphertext(c, s, 0) // reading a TLS key update may have produced a response to send
		if n > 0 && l.isReading(c) {
			l.feedInput(c, l.readBuffer[:n])
		}
		if c.state == stateDead {
			return
		}

		if err != nil && err != errWouldBlock {
			s.inputErr = err
			l.finishTLSInput(c)
		}
	}

	s.unreadCiphertext = nil
}

// finishTLSInput handles the EOF or error in tlsAdapter.inputErr. It does nothing while c accepts
// no input, because the earlier messages have to be delivered first.
func (l *loop) finishTLSInput(c *conn) {
	s := c.tlsAdapter()
	if s == nil || s.inputErr == nil || (l.isReading(c) && !c.acceptsInput()) {
		return
	}

	err := s.inputErr
	s.inputErr = nil
	if isEOF(err) {
		l.onInputEnded(c)
	} else {
		l.closeNow(c, err)
	}
}

// maxEncryptBytes is the most plaintext that is encrypted in one step. Once the socket is full, the
// remaining output is queued unencrypted, because encrypting a huge message would stall the loop.
const maxEncryptBytes = 64 << 10

// lowMemoryEncryptBytes replaces maxEncryptBytes once a quarter of the node's outbox budget is
// used. Smaller steps save memory, because each connection needs its own buffer for the ciphertext
// that its socket does not accept. With the overhead of TLS, this size fits a buffer of 16 KiB.
const lowMemoryEncryptBytes = 15 << 10

func (l *loop) encryptChunkBytes() int {
	if l.outboxUsageAbove(4) {
		return lowMemoryEncryptBytes
	}
	return maxEncryptBytes
}

// writeRangesTLS encrypts and writes c's output in the arena, which is the linked list of byte
// ranges that starts at the index head. Once the socket is full, it adds the rest to the backlog.
func (l *loop) writeRangesTLS(c *conn, s *tlsAdapter, head uint32) {
	encryptedBytes := 0
	writable := !c.hasFlag(flagHasBacklog)
	for at, skip := head, 0; at != 0 && writable; {
		var plaintext []byte
		plaintext, at, skip = l.nextPlaintext(at, skip)
		writable = l.encryptAndWrite(c, s, plaintext)
		if writable {
			c.accountSentBytes(len(plaintext))
			l.counters.bytesOut += uint64(len(plaintext))
		} else if c.state == stateDead {
			return
		}
		encryptedBytes += len(plaintext)
	}

	if !writable {
		l.appendRangesToBacklog(c, head, encryptedBytes)
	}
}

// nextPlaintext returns the next bytes to encrypt. They start at the offset skip in the arena range
// with the index at. next and nextSkip are the arguments for the following call; next is 0 at the
// end of the output.
func (l *loop) nextPlaintext(at uint32, skip int) (p []byte, next uint32, nextSkip int) {
	r, size := l.arena.ranges[at], l.encryptChunkBytes()
	p = l.arena.buf[int(r.start)+skip : r.endOffset]
	if len(p) > size {
		return p[:size], at, skip + size
	} else if r.nextIndex == 0 {
		return p, 0, 0
	}

	l.tlsBuffers.plaintext = append(l.tlsBuffers.plaintext[:0], p...)
	for at = r.nextIndex; at != 0; at = l.arena.ranges[at].nextIndex {
		p = l.arena.buf[l.arena.ranges[at].start:l.arena.ranges[at].endOffset]
		if space := size - len(l.tlsBuffers.plaintext); len(p) > space {
			l.tlsBuffers.plaintext = append(l.tlsBuffers.plaintext, p[:space]...)
			return l.tlsBuffers.plaintext, at, space
		}
		l.tlsBuffers.plaintext = append(l.tlsBuffers.plaintext, p...)
	}
	return l.tlsBuffers.plaintext, 0, 0
}

// encryptAndWrite encrypts and writes bytes of the outbox. It returns false if the connection has
// failed, or if the socket is full and ciphertext remains in s.unsent.
func (l *loop) encryptAndWrite(c *conn, s *tlsAdapter, plaintext []byte) bool {
	if _, err := s.tls.Write(plaintext); err != nil {
		l.tlsBuffers.outgoingCiphertext = l.tlsBuffers.outgoingCiphertext[:0]
		l.closeNow(c, err)
		return false
	}
	return l.writeCiphertext(c, s, len(plaintext))
}

// writeCiphertext writes the ciphertext in loop.tlsBuffers.out, which was made from plainBytes
// bytes of plaintext. It reports whether the socket accepted all of it.
func (l *loop) writeCiphertext(c *conn, s *tlsAdapter, plainBytes int) bool {
	b := l.tlsBuffers.outgoingCiphertext
	l.tlsBuffers.outgoingCiphertext = l.tlsBuffers.outgoingCiphertext[:0]
	if len(b) == 0 {
		return true
	}

	if s.unsentCiphertext == nil {
		n, err := writeFD(int(c.fd), b)
		l.counters.writeCount++
		if err != nil && !l.postponesWriteError(c) {
			l.closeNow(c, err)
			return false
		}
		b = b[n:]
		if len(b) == 0 {
			return true
		}
	}

	s.unsentCiphertext = append(l.bufferPool.grow(s.unsentCiphertext, len(b)), b...)
	s.unsentPlainBytes += plainBytes
	l.onBacklogGrown(c)
	return false
}

// writeBacklogTLS writes the unsent ciphertext and then the backlog, until the socket is full.
func (l *loop) writeBacklogTLS(c *conn, s *tlsAdapter) {
	if s.unsentCiphertext != nil && !l.writeUnsentCiphertext(c, s) {
		return
	}

	for b := c.outputBacklog; len(b.unwrittenSegments()) > 0; {
		plaintext, size := l.tlsBuffers.plaintext[:0], l.encryptChunkBytes()
		for len(plaintext) < size && len(b.unwrittenSegments()) > 0 {
			p := b.unwrittenSegments()[0].bytes()
			p = p[:min(len(p), size-len(plaintext))]
			plaintext = append(plaintext, p...)
			l.advanceBacklog(b, len(p))
		}
		l.tlsBuffers.plaintext = plaintext

		if !l.encryptAndWrite(c, s, plaintext) {
			return
		}
		l.onBacklogWritten(c, len(plaintext))
	}
}

// writeUnsentCiphertext writes s.unsent, and reports whether all of it was written.
func (l *loop) writeUnsentCiphertext(c *conn, s *tlsAdapter) bool {
	n, err := writeFD(int(c.fd), s.unsentCiphertext[s.unsentOffset:])
	l.counters.writeCount++
	if err != nil {
		l.closeNow(c, err)
		return false
	}

	s.unsentOffset += n
	writtenPlainBytes := min(n, s.unsentPlainBytes) // n counts ciphertext, which is longer than its plaintext
	all := s.unsentOffset == len(s.unsentCiphertext)
	if all {
		writtenPlainBytes = s.unsentPlainBytes
		l.bufferPool.put(s.unsentCiphertext)
		s.unsentCiphertext = nil
		s.unsentOffset = 0
	}

	s.unsentPlainBytes -= writtenPlainBytes
	l.onBacklogWritten(c, writtenPlainBytes)
	return all
}

// sendCloseNotify sends the TLS alert close_notify. All other output has been written, so the
// socket can take it.
func (l *loop) sendCloseNotify(c *conn, s *tlsAdapter) {
	s.tls.CloseWrite()
	if s.unsentCiphertext == nil {
		writeFD(int(c.fd), l.tlsBuffers.outgoingCiphertext)
	}
	l.tlsBuffers.outgoingCiphertext = l.tlsBuffers.outgoingCiphertext[:0]
}

// unwrapProxyConn returns the connection below a proxyHeaderConn, or nc itself.
func unwrapProxyConn(nc net.Conn) net.Conn {
	if b, ok := nc.(*proxyHeaderConn); ok {
		return b.Conn
	}
	return nc
}
