package transport

import (
	"bytes"
	"crypto/tls"
	"io"
	"slices"
)

// maxLinkHandshakes limits the accepted link connections that have not completed their TLS
// handshake. Each takes a descriptor and two goroutines, and anybody can open one. The limit fits
// all peers of the largest cluster twice.
const maxLinkHandshakes = 256

// beginLinkHandshake records an accepted link connection that has yet to open. At the limit it
// closes the oldest one, because a real peer needs only a few round trips.
func (l *loop) beginLinkHandshake(c *conn) {
	t := &l.connTable
	t.linkHandshakes = slices.DeleteFunc(t.linkHandshakes, func(id ConnID) bool {
		other := t.find(id)
		return other == nil || other.state != stateHandshake
	})

	if len(t.linkHandshakes) >= maxLinkHandshakes {
		l.closeNow(t.find(t.linkHandshakes[0]), ErrTimeout)
	}
	t.linkHandshakes = append(t.linkHandshakes, c.id())
}

// detectTLS waits for the first byte of a link connection, and removes TLS from the stream unless
// that byte begins a TLS handshake. A plain link begins with the length of a hello, whose first
// byte is 0. It returns the reader of the stream's input.
func (s *stream) detectTLS() io.Reader {
	first := make([]byte, 1)
	n, _ := io.ReadFull(s.rawConn, first) // after an error, the next read also fails

	if first[0] == tlsRecordHandshake {
		s.netConn.(*tls.Conn).NetConn().(*tlsAdapter).unreadCiphertext = first
		return s.netConn
	}

	s.netConn = s.rawConn
	return io.MultiReader(bytes.NewReader(first[:n]), s.rawConn)
}
