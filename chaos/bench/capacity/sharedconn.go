package capacity

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"kleeblatt/internal/wamp"
)

// sharedConnIdleTimeout equals the client's default SilenceTimeout. A killed node sends nothing
// over UDP, so detecting its failure takes this long.
const sharedConnIdleTimeout = 9 * time.Second

// sharedConn is one QUIC connection that carries all sessions with a node. A socket per client
// would exceed the usual limit on file descriptors.
type sharedConn struct{ conn *quic.Conn }

func dialSharedConn(ctx context.Context, address string, config *tls.Config) (*sharedConn, error) {
	config.NextProtos = []string{wamp.ALPN}
	conn, err := quic.DialAddr(ctx, address, config,
		&quic.Config{MaxIdleTimeout: sharedConnIdleTimeout, KeepAlivePeriod: time.Second})
	return &sharedConn{conn}, err
}

func (c *sharedConn) close() { c.conn.CloseWithError(0, "") }

// dialerWithFallback returns a client.Options.Connect that uses primary until it has failed, and
// then fallback.
func dialerWithFallback(primary, fallback *sharedConn) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		conn := primary.conn
		if conn.Context().Err() != nil {
			conn = fallback.conn
		}
		s, err := conn.OpenStreamSync(ctx)
		if err != nil {
			return nil, err
		}
		return quicStreamConn{s, conn}, nil
	}
}

// quicStreamConn is a QUIC stream as a net.Conn.
type quicStreamConn struct {
	*quic.Stream
	conn *quic.Conn
}

func (s quicStreamConn) LocalAddr() net.Addr  { return s.conn.LocalAddr() }
func (s quicStreamConn) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }

// Close ends both directions. It may be called during a Read or Write.
func (s quicStreamConn) Close() error {
	s.CancelRead(0)
	s.CancelWrite(0)
	return nil
}
