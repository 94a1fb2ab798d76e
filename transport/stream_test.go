package transport

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/ports"
)

// TestGoroutinePath repeats the client-facing tests on connections that goroutines serve.
func TestGoroutinePath(t *testing.T) {
	onStreams = true
	defer func() { onStreams = false }()

	slow := []string{"RAW09", "ping", "handshake timeout", "slow reader", "budget"}
	for name, f := range map[string]func(*testing.T){
		"TRP01": TestTRP01SubprotocolNegotiated, "TRP02": TestTRP02NoCommonSubprotocol,
		"TRP03to05": TestTRP03to05Opcodes,
		"TRP06":     TestTRP06Fragments, "TRP07": TestTRP07Offer, "TRP11": TestTRP11PingClose,
		"violations": TestWebSocketViolations,
		"limit":      TestSetLimit, "BAT": TestBAT01to05, "RAW01": TestRAW01FirstOctet, "RAW02": TestRAW02to04Handshake,
		"RAW05": TestRAW05TooManyConnections, "RAW06": TestRAW06PeerLimit, "RAW07": TestRAW07OwnLimit,
		"RAW09": TestRAW09XBit,
		"RAW10": TestRAW10to13Reserved, "RAW11": TestRAW11Ping, "RAW14": TestRAW14Unix,
		"P21":    TestP21LastMessageBeforeClose,
		"linger": TestLingerIsBounded, "reset": TestReset, "ids": TestIDsAreNotReused, "stop": TestStop,
		"stop at once": TestStopAtOnce,
		"ping":         TestPing, "handshake timeout": TestHandshakeTimeout, "pressure": TestPressure,
		"half full":   TestHalfFull,
		"slow reader": TestSlowReader, "budget": TestNodeBudget, "unread pongs": TestUnreadPongs,
		"pause": TestPauseResume, "paused": TestPausedIsNotRead,
		"shared copy": TestLargeMessageIsQueuedOnce, "backlogs": TestBacklogsKeepTheirContents,
		"login": TestLargeMessageIsQueuedOnceBehindOutputFromBeforeLogin,
		"total": TestLargestHolderPaysForOutboxTotal,
		"turn":  TestIterationTimeIsBounded, "http": TestHTTP, "links": TestLinks, "dial failures": TestDialFailures,
		"heartbeat": TestHeartbeatBetweenCompressedMessages,
	} {
		if !testing.Short() || !slices.Contains(slow, name) {
			t.Run(name, f)
		}
	}
}

// TestTLSOnLoopPath repeats the client-facing tests over TLS, where the loop serves established
// connections.
func TestTLSOnLoopPath(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	onTLS = true
	defer func() { onTLS = false }()

	for name, f := range map[string]func(*testing.T){
		"TRP01": TestTRP01SubprotocolNegotiated, "TRP03to05": TestTRP03to05Opcodes, "TRP06": TestTRP06Fragments,
		"TRP11":      TestTRP11PingClose,
		"violations": TestWebSocketViolations, "limit": TestSetLimit, "BAT": TestBAT01to05,
		"RAW02": TestRAW02to04Handshake, "RAW06": TestRAW06PeerLimit,
		"RAW07": TestRAW07OwnLimit, "RAW09": TestRAW09XBit, "RAW11": TestRAW11Ping,
		"P21": TestP21LastMessageBeforeClose, "linger": TestLingerIsBounded,
		"reset": TestReset, "ids": TestIDsAreNotReused, "stop at once": TestStopAtOnce, "ping": TestPing,
		"pressure":  TestPressure,
		"half full": TestHalfFull, "slow reader": TestSlowReader, "budget": TestNodeBudget,
		"unread pongs": TestUnreadPongs, "pause": TestPauseResume,
		"paused": TestPausedIsNotRead, "turn": TestIterationTimeIsBounded,
		"shared copy": TestLargeMessageIsQueuedOnce, "backlogs": TestBacklogsKeepTheirContents,
		"login":     TestLargeMessageIsQueuedOnceBehindOutputFromBeforeLogin,
		"total":     TestLargestHolderPaysForOutboxTotal,
		"heartbeat": TestHeartbeatBetweenCompressedMessages,
	} {
		t.Run(name, f)
	}
}

// WebSocket, RawSocket and HTTP work over TLS, including an orderly close.
func TestTRP10TLS(t *testing.T) {
	own := certs.Loopback()
	cert := own.TLS()
	pool := own.Pool()
	server := &tls.Config{Certificates: []tls.Certificate{cert}}
	user := &tls.Config{RootCAs: pool}
	infos := make(chan Info, 1)
	closed := make(chan error, 1)
	s := serve(t, Config{
		Listeners: []Listener{{URL: "wss://127.0.0.1:0/ws", TLS: server}, {URL: "rss://127.0.0.1:0", TLS: server}},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, "page "+r.URL.Path)
		}),
	}, &hooks{opened: func(_ ConnID, i *Info) { infos <- *i }, closed: func(_ ConnID, err error) { closed <- err }})

	c := connectTLS(t, s.Addrs()[0], user)
	c.upgrade("wamp.2.json")
	info := recv(t, infos)
	if info.TLS == nil {
		t.Error("a wss connection was opened without its TLS state")
	}
	if info.Framing != WebSocket {
		t.Errorf("a wss connection has the framing %v, want WebSocket", info.Framing)
	}

	msg := make([]byte, 40<<10) // several records
	c.frame(ws.OpText, true, msg)
	c.wantFrame(ws.OpText, msg)

	c.frame(ws.OpClose, true, nil)
	c.wantFrame(ws.OpClose, nil)
	c.wantEnd()
	wantError(t, recv(t, closed), nil)

	c = connectTLS(t, s.Addrs()[1], user)
	c.rawHello(15, 2)
	info = recv(t, infos)
	if info.TLS == nil {
		t.Error("an rss connection was opened without its TLS state")
	}
	if info.Framing != RawSocket {
		t.Errorf("an rss connection has the framing %v, want RawSocket", info.Framing)
	}

	c.put(rawFrame(0, msg)...)
	c.want(rawFrame(0, msg)...)
	c.Close()
	wantError(t, recv(t, closed), nil)

	tr := &http.Transport{TLSClientConfig: user}
	defer tr.CloseIdleConnections()
	r, err := (&http.Client{Transport: tr, Timeout: patience}).Get("https://" + s.Addrs()[0].String() + "/status")
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(r.Body)
	r.Body.Close()
	if string(body) != "page /status" {
		t.Errorf("the HTTPS request got the body %q, want the page for /status", body)
	}

	// No TLS at all: the handshake fails and nothing leaks.
	c = connect(t, s.Addrs()[0])
	c.put([]byte("GET / HTTP/1.0\r\n\r\n")...)
	io.Copy(io.Discard, c.r)
}

// TestHTTP checks that plain requests reach the HTTP handler, with bodies, pipelining and
// keep-alive, while the loop keeps running.
func TestHTTP(t *testing.T) {
	s := serve(t, Config{HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		io.WriteString(w, r.Method+" "+r.URL.Path+" "+string(body))
	})}, nil)

	c := connect(t, s.Addrs()[0])
	for _, part := range []string{
		"POST /a HTTP/1.1\r\nHost: x\r\nCont", "ent-Length: 5\r\n\r\nhel", "lo", "GET /b HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		c.put([]byte(part)...)
	}

	for _, want := range []string{"POST /a hello", "GET /b "} {
		if status, _ := c.response(); status != "HTTP/1.1 200 OK" {
			t.Errorf("the request %q got %q, want status 200", want, status)
		}
		if got := string(c.get(len(want))); got != want {
			t.Errorf("the handler responded with %q, want %q", got, want)
		}
	}

	if n := s.Stats().Connections; n != 1 {
		t.Errorf("the server counts %d connections, want 1", n)
	}
	c.Close()
	waitFor(t, "the end of the connection", func() bool { return s.Stats().Connections == 0 })

	w := upgrade1(t, s.Addrs()[0], "wamp.2.json")
	w.frame(ws.OpText, true, []byte("x"))
	w.wantFrame(ws.OpText, []byte("x"))
}

// TestLinks checks that frames flow in both directions over links dialed by TCP address, host name
// and Unix socket.
func TestLinks(t *testing.T) {
	own := certs.Loopback()
	cert := own.TLS()
	pool := own.Pool()
	conf := &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool}
	accepted := make(chan Info, 4)
	far := serve(t, Config{LinkTLS: conf}, &hooks{opened: func(_ ConnID, i *Info) { accepted <- *i }})

	h := &hooks{}
	q := &commands{}
	type up struct {
		id   ConnID
		info Info
	}
	ups := make(chan up, 1)
	got := make(chan string, 1)
	closed := make(chan error, 1)
	h.opened = func(c ConnID, i *Info) { ups <- up{c, *i} }
	h.received = func(_ ConnID, msg []byte) { got <- string(msg) }
	h.closed = func(_ ConnID, err error) { closed <- err }
	h.failed = func(_ uint64, err error) { t.Errorf("dial a link: %v", err) }
	h.woken = q.run
	serve(t, Config{LinkTLS: conf}, h)
	q.l = h.l

	for i, test := range []struct{ listen, network string }{
		{"127.0.0.1:0", "tcp"}, {"tcp://localhost:0", "tcp"},
		{"unix://" + platform.SocketDir(t) + "/link.sock", "unix"}, {"tls://127.0.0.1:0", "tls"},
		{"127.0.0.1:0", "tls"},
	} {
		a, err := far.ListenLink(test.listen)
		if err != nil {
			t.Fatal(err)
		}
		address := a.String()
		if strings.Contains(test.listen, "localhost") {
			_, port, _ := net.SplitHostPort(address)
			address = "localhost:" + port
		}

		q.do(func() { h.l.Dial(test.network, address, uint64(i+7), patience) })
		out := recv(t, ups)
		wantTLS := test.network == "tls"
		if out.info.Framing != Link {
			t.Errorf("%s: the dialing end has the framing %v, want Link", test.listen, out.info.Framing)
		}
		if out.info.Tag != uint64(i+7) {
			t.Errorf("%s: the dialing end has the tag %d, want %d", test.listen, out.info.Tag, i+7)
		}
		if !out.info.Local {
			t.Errorf("%s: the dialing end counts its peer as remote, want it local", test.listen)
		}
		if hasTLS := out.info.TLS != nil; hasTLS != wantTLS {
			t.Errorf("%s: the dialing end uses TLS: %v, want %v", test.listen, hasTLS, wantTLS)
		}

		for _, msg := range []string{"", "frame", strings.Repeat("x", 1<<20)} {
			q.do(func() { h.l.Send(out.id, []byte(msg), false) })
			if recv(t, got) != msg {
				t.Errorf("%s: the echo differs from the frame of %d bytes", test.listen, len(msg))
			}
		}

		in := recv(t, accepted)
		if in.Framing != Link {
			t.Errorf("%s: the accepting end has the framing %v, want Link", test.listen, in.Framing)
		}
		if in.Tag != 0 {
			t.Errorf("%s: the accepting end has the tag %d, want 0", test.listen, in.Tag)
		}
		if hasTLS := in.TLS != nil && in.TLS.HandshakeComplete; hasTLS != wantTLS {
			t.Errorf("%s: the accepting end has completed a TLS handshake: %v, want %v", test.listen, hasTLS, wantTLS)
		}

		q.do(func() { h.l.Close(out.id, time.Second) })
		wantError(t, recv(t, closed), nil)
	}
}

// TestDialFailures checks that each Dial has exactly one outcome.
func TestDialFailures(t *testing.T) {
	h := &hooks{}
	q := &commands{}
	failed := make(chan uint64, 1)
	h.failed = func(tag uint64, err error) {
		if err == nil {
			t.Errorf("dial %d was reported as failed without an error", tag)
		}
		failed <- tag
	}
	h.woken = q.run
	serve(t, Config{}, h)
	q.l = h.l

	unusedAddr := ports.Address(t)
	for i, x := range [][2]string{
		{"tcp", unusedAddr}, {"unix", platform.SocketDir(t) + "/none"}, {"tcp", "not an address"},
		{"tcp", "127.0.0.1:99999999"},
		{"carrier pigeon", "x"}, {"tls", unusedAddr},
	} {
		q.do(func() { h.l.Dial(x[0], x[1], uint64(i), patience) })
		if tag := recv(t, failed); tag != uint64(i) {
			t.Errorf("dialing %v failed with the tag %d, want %d", x, tag, i)
		}
	}
}

// TestStopEndsDials checks that Stop cancels a TLS dial whose peer accepts the connection but never
// responds.
func TestStopEndsDials(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	h := &hooks{}
	q := &commands{}
	failed := make(chan error, 1)
	h.failed = func(_ uint64, err error) { failed <- err }
	h.woken = q.run
	s := serve(t, Config{LinkTLS: &tls.Config{ServerName: "nobody"}}, h)
	q.l = h.l

	q.do(func() { h.l.Dial("tls", ln.Addr().String(), 1, time.Hour) })
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	stopped := make(chan struct{})
	go func() {
		s.Stop(t.Context())
		close(stopped)
	}()

	if recv(t, failed) == nil {
		t.Error("the dial that Stop canceled was reported without an error")
	}
	recv(t, stopped)
}
