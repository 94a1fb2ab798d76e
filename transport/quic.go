//go:build !slim

package transport

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

// A QUIC port (RFC 9000) is a net.Listener whose connections are streams. Each bidirectional stream that a
// client opens is a WAMP transport of its own, served like any other. So one QUIC connection carries any
// number of sessions in any realms. WAMP has no document for this; it is what wamp-proto's issue 363 asks
// for, with the framings of the universal port.

const (
	// quicStreamsMax is how many sessions one QUIC connection may carry at a time. Each counts as a
	// connection for all other limits.
	quicStreamsMax = 1 << 16
	// How much a client may send ahead of us. Windows grow to the maximum if we read as fast as the bytes
	// come.
	quicStreamWindowBytes     = 64 << 10
	quicStreamWindowBytesMax  = 1 << 20
	quicConnectionWindowBytes = 8 << 20
)

type quicPort struct {
	socket    net.PacketConn
	transport *quic.Transport
	listener  *quic.Listener
	streams   chan net.Conn
	closed    chan struct{}
	once      sync.Once
	receivers sync.WaitGroup
	ctx       context.Context // of the port and all its connections, until end
	cancel    context.CancelFunc
	admit     func(from net.Addr) (left func(), ok bool)
	patience  time.Duration // for a connection without a stream
	conf      *quic.Config
	protocol  string
}

// listenQUIC binds a port for a protocol (ALPN). Connections are admitted and counted like streams, and
// counted out when they end. Call end after the loops have ended: the connections need the socket until then.
func listenQUIC(address, protocol string, conf *tls.Config, limits *Limits, admit func(net.Addr) (left func(), ok bool)) (ln net.Listener, end func(), err error) {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, nil, err
	}
	idle := limits.PingInterval + limits.PongTimeout
	if limits.PingInterval < 0 { // silence is not an error
		idle = 365 * 24 * time.Hour
	}
	p := &quicPort{
		socket: socket, transport: &quic.Transport{Conn: socket, StatelessResetKey: resetKey(conf)},
		streams: make(chan net.Conn), closed: make(chan struct{}), admit: admit, patience: limits.HandshakeTimeout, protocol: protocol,
	}
	p.conf = &quic.Config{
		HandshakeIdleTimeout: limits.HandshakeTimeout / 2, // and twice that for all of it
		MaxIdleTimeout:       idle,
		KeepAlivePeriod:      max(limits.PingInterval, 0),

		MaxIncomingStreams: quicStreamsMax, MaxIncomingUniStreams: -1,
		InitialStreamReceiveWindow: quicStreamWindowBytes, MaxStreamReceiveWindow: quicStreamWindowBytesMax,
		InitialConnectionReceiveWindow: quicStreamWindowBytesMax, MaxConnectionReceiveWindow: quicConnectionWindowBytes,
	}
	if protocol == LinkALPN { // a link is one stream
		p.conf.MaxStreamReceiveWindow = quicConnectionWindowBytes
	}
	p.listener, err = p.transport.Listen(forQUIC(conf, protocol), p.conf)
	if err != nil {
		socket.Close()
		return nil, nil, err
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.receivers.Go(p.receive)
	return p, p.end, nil
}

// forQUIC is a copy that asks for the protocol, as are those that conf has made for each client.
func forQUIC(conf *tls.Config, protocol string) *tls.Config {
	conf = conf.Clone()
	conf.NextProtos, conf.MinVersion = []string{protocol}, tls.VersionTLS13
	if choose := conf.GetConfigForClient; choose != nil {
		conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen != nil {
				chosen = forQUIC(chosen, protocol)
			}
			return chosen, err
		}
	}
	return conf
}

// resetKey lets a node that was restarted tell clients at once that it does not know their connections any
// more (RFC 9000 section 10.3): it has to be secret and the same again, as the certificate's key is. nil:
// there is none to be had, and they find out by themselves.
func resetKey(conf *tls.Config) *quic.StatelessResetKey {
	if choose := conf.GetConfigForClient; choose != nil {
		if chosen, err := choose(&tls.ClientHelloInfo{}); err == nil && chosen != nil {
			conf = chosen
		}
	}
	if len(conf.Certificates) == 0 {
		return nil
	}
	secret, err := x509.MarshalPKCS8PrivateKey(conf.Certificates[0].PrivateKey)
	if err != nil {
		return nil
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("kleeblatt: QUIC stateless reset"))
	return (*quic.StatelessResetKey)(mac.Sum(nil))
}

// receive takes connections, and the streams of each.
func (p *quicPort) receive() {
	for {
		c, err := p.listener.Accept(p.ctx)
		if err != nil {
			return
		}
		p.receivers.Go(func() { p.receiveStreams(c) })
	}
}

func (p *quicPort) receiveStreams(c *quic.Conn) {
	defer c.CloseWithError(0, "")
	left, ok := p.admit(c.RemoteAddr())
	if !ok {
		return
	}
	defer left()
	u := p.use(c)
	defer u.unused.Stop()
	for {
		s, err := c.AcceptStream(p.ctx)
		if err != nil {
			return
		}
		u.count(1)
		select {
		case p.streams <- &quicStream{Stream: s, conn: c, use: u}:
		case <-p.closed: // as a port that is closed refuses connections
			s.CancelRead(0)
			s.CancelWrite(0)
			u.count(-1)
		}
	}
}

// dial implements linkDialer: a connection with one stream. It leaves from the port's own socket, which end
// closes.
func (p *quicPort) dial(ctx context.Context, address string, conf *tls.Config) (net.Conn, error) {
	network := "udp"
	if a, ok := p.Addr().(*net.UDPAddr); ok && a.IP.To4() != nil {
		network = "udp4"
	}
	// sends nothing: it finds the address of a name that we have a route to
	probe, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	to := probe.RemoteAddr()
	probe.Close()
	c, err := p.transport.Dial(ctx, to, forQUIC(conf, p.protocol), p.conf)
	if err != nil {
		return nil, likeTLS(err)
	}
	p.receivers.Go(func() {
		select {
		case <-c.Context().Done():
		case <-p.ctx.Done():
		}
		c.CloseWithError(0, "")
	})
	s, err := c.OpenStream()
	if err != nil {
		c.CloseWithError(0, "")
		return nil, likeTLS(err)
	}
	u := p.use(c)
	u.count(1)
	return &quicStream{Stream: s, conn: c, use: u}, nil
}

// alertNoProtocol is what a port for something else answers (RFC 7301 section 3.2): it has not looked at any
// certificate.
const alertNoProtocol = tls.AlertError(120)

// likeTLS makes an error of a handshake what it is over TCP: the other end's alert, or what we found wrong
// with it.
func likeTLS(err error) error {
	e := (*quic.TransportError)(nil)
	if !errors.As(err, &e) || !e.ErrorCode.IsCryptoError() {
		return err
	}
	if alert := tls.AlertError(e.ErrorCode & 0xff); e.Remote && alert != alertNoProtocol { // RFC 9001 section 4.8
		return &net.OpError{Op: "remote error", Err: alert}
	}
	if causes := e.Unwrap(); !e.Remote && causes[len(causes)-1] != nil {
		return causes[len(causes)-1]
	}
	return err
}

func (p *quicPort) use(c *quic.Conn) *quicUse {
	return &quicUse{unused: time.AfterFunc(p.patience, func() { c.CloseWithError(0, "no session") }), patience: p.patience}
}

// quicUse ends a connection that has had no stream for a while: no other limit would ever meet it.
type quicUse struct {
	mu       sync.Mutex
	streams  int
	unused   *time.Timer
	patience time.Duration
}

func (u *quicUse) count(by int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.streams += by; u.streams == 0 {
		u.unused.Reset(u.patience)
	} else {
		u.unused.Stop()
	}
}

func (p *quicPort) Accept() (net.Conn, error) {
	select {
	case c := <-p.streams:
		return c, nil
	case <-p.closed:
		return nil, fmt.Errorf("accept quic %s: %w", p.Addr(), net.ErrClosed)
	}
}

// Close refuses further connections and streams; those that are there go on.
func (p *quicPort) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.listener.Close()
}

func (p *quicPort) Addr() net.Addr { return p.socket.LocalAddr() }

func (p *quicPort) end() {
	p.Close()
	p.cancel()
	p.receivers.Wait()
	p.transport.Close()
	p.socket.Close()
}

// quicStream is a stream as a net.Conn. Close sends what is written, and then the end.
type quicStream struct {
	*quic.Stream
	conn *quic.Conn
	use  *quicUse
	once sync.Once

	aborted atomic.Bool // see quicHandle.Close
}

// writePiece implements pieceWriter. A Write that reaches its deadline returns what it has sent until then.
func (s *quicStream) writePiece(p []byte, movedAt *atomic.Int64) error {
	for wait := fastPoll / 2; len(p) > 0; wait = min(2*wait, idlePoll) {
		if !s.setWriteDeadline(time.Now().Add(time.Duration(wait))) {
			return net.ErrClosed
		}
		n, err := s.Stream.Write(p)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return likeTLS(err)
		}
		if n > 0 {
			p = p[n:]
			movedAt.Store(Nanotime())
			wait = fastPoll / 4
		}
	}
	if !s.setWriteDeadline(time.Time{}) {
		return net.ErrClosed
	}
	return nil
}

// setWriteDeadline returns false if it may have replaced the deadline of quicHandle.Close.
func (s *quicStream) setWriteDeadline(t time.Time) bool {
	s.SetWriteDeadline(t)
	return !s.aborted.Load()
}

func (s *quicStream) Read(b []byte) (int, error) {
	n, err := s.Stream.Read(b)
	if gone := (*quic.ApplicationError)(nil); errors.As(err, &gone) && gone.ErrorCode == 0 {
		err = io.EOF // the client has closed them all
	}
	return n, likeTLS(err)
}

func (s *quicStream) Write(b []byte) (int, error) {
	n, err := s.Stream.Write(b)
	return n, likeTLS(err)
}

func (s *quicStream) Close() error {
	s.CancelRead(0)
	err := s.Stream.Close()
	s.once.Do(func() { s.use.count(-1) })
	return err
}

func (s *quicStream) LocalAddr() net.Addr                  { return s.conn.LocalAddr() }
func (s *quicStream) RemoteAddr() net.Addr                 { return s.conn.RemoteAddr() }
func (s *quicStream) ConnectionState() tls.ConnectionState { return s.conn.ConnectionState().TLS }
func (s *quicStream) NetConn() net.Conn                    { return quicHandle{s} }

// quicHandle is the side of a stream that the loop holds while its goroutines read and write.
type quicHandle struct{ *quicStream }

// Close wakes both goroutines. QUIC forbids closing a stream during a write, so the writer closes it when it
// leaves.
func (h quicHandle) Close() error {
	h.CancelRead(0)
	h.aborted.Store(true)
	return h.SetWriteDeadline(time.Unix(1, 0))
}

// CloseWrite sends the end of what we say.
func (h quicHandle) CloseWrite() error { return h.Stream.Close() }
