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

// trunks are the QUIC connections of one client or opener. Its sessions share them: each is a stream.
type trunks struct {
	busy    chan struct{} // held while one is looked for or dialed
	open    []*trunk
	leaving sync.WaitGroup
}

func newTrunks() *trunks { return &trunks{busy: make(chan struct{}, 1)} }

// trunk is one QUIC connection, with a socket of its own.
type trunk struct {
	address   string
	from      netip.Addr
	socket    *net.UDPConn
	transport *quic.Transport
	conn      *quic.Conn
	branches  int
	silent    atomic.Bool // a stream's end was not answered: the router may be gone
}

// branch is a stream of a trunk, as a net.Conn.
type branch struct {
	*quic.Stream
	trunk  *trunk
	of     *trunks
	once   sync.Once
	closed chan struct{}

	reading, writing sync.Mutex // held within Read and Write
}

// dial opens a stream to e, on a connection that is there, or on a new one.
func (t *trunks) dial(ctx context.Context, e endpoint, tc *tls.Config) (net.Conn, error) {
	select {
	case t.busy <- struct{}{}:
		defer func() { <-t.busy }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for _, k := range t.open {
		if k.address != e.address || k.from != e.from || k.silent.Load() {
			continue
		}
		if s, err := k.conn.OpenStream(); err == nil { // else it is full, or lost: who is on it will find out
			return t.branch(k, s), nil
		}
	}
	k, err := dialTrunk(ctx, e, tc)
	if err != nil {
		return nil, err
	}
	s, err := k.conn.OpenStreamSync(ctx)
	if err != nil {
		k.close()
		return nil, err
	}
	t.open = append(t.open, k)
	return t.branch(k, s), nil
}

func (t *trunks) branch(k *trunk, s *quic.Stream) *branch {
	k.branches++
	return &branch{Stream: s, trunk: k, of: t, closed: make(chan struct{})}
}

func dialTrunk(ctx context.Context, e endpoint, tc *tls.Config) (*trunk, error) {
	to, err := net.ResolveUDPAddr("udp", e.address)
	if err != nil {
		return nil, err
	}
	var from *net.UDPAddr
	if e.from.IsValid() {
		from = net.UDPAddrFromAddrPort(netip.AddrPortFrom(e.from, 0))
	}
	socket, err := net.ListenUDP("udp", from)
	if err != nil {
		return nil, err
	}
	k := &trunk{address: e.address, from: e.from, socket: socket, transport: &quic.Transport{Conn: socket}}
	tc = tlsFor(e, tc)
	tc.NextProtos = []string{wamp.ALPN}
	k.conn, err = k.transport.Dial(ctx, to, tc, &quic.Config{KeepAlivePeriod: quicIdleTimeout / 3, MaxIdleTimeout: quicIdleTimeout})
	if err != nil {
		k.transport.Close()
		socket.Close()
		return nil, err
	}
	return k, nil
}

func (k *trunk) close() {
	k.conn.CloseWithError(0, "")
	k.transport.Close()
	k.socket.Close()
}

func (b *branch) Read(p []byte) (int, error) {
	b.reading.Lock()
	defer b.reading.Unlock()
	if b.isClosed() {
		return 0, net.ErrClosed
	}
	n, err := b.Stream.Read(p)
	if err != nil && b.isClosed() {
		err = net.ErrClosed
	}
	return n, err
}

func (b *branch) Write(p []byte) (int, error) {
	b.writing.Lock()
	defer b.writing.Unlock()
	if b.isClosed() {
		return 0, net.ErrClosed
	}
	return b.Stream.Write(p)
}

func (b *branch) isClosed() bool {
	select {
	case <-b.closed:
		return true
	default:
		return false
	}
}

// Close wakes who reads or writes. What is written still goes, so the connection stays until the router has answered the stream's end, or
// closeTimeout.
func (b *branch) Close() error {
	b.once.Do(func() {
		close(b.closed)
		b.SetDeadline(time.Unix(1, 0))
		b.of.leaving.Go(b.leave)
	})
	return nil
}

func (b *branch) leave() {
	b.writing.Lock()
	b.Stream.Close()
	b.writing.Unlock()
	b.reading.Lock()
	b.SetReadDeadline(time.Now().Add(closeTimeout))
	if _, err := io.Copy(io.Discard, b.Stream); errors.Is(err, os.ErrDeadlineExceeded) {
		b.trunk.silent.Store(true)
	}
	b.CancelRead(0)
	b.reading.Unlock()

	b.of.busy <- struct{}{}
	b.trunk.branches--
	last := b.trunk.branches == 0
	if last {
		b.of.open = slices.DeleteFunc(b.of.open, func(k *trunk) bool { return k == b.trunk })
	}
	<-b.of.busy
	if last {
		b.trunk.close()
	}
}

func (b *branch) LocalAddr() net.Addr  { return b.trunk.conn.LocalAddr() }
func (b *branch) RemoteAddr() net.Addr { return b.trunk.conn.RemoteAddr() }
