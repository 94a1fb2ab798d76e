//go:build !slim

package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/quic-go/quic-go"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
)

// trunk is the client's end of a QUIC connection. Each of its clients is a stream.
type trunk struct {
	t    testing.TB
	conn *quic.Conn
}

func dialQUIC(t testing.TB, s *Server, user *tls.Config) *trunk {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	user = user.Clone()
	user.NextProtos = []string{wamp.ALPN}
	user.ServerName = "localhost"

	c, err := quic.DialAddr(ctx, s.Addrs()[0].String(), user, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.CloseWithError(0, "") })
	return &trunk{t, c}
}

func (tr *trunk) open() *client {
	tr.t.Helper()
	s, err := tr.conn.OpenStream()
	if err != nil {
		tr.t.Fatal(err)
	}
	return newClient(tr.t, &quicStream{
		Stream:        s,
		conn:          tr.conn,
		streamCounter: &quicStreamCounter{noStreamTimer: time.NewTimer(patience)},
	})
}

func quicListener(t testing.TB) (Listener, *tls.Config) {
	own := certs.Loopback()
	cert := own.TLS()
	pool := own.Pool()
	return Listener{URL: "quic://127.0.0.1:0", TLS: &tls.Config{Certificates: []tls.Certificate{cert}}},
		&tls.Config{RootCAs: pool}
}

// TestQUICStreamsAreTransports checks that RawSocket and WebSocket streams share a connection and
// close independently.
func TestQUICStreamsAreTransports(t *testing.T) {
	port, user := quicListener(t)
	infos := make(chan Info, 2)
	closed := make(chan error, 2)
	s := serve(t, Config{Listeners: []Listener{port}}, &hooks{
		opened: func(_ ConnID, i *Info) { infos <- *i }, closed: func(_ ConnID, err error) { closed <- err },
	})
	tr := dialQUIC(t, s, user)
	raw := tr.open()
	web := tr.open()

	raw.put(0x7f, 0xf1, 0, 0)
	raw.want(0x7f, 0xf1, 0, 0)
	info := recv(t, infos)
	if info.TLS == nil {
		t.Error("a QUIC stream was opened without its TLS state")
	}
	if info.Framing != RawSocket {
		t.Errorf("the stream has the framing %v, want RawSocket", info.Framing)
	}
	if !info.Local {
		t.Error("a stream from loopback counts as remote, want it local")
	}

	web.upgrade("wamp.2.json")
	recv(t, infos)

	msg := make([]byte, DefaultFirstMessageBytesMax) // more than the stream's first window
	web.frame(ws.OpText, true, msg)
	raw.put(0, 0, 0, 2, 'h', 'i')
	raw.want(0, 0, 0, 2, 'h', 'i')
	web.wantFrame(ws.OpText, msg)

	// Closing one stream leaves the other open.
	raw.Conn.(*quicStream).Stream.Close()
	if err := recv(t, closed); err != nil {
		t.Errorf("an orderly close was reported as %v", err)
	}
	raw.wantEnd()
	web.frame(ws.OpText, true, []byte("still here"))
	web.wantFrame(ws.OpText, []byte("still here"))

	tr.conn.CloseWithError(0, "")
	recv(t, closed)
}

// TestQUICLastMessageBeforeClose checks that a message sent just before Close or Stop arrives.
func TestQUICLastMessageBeforeClose(t *testing.T) {
	port, user := quicListener(t)
	h := &hooks{}
	h.received = func(c ConnID, msg []byte) {
		h.l.Send(c, msg, false)
		h.l.Close(c, time.Second)
	}
	s := serve(t, Config{Listeners: []Listener{port}}, h)
	tr := dialQUIC(t, s, user)

	for range 30 {
		c := tr.open()
		c.put(0x7f, 0xf1, 0, 0, 0, 0, 0, 3, 'b', 'y', 'e')
		c.want(0x7f, 0xf1, 0, 0, 0, 0, 0, 3, 'b', 'y', 'e')
		c.wantEnd()
		c.Close()
	}
}

// TestQUICStops checks that StopAccepting refuses new streams but keeps existing ones, and that
// Stop closes all.
func TestQUICStops(t *testing.T) {
	port, user := quicListener(t)
	s := serve(t, Config{Listeners: []Listener{port}}, nil)
	tr := dialQUIC(t, s, user)
	c := tr.open()
	c.put(0x7f, 0xf1, 0, 0)
	c.want(0x7f, 0xf1, 0, 0)

	s.StopAccepting()
	late := tr.open()
	late.Write([]byte{0x7f, 0xf1, 0, 0})
	if _, err := late.Read(make([]byte, 4)); err == nil {
		t.Error("a closed port took a stream")
	}

	c.put(0, 0, 0, 1, 'x')
	c.want(0, 0, 0, 1, 'x')

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	go func() {
		io.Copy(io.Discard, c)
		c.Close()
	}()
	if err := s.Stop(ctx); err != nil {
		t.Errorf("stop the server with an open stream: %v", err)
	}
	<-tr.conn.Context().Done()
}

// TestQUICConnectionWithoutAStream checks that such a connection times out, and counts against the
// limits.
func TestQUICConnectionWithoutAStream(t *testing.T) {
	parallel(t)
	const timeout = 2 * time.Second // a QUIC handshake fails if it pauses for half of this
	port, user := quicListener(t)
	s := serve(t, Config{
		Listeners: []Listener{port},
		Limits:    Limits{HandshakeTimeout: timeout, ConnectionsMax: 1},
	}, nil)

	first := dialQUIC(t, s, user)
	second := dialQUIC(t, s, user)

	for _, tr := range []*trunk{second, first} {
		select {
		case <-tr.conn.Context().Done():
		case <-time.After(patience):
			t.Fatal("a connection without a stream is still open after the handshake timeout")
		}
	}
	for s.openConns.Load() != 0 {
		runtime.Gosched()
	}
}

// TestQUICAfterARestart checks that a restarted server sends a stateless reset to the clients of
// its predecessor.
func TestQUICAfterARestart(t *testing.T) {
	port, user := quicListener(t)
	s := serve(t, Config{Listeners: []Listener{port}}, nil)
	tr := dialQUIC(t, s, user)
	c := tr.open()
	c.put(0x7f, 0xf1, 0, 0)
	c.want(0x7f, 0xf1, 0, 0)

	port.URL = "quic://" + s.Addrs()[0].String()
	p := s.listeners[0].netListener.(*quicEndpoint)
	p.transport.Close() // no close frames, as when a process is killed
	p.socket.Close()
	serve(t, Config{Listeners: []Listener{port}}, nil)

	// Packets as small as a reset get none (RFC 9000 section 10.3.3). The write fails if an earlier
	// packet has already caused the reset.
	c.Write(append([]byte{0, 0, 0, 100}, make([]byte, 100)...))
	_, err := c.Read(make([]byte, 1))
	if reset := (*quic.StatelessResetError)(nil); !errors.As(err, &reset) {
		t.Errorf("reading after the restart returned %v, want a stateless reset", err)
	}
}

// A reset from a server with the same key would end a connection whose packet went astray.
func TestServersWithOneCertificateHaveOwnResetKeys(t *testing.T) {
	port, _ := quicListener(t)
	startServer := func() quic.StatelessResetKey {
		s := serve(t, Config{Listeners: []Listener{port}}, nil)
		return *s.listeners[0].netListener.(*quicEndpoint).transport.StatelessResetKey
	}

	if first, second := startServer(), startServer(); first == second {
		t.Error("two servers have the same key for stateless resets")
	}
}

// TestStopWaitsForQUICConnections checks that Stop waits for a listener's connections, which can
// still update the address counts.
func TestStopWaitsForQUICConnections(t *testing.T) {
	s := serve(t, Config{}, nil)
	left := make(chan struct{})
	s.mu.Lock()
	s.listeners = append(s.listeners, &listener{netListener: s.listeners[0].netListener, fd: -1, cleanup: func() {
		s.addToAddressCount(1, -1) // a non-loopback address
		close(left)
	}})
	s.mu.Unlock()

	go s.Stop(t.Context())
	recv(t, left)
}

// TestQUICNeedsItsProtocol checks that a client must offer WAMP in ALPN.
func TestQUICNeedsItsProtocol(t *testing.T) {
	port, user := quicListener(t)
	s := serve(t, Config{Listeners: []Listener{port}}, nil)
	user = user.Clone()
	user.NextProtos = []string{"h3"}
	user.ServerName = "localhost"

	_, err := quic.DialAddr(t.Context(), s.Addrs()[0].String(), user, nil)

	var refusal *quic.TransportError
	if !errors.As(err, &refusal) {
		t.Fatalf("dialing with the protocol h3 returned %v, want a transport error", err)
	}
	if !refusal.ErrorCode.IsCryptoError() {
		t.Errorf("dialing with the protocol h3 returned %v, want a TLS alert", err)
	}
}

func TestQUICNeedsACertificate(t *testing.T) {
	s, err := New(Config{Listeners: []Listener{{URL: "quic://127.0.0.1:0"}}, NewHandler: func(int, Loop) Handler {
		return &hooks{}
	}})
	if err == nil {
		err = s.Start()
	}
	if err == nil {
		t.Error("a port without a certificate opens")
	}
}

// linkEnd is a server with a QUIC link listener, and the callbacks that its handler has received.
type linkEnd struct {
	s      *Server
	q      *commands
	opened chan linkUp
	got    chan string
	closed chan error
	failed chan error
	port   string
}

type linkUp struct {
	id   ConnID
	info Info
}

func newLinkEnd(t *testing.T, conf *tls.Config) *linkEnd {
	t.Helper()
	e := &linkEnd{
		q:      &commands{},
		opened: make(chan linkUp, 1),
		got:    make(chan string, 1),
		closed: make(chan error, 1),
		failed: make(chan error, 1),
	}

	h := &hooks{woken: e.q.run}
	h.opened = func(c ConnID, i *Info) { e.opened <- linkUp{c, *i} }
	h.received = func(_ ConnID, msg []byte) { e.got <- string(msg) }
	h.closed = func(_ ConnID, err error) { e.closed <- err }
	h.failed = func(_ uint64, err error) { e.failed <- err }
	e.s = serve(t, Config{LinkTLS: conf}, h)
	e.q.l = h.l

	a, err := e.s.ListenLink("quic://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	e.port = a.String()
	return e
}

func (e *linkEnd) send(c ConnID, msg string) { e.q.do(func() { e.q.l.Send(c, []byte(msg), false) }) }

func (e *linkEnd) dial(to string) { e.q.do(func() { e.q.l.Dial("quic", to, 7, patience) }) }

// errUnknownPeer is the error for an untrusted certificate in the link tests.
var errUnknownPeer = errors.New("a stranger")

// mutual returns a mutual TLS configuration, as nodes use for links.
func mutual(cert tls.Certificate, verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		VerifyConnection: verify,
	}
}

// TestLinksOverQUIC checks that small and large frames flow in both directions, and that each end
// has the other's certificate.
func TestLinksOverQUIC(t *testing.T) {
	cert := certs.Loopback().TLS()
	near := newLinkEnd(t, mutual(cert, nil))
	far := newLinkEnd(t, mutual(cert, nil))

	for _, to := range []string{far.port, "localhost" + far.port[len("127.0.0.1"):]} {
		near.dial(to)
		out := recv(t, near.opened)
		near.send(out.id, "first")
		in := recv(t, far.opened)
		if got := recv(t, far.got); got != "first" {
			t.Errorf("the link delivered the frame %q, want first", got)
		}

		for end, info := range map[string]Info{"dialing": out.info, "accepting": in.info} {
			if info.Framing != Link {
				t.Errorf("the %s end has the framing %v, want Link", end, info.Framing)
			}
			if !info.Local {
				t.Errorf("the %s end counts its peer on loopback as remote", end)
			}
			if info.TLS == nil {
				t.Fatalf("the %s end has no TLS state", end)
			}
			if got := info.TLS.NegotiatedProtocol; got != LinkALPN {
				t.Errorf("the %s end negotiated the protocol %q, want %q", end, got, LinkALPN)
			}
			if n := len(info.TLS.PeerCertificates); n != 1 {
				t.Errorf("the %s end has %d certificates of its peer, want 1", end, n)
			}
		}
		if out.info.Tag != 7 {
			t.Errorf("the dialing end has the tag %d, want 7", out.info.Tag)
		}
		if in.info.Tag != 0 {
			t.Errorf("the accepting end has the tag %d, want 0", in.info.Tag)
		}

		large := string(make([]byte, DefaultLinkFrameBytesMax))
		far.send(in.id, large)
		near.send(out.id, large)
		if recv(t, near.got) != large {
			t.Error("the dialing end got another frame than the large one that was sent")
		}
		if recv(t, far.got) != large {
			t.Error("the accepting end got another frame than the large one that was sent")
		}

		near.q.do(func() { near.q.l.Close(out.id, patience) })
		wantError(t, recv(t, near.closed), nil)
		wantError(t, recv(t, far.closed), nil)
	}
}

// A rejected certificate is reported on both ends with the same errors as over TLS.
func TestLinksOverQUICRejectUntrustedCertificate(t *testing.T) {
	cert := certs.Loopback().TLS()
	distrusts := func(tls.ConnectionState) error { return fmt.Errorf("%w%.0w", errUnknownPeer, tls.AlertError(42)) }
	trusting := newLinkEnd(t, mutual(cert, nil))
	strict := newLinkEnd(t, mutual(cert, distrusts))

	strict.dial(trusting.port)
	err := recv(t, strict.failed)
	if err.Error() != errUnknownPeer.Error() {
		t.Errorf("the strict dialer got the message %q, want %q", err, errUnknownPeer)
	}
	if !errors.Is(err, errUnknownPeer) {
		t.Errorf("the strict dialer got %v, want it to wrap the verifier's error", err)
	}

	trusting.dial(strict.port)
	select { // the dialer's handshake completes before the other end has verified it
	case <-trusting.opened:
		err = recv(t, trusting.closed)
	case err = <-trusting.failed:
	}
	var opErr *net.OpError
	if !errors.As(err, &opErr) {
		t.Fatalf("the rejected end got %v, want a *net.OpError", err)
	}
	if opErr.Op != "remote error" {
		t.Errorf("the rejected end got an error of the operation %q, want a remote error", opErr.Op)
	}
	if opErr.Err != tls.AlertError(42) {
		t.Errorf("the rejected end got %v, want the alert for a bad certificate", opErr.Err)
	}

	if len(strict.opened) > 0 {
		t.Error("a link with an untrusted peer has opened")
	}
}

// TestLinksOverQUICPorts checks that a port in use is an error, that dialing needs a QUIC link
// listener, and that a client listener accepts no links.
func TestLinksOverQUICPorts(t *testing.T) {
	cert := certs.Loopback().TLS()
	taken, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	failed := make(chan error, 1)
	q := &commands{}
	h := &hooks{woken: q.run, failed: func(_ uint64, err error) { failed <- err }}
	port, _ := quicListener(t)
	s := serve(t, Config{LinkTLS: mutual(cert, nil), Listeners: []Listener{port}}, h)
	q.l = h.l

	if _, err := s.ListenLink("quic://" + taken.LocalAddr().String()); err == nil {
		t.Error("a port in use was bound")
	}

	q.do(func() { q.l.Dial("quic", taken.LocalAddr().String(), 1, patience) })
	if recv(t, failed) == nil {
		t.Error("a dial without a port has failed without an error")
	}

	e := newLinkEnd(t, mutual(cert, nil))
	e.dial(s.Addrs()[0].String())
	if err, op := recv(t, e.failed), (*net.OpError)(nil); errors.As(err, &op) {
		t.Errorf("a port for clients has looked at our certificate: %v", err)
	}
}

// tunnelSocket drops the received packets that exceed an MTU of 1280 with IPv6.
type tunnelSocket struct{ net.PacketConn }

func (s tunnelSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	const maxPayloadBytes = 1280 - 40 - 8
	for {
		n, from, err := s.PacketConn.ReadFrom(b)
		if err != nil || n <= maxPayloadBytes {
			return n, from, err
		}
	}
}

func TestQUICHandshakeThroughATunnelWithEitherName(t *testing.T) {
	port, user := quicListener(t)
	s := serve(t, Config{Listeners: []Listener{port}}, nil)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	for _, name := range []string{"wamp", "wamp.2.quic"} {
		socket, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()

		conf := &tls.Config{RootCAs: user.RootCAs, ServerName: "localhost", NextProtos: []string{name}}
		c, err := quic.Dial(ctx, tunnelSocket{socket}, s.Addrs()[0], conf, nil)
		if err != nil {
			t.Fatalf("handshake with the name %s: %v", name, err)
		}
		c.CloseWithError(0, "")
	}
}

func TestPausedQUICStreamsDoNotBlockTheOthers(t *testing.T) {
	port, user := quicListener(t)
	h := &hooks{}
	h.received = func(c ConnID, msg []byte) {
		h.l.Send(c, msg, false)
		h.l.Pause(c)
	}
	tr := dialQUIC(t, serve(t, Config{Listeners: []Listener{port}}, h), user)

	// Each stream is served once, and then fills most of its window.
	for range 90 {
		c := tr.open()
		c.put(0x7f, 0xf1, 0, 0, 0, 0, 0, 2, 'h', 'i')
		c.want(0x7f, 0xf1, 0, 0, 0, 0, 0, 2, 'h', 'i')
		c.put(bytes.Repeat([]byte{0, 0, 0, 2, 'h', 'i'}, 10_000)...)
	}
}
