//go:build !slim

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"kleeblatt/internal/wamp"
)

// quicIdleTimeout ends a QUIC connection whose peer sends nothing.
const quicIdleTimeout = 30 * time.Second

// quicPool holds the QUIC connections of one Client or BareSessionOpener. Sessions share the connections, each with its
// own stream.
type quicPool struct {
	lock           chan struct{} // a lock that guards openConns and their openStreamCount; held while dialing
	openConns      []*quicConn
	closingStreams sync.WaitGroup
}

func newQUICPool() *quicPool { return &quicPool{lock: make(chan struct{}, 1)} }

// quicConn is one QUIC connection, with a socket of its own.
type quicConn struct {
	address         string
	localAddr       netip.Addr
	socket          *net.UDPConn
	transport       *quic.Transport
	conn            *quic.Conn
	openStreamCount int
	isUnresponsive  atomic.Bool // the router did not confirm the end of a stream, so it may be gone
}

// quicStream adapts a stream of a quicConn to net.Conn.
type quicStream struct {
	*quic.Stream
	conn      *quicConn
	pool      *quicPool
	closeOnce sync.Once
	closed    chan struct{}

	readMu, writeMu sync.Mutex // held during Read and during Write, respectively
}

// dial opens a stream to e, on an existing connection if possible.
func (t *quicPool) dial(ctx context.Context, e endpoint, tc *tls.Config) (net.Conn, error) {
	select {
	case t.lock <- struct{}{}:
		defer func() { <-t.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for _, k := range t.openConns {
		if k.address != e.address || k.localAddr != e.localAddr || k.isUnresponsive.Load() || k.conn.RemoteAddr().String() == e.avoidedAddress {
			continue
		}
		if s, err := k.conn.OpenStream(); err == nil { // on an error, the connection is lost or has no free streams, so try the next one
			return t.wrapStream(k, s), nil
		}
	}
	k, err := dialQUIC(ctx, e, tc)
	if err != nil {
		return nil, err
	}
	s, err := k.conn.OpenStreamSync(ctx)
	if err != nil {
		k.close()
		return nil, err
	}
	t.openConns = append(t.openConns, k)
	return t.wrapStream(k, s), nil
}

func (t *quicPool) wrapStream(k *quicConn, s *quic.Stream) *quicStream {
	k.openStreamCount++
	return &quicStream{Stream: s, conn: k, pool: t, closed: make(chan struct{})}
}

func dialQUIC(ctx context.Context, e endpoint, tc *tls.Config) (*quicConn, error) {
	to, err := net.ResolveUDPAddr("udp", e.resolvedAddress)
	if err != nil {
		return nil, err
	}
	var from *net.UDPAddr
	if e.localAddr.IsValid() {
		from = net.UDPAddrFromAddrPort(netip.AddrPortFrom(e.localAddr, 0))
	}
	socket, err := net.ListenUDP("udp", from)
	if err != nil {
		return nil, err
	}
	k := &quicConn{address: e.address, localAddr: e.localAddr, socket: socket, transport: &quic.Transport{Conn: socket}}
	tc = tlsConfigFor(e, tc)
	tc.NextProtos = []string{wamp.ALPN}
	k.conn, err = k.transport.Dial(ctx, to, tc, &quic.Config{KeepAlivePeriod: quicIdleTimeout / 3, MaxIdleTimeout: quicIdleTimeout})
	if err != nil {
		k.transport.Close()
		socket.Close()
		return nil, err
	}
	return k, nil
}

func (k *quicConn) close() {
	k.conn.CloseWithError(0, "")
	k.transport.Close()
	k.socket.Close()
}

func (b *quicStream) Read(p []byte) (int, error) {
	b.readMu.Lock()
	defer b.readMu.Unlock()
	if b.isClosed() {
		return 0, net.ErrClosed
	}
	n, err := b.Stream.Read(p)
	if err != nil && b.isClosed() {
		err = net.ErrClosed
	}
	return n, err
}

func (b *quicStream) Write(p []byte) (int, error) {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if b.isClosed() {
		return 0, net.ErrClosed
	}
	return b.Stream.Write(p)
}

func (b *quicStream) isClosed() bool {
	select {
	case <-b.closed:
		return true
	default:
		return false
	}
}

// Close unblocks Read and Write. So that written data still arrives, the connection stays open until the router has
// closed its side of the stream, or for closeTimeout.
func (b *quicStream) Close() error {
	b.closeOnce.Do(func() {
		close(b.closed)
		b.SetDeadline(time.Unix(1, 0))
		b.pool.closingStreams.Go(b.finishClose)
	})
	return nil
}

func (b *quicStream) finishClose() {
	b.writeMu.Lock()
	b.Stream.Close()
	b.writeMu.Unlock()
	b.readMu.Lock()
	b.SetReadDeadline(time.Now().Add(closeTimeout))
	if _, err := io.Copy(io.Discard, b.Stream); errors.Is(err, os.ErrDeadlineExceeded) {
		b.conn.isUnresponsive.Store(true)
	}
	b.CancelRead(0)
	b.readMu.Unlock()

	b.pool.lock <- struct{}{}
	b.conn.openStreamCount--
	wasLastStream := b.conn.openStreamCount == 0
	if wasLastStream {
		b.pool.openConns = slices.DeleteFunc(b.pool.openConns, func(k *quicConn) bool { return k == b.conn })
	}
	<-b.pool.lock
	if wasLastStream {
		b.conn.close()
	}
}

func (b *quicStream) LocalAddr() net.Addr  { return b.conn.conn.LocalAddr() }
func (b *quicStream) RemoteAddr() net.Addr { return b.conn.conn.RemoteAddr() }
