package transport

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
)

// trusted reports whether a is a proxy in these tests. 127.0.0.2 is not, so it can act as a client.
func trusted(a netip.Addr) bool {
	return a == netip.MustParseAddr("127.0.0.1") || netip.MustParsePrefix("10.0.0.0/8").Contains(a) ||
		a == netip.MustParseAddr("2001:db8::aa")
}

// startRecordingServer starts a server with TrustedProxy, and returns the Info of each opened
// connection and the log.
func startRecordingServer(t *testing.T, cfg Config) (s *Server, opened chan Info, log *testutil.Log) {
	opened = make(chan Info, 16)
	log = &testutil.Log{}
	cfg.TrustedProxy = trusted
	cfg.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))

	h := &hooks{}
	h.opened = func(c ConnID, info *Info) {
		later, ok := h.l.Describe(c)
		if !ok {
			t.Error("Describe does not know the connection that has just opened")
		}
		if later.Peer != info.Peer {
			t.Errorf("Describe returned the peer %q, but Opened got %q", later.Peer, info.Peer)
		}
		if later.Local != info.Local {
			t.Errorf("Describe returned Local %v, but Opened got %v", later.Local, info.Local)
		}
		if later.Framing != info.Framing {
			t.Errorf("Describe returned the framing %v, but Opened got %v", later.Framing, info.Framing)
		}
		if later.Serializer != info.Serializer {
			t.Errorf("Describe returned the serializer %v, but Opened got %v", later.Serializer, info.Serializer)
		}
		if (later.TLS == nil) != (info.TLS == nil) {
			t.Errorf("Describe returned the TLS state %v, but Opened got %v", later.TLS, info.TLS)
		}

		opened <- *info
	}

	return serve(t, cfg, h), opened, log
}

// TestForwardedClients checks the client address derived from forwarding headers, for WebSockets
// and plain requests.
func TestForwardedClients(t *testing.T) {
	peers := make(chan string, 1)
	s, opened, _ := startRecordingServer(t, Config{HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, key := ClientOf(r)
		peers <- fmt.Sprint(client.Address, " ", key != 0)
	})})

	const itself = "127.0.0.1:" // followed by a port
	for _, test := range []struct{ headers, peer, request string }{
		{"", itself, "127.0.0.1 false"},
		{"X-Forwarded-For: 203.0.113.7", "203.0.113.7", "203.0.113.7 true"},
		{"x-forwarded-for:203.0.113.7:4711", "203.0.113.7:4711", "203.0.113.7 true"},
		// the first entry is supplied by the client
		{"X-Forwarded-For: 192.0.2.1, 203.0.113.7", "203.0.113.7", "203.0.113.7 true"},
		{"X-Forwarded-For: 192.0.2.1,203.0.113.7,10.1.2.3 , 10.0.0.1", "203.0.113.7", "203.0.113.7 true"},
		{
			"X-Forwarded-For: 192.0.2.1\nX-Forwarded-For: 203.0.113.7\nX-Forwarded-For: 10.0.0.1, ,", "203.0.113.7",
			"203.0.113.7 true",
		},
		{"X-Forwarded-For: 10.0.0.2, 10.0.0.1", "10.0.0.2", "10.0.0.2 false"},
		{"X-Forwarded-For: 2001:db8::7", "2001:db8::7", "2001:db8::7 true"},
		{"X-Forwarded-For: [2001:db8::7]:4711", "[2001:db8::7]:4711", "2001:db8::7 true"},
		{"X-Forwarded-For: ::ffff:203.0.113.7", "203.0.113.7", "203.0.113.7 true"},
		{"X-Forwarded-For: ::1", "::1", "::1 true"}, // does not make the client local
		{"X-Forwarded-For: 127.0.0.9", "127.0.0.9", "127.0.0.9 true"},
		// entries before "unknown" cannot be trusted
		{"X-Forwarded-For: 203.0.113.7, unknown", itself, "127.0.0.1 false"},
		{"X-Forwarded-For: 203.0.113.7, <script>", itself, "127.0.0.1 false"},
		{"Forwarded: for=203.0.113.7", "203.0.113.7", "203.0.113.7 true"},
		{
			`Forwarded: for=192.0.2.1, For="[2001:db8:cafe::17]:4711";proto=https;by=203.0.113.43`,
			"[2001:db8:cafe::17]:4711", "2001:db8:cafe::17 true",
		},
		{
			`Forwarded: proto=http;for="203.0.113.7:_port" , by="a,b;for=1.2.3.4";for="\10.0.0.1"`, "203.0.113.7",
			"203.0.113.7 true",
		},
		{
			"Forwarded: for=192.0.2.1\nForwarded: for=203.0.113.7;host=x, for=10.0.0.1", "203.0.113.7",
			"203.0.113.7 true",
		},
		// a client's open quote
		{`Forwarded: for=192.0.2.1;x=", for="203.0.113.7:1"`, "203.0.113.7:1", "203.0.113.7 true"},
		{"Forwarded: for=203.0.113.7, for=_hidden", itself, "127.0.0.1 false"},
		{"Forwarded: for=203.0.113.7, proto=https", itself, "127.0.0.1 false"},
		// nginx forwards the client's Forwarded header unchanged
		{"Forwarded: for=192.0.2.1\nX-Forwarded-For: 203.0.113.7", "203.0.113.7", "203.0.113.7 true"},
	} {
		headers := strings.Split(test.headers, "\n")
		if test.headers == "" {
			headers = nil
		}

		// A proxy reuses a connection for different clients.
		c := connect(t, s.Addrs()[0])
		c.ask("POST /publish HTTP/1.1\nHost: x\nX-Forwarded-For: 192.0.2.99")
		if got := recv(t, peers); got != "192.0.2.99 true" {
			t.Errorf("the first request is attributed to %q, want 192.0.2.99 with an address key", got)
		}

		if status, _ := c.request("/ws", "wamp.2.json", headers...); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
			t.Fatalf("%q: the handshake got %q, want status 101", test.headers, status)
		}
		info := recv(t, opened)
		if test.peer == itself && !strings.HasPrefix(info.Peer, itself) {
			t.Errorf("%q: the peer is %q, want the proxy itself", test.headers, info.Peer)
		}
		if test.peer != itself && info.Peer != test.peer {
			t.Errorf("%q: the peer is %q, want %q", test.headers, info.Peer, test.peer)
		}
		if want := headers == nil; info.Local != want {
			t.Errorf("%q: the client counts as local: %v, want %v", test.headers, info.Local, want)
		}

		connect(t, s.Addrs()[0]).ask(strings.TrimSpace("POST /publish HTTP/1.1\nHost: x\n" + test.headers))
		if got := recv(t, peers); got != test.request {
			t.Errorf("%q: the request is attributed to %q, want %q", test.headers, got, test.request)
		}
	}
}

// TestProxyOnUnixSocket checks that a proxy on a Unix socket is trusted if 127.0.0.1 is.
func TestProxyOnUnixSocket(t *testing.T) {
	name := filepath.Join(platform.SocketDir(t), "s")
	for _, trust := range []bool{true, false} {
		opened := make(chan Info, 2)
		s := serve(t, Config{
			Listeners: []Listener{{URL: "unix://" + name}}, TrustedProxy: func(a netip.Addr) bool {
				return trust && a.IsLoopback()
			},
		}, &hooks{opened: func(_ ConnID, info *Info) { opened <- *info }})

		c := connect(t, s.Addrs()[0])
		c.request("/ws", "wamp.2.json", "X-Forwarded-For: 203.0.113.7")

		info := recv(t, opened)
		if trust != (info.Peer == "203.0.113.7") {
			t.Errorf("trusted %v: the peer is %q, want the forwarded address only from a trusted proxy",
				trust, info.Peer)
		}
		if trust == info.Local {
			t.Errorf("trusted %v: the client counts as local: %v, want %v", trust, info.Local, !trust)
		}

		c.Close() // or the server waits for it
		s.Stop(t.Context())
	}
}

// dialUntrusted connects from an address that is not a trusted proxy.
func dialUntrusted(t *testing.T, a net.Addr) *client {
	t.Helper()
	nc, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", a.String())
	if err != nil {
		t.Skip("this system has one loopback address:", err)
	}
	return newClient(t, nc)
}

func TestUntrustedProxyIsIgnored(t *testing.T) {
	s, opened, log := startRecordingServer(t, Config{})

	c := dialUntrusted(t, s.Addrs()[0])
	c.request("/ws", "wamp.2.json", "X-Forwarded-For: 203.0.113.7", "Forwarded: for=203.0.113.7")
	info := recv(t, opened)
	if !strings.HasPrefix(info.Peer, "127.0.0.2:") {
		t.Errorf("the peer is %q, want the untrusted proxy 127.0.0.2 itself", info.Peer)
	}
	if !info.Local {
		t.Error("untrusted headers made a loopback client remote, want it local")
	}

	for _, header := range []string{
		"PROXY TCP4 203.0.113.7 127.0.0.1 4711 8080\r\n", string(binaryHeader(0x21, 0x11, "203.0.113.7:4711", 0)),
	} {
		c = dialUntrusted(t, s.Addrs()[0])
		c.put([]byte(header + handshake)...)
		if got := c.wantEnd(); len(got) > 0 {
			t.Errorf("%q got the response %q, want none", header, got)
		}
	}

	if n := strings.Count(log.String(), "127.0.0.2 was refused"); n != 1 {
		t.Errorf("the untrusted proxy was logged %d times, want once: %s", n, log)
	}
	if !strings.Contains(log.String(), "trusted_proxies") {
		t.Errorf("the log does not name the setting trusted_proxies: %s", log)
	}
}

// binaryHeader returns a PROXY protocol v2 header with additional bytes after the addresses.
func binaryHeader(command, family byte, from string, more int) []byte {
	b := append([]byte(proxyV2Prefix), command, family)
	var body []byte
	if from != "" {
		a := netip.MustParseAddrPort(from)
		body = append(append(a.Addr().AsSlice(), a.Addr().AsSlice()...), 0, 0, 0x1f, 0x90)
		binary.BigEndian.PutUint16(body[len(body)-4:], a.Port())
	}
	body = append(body, make([]byte, more)...)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(body))), body...)
}

// TestProxyProtocol checks both PROXY protocol versions on every kind of listener, with and without
// TLS, including byte-by-byte delivery.
func TestProxyProtocol(t *testing.T) {
	port, user := quicListener(t)
	secure := port.TLS
	user = user.Clone()
	user.NextProtos = nil
	user.ServerName = "127.0.0.1"

	for _, streams := range []bool{false, true} {
		onStreams = streams
		defer func() { onStreams = false }()
		s, opened, log := startRecordingServer(t, Config{
			Listeners: []Listener{
				{URL: "ws://127.0.0.1:0/ws"}, {URL: "wss://127.0.0.1:0/ws", TLS: secure}, {URL: "rs://127.0.0.1:0"},
			},
			HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				client, _ := ClientOf(r)
				fmt.Fprintf(w, "{%s %v %v}", client.Address, client.Secure, client.Quiet)
			}),
		})

		for _, test := range []struct{ name, header, peer string }{
			{"text", "PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n", "203.0.113.7:4711"},
			{"text IPv6", "PROXY TCP6 2001:db8::7 2001:db8::1 4711 443\r\n", "[2001:db8::7]:4711"},
			{"text unknown", "PROXY UNKNOWN\r\n", ""},
			{"text unknown with more", "PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n", ""},
			{"binary", string(binaryHeader(0x21, 0x11, "203.0.113.7:4711", 0)), "203.0.113.7:4711"},
			{
				"binary IPv6 with names", string(binaryHeader(0x21, 0x21, "[2001:db8::7]:4711", 700)),
				"[2001:db8::7]:4711",
			},
			{"binary mapped", string(binaryHeader(0x21, 0x21, "[::ffff:203.0.113.7]:4711", 0)), "203.0.113.7:4711"},
			{"binary without address", string(binaryHeader(0x21, 0, "", 9)), ""},
			{"binary Unix", string(binaryHeader(0x21, 0x31, "", 216)), ""},
			{"binary local", string(binaryHeader(0x20, 0, "", 0)), ""},
			{"loopback", "PROXY TCP4 127.0.0.3 127.0.0.1 4711 443\r\n", "127.0.0.3:4711"},
			{
				"two proxies", "PROXY TCP4 10.0.0.1 127.0.0.1 4711 443\r\n" +
					string(binaryHeader(0x21, 0x11, "203.0.113.7:4712", 0)), "203.0.113.7:4712",
			},
			{"none", "", ""},
		} {
			for i, a := range s.Addrs() {
				name := fmt.Sprintf("%s, %v, streams %v", test.name, a, streams)
				nc, err := dialTimeout(a)
				if err != nil {
					t.Fatal(err)
				}
				if i == 1 && strings.HasPrefix(test.name, "two") { // there, the second header would be inside TLS
					continue
				}

				for j := range []byte(test.header) { // the header may arrive in pieces
					if j < 20 || j == len(test.header)-1 {
						nc.Write([]byte(test.header)[j : j+1])
					} else if j == 20 {
						nc.Write([]byte(test.header)[j : len(test.header)-1])
					}
				}

				if i == 1 {
					nc = tls.Client(nc, user)
				}
				c := newClient(t, nc)
				if i == 2 {
					c.rawHello(15, 1)
				} else {
					c.upgrade("wamp.2.json")
				}

				info := recv(t, opened)
				wantPeer := test.peer
				if wantPeer == "" {
					wantPeer = nc.LocalAddr().String()
				}
				if info.Peer != wantPeer {
					t.Errorf("%s: the peer is %q, want %q", name, info.Peer, wantPeer)
				}
				wantLocal := test.header == "" || test.name == "binary local"
				if info.Local != wantLocal {
					t.Errorf("%s: the client counts as local: %v, want %v", name, info.Local, wantLocal)
				}
			}
		}

		// Headers cannot override the address from the PROXY header.
		c := connect(t, s.Addrs()[0])
		c.put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n")...)
		_, _, body := c.ask("POST /publish HTTP/1.1\nHost: x\nX-Forwarded-For: 192.0.2.9")
		if want := "{203.0.113.7 false false}"; body != want {
			t.Errorf("a request after a PROXY header is attributed to %q, want %q", body, want)
		}

		c = connectTLS(t, s.Addrs()[1], user)
		_, _, body = c.ask("POST /publish HTTP/1.1\nHost: x\nX-Forwarded-For: 203.0.113.8")
		if want := "{203.0.113.8 true false}"; body != want {
			t.Errorf("a request over TLS is attributed to %q, want %q", body, want)
		}

		if log.String() != "" {
			t.Errorf("valid PROXY headers caused warnings, want none: %s", log)
		}
	}
}

// TestBrokenProxyHeaders checks that an invalid header closes the connection and logs the reason.
func TestBrokenProxyHeaders(t *testing.T) {
	parallel(t)
	port, user := quicListener(t)
	for _, secure := range []bool{false, true} {
		url := "ws://127.0.0.1:0/ws"
		if secure {
			url = "wss://127.0.0.1:0/ws"
		}

		for _, test := range []struct{ header, why string }{
			{"PROXY TCP4 203.0.113.7 192.0.2.1 4711\r\n", "must be PROXY TCP4"},
			{"PROXY TCP4 203.0.113.7 192.0.2.1 4711 70000\r\n", "must be PROXY TCP4"},
			{"PROXY TCP4 2001:db8::7 2001:db8::8 1 2\r\n", "must be PROXY TCP4"},
			{"PROXY \n", "must be PROXY TCP4"},
			{"PROXY UNKNOWN " + strings.Repeat("x", 120), "too long"},
			{string(binaryHeader(0x21, 0x11, "", 8)), "too short"},
			{string(binaryHeader(0x31, 0x11, "203.0.113.7:1", 0)), "version or command"},
			{string(binaryHeader(0x21, 0x11, "203.0.113.7:1", 5000))[:16], "too long"},
			{"PROXY TCP4 203.0.1", "did not arrive completely"},
			{string(binaryHeader(0x21, 0x11, "203.0.113.7:1", 0))[:20], "did not arrive completely"},
		} {
			timeout := patience
			if test.why == "did not arrive completely" {
				timeout = time.Second
			}
			s, _, log := startRecordingServer(t, Config{
				Listeners: []Listener{{URL: url, TLS: port.TLS}},
				Limits:    Limits{HandshakeTimeout: timeout},
			})

			c := connect(t, s.Addrs()[0])
			c.put([]byte(test.header)...)
			io.Copy(io.Discard, c)
			c.Close()

			waitFor(t, "the reason in the log", func() bool { return strings.Contains(log.String(), test.why) })
			if !strings.Contains(log.String(), "trusted proxy 127.0.0.1 because") {
				t.Errorf("the log about the header %q does not name the proxy: %s", test.header, log)
			}
			waitFor(t, "the end of the connection", func() bool { return s.Stats().Connections == 0 })
		}
	}

	// A header inside TLS is not trusted, because the client controls it.
	s, _, log := startRecordingServer(t, Config{Listeners: []Listener{{URL: "wss://127.0.0.1:0/ws", TLS: port.TLS}}})
	user = user.Clone()
	user.NextProtos = nil
	user.ServerName = "127.0.0.1"

	c := connectTLS(t, s.Addrs()[0], user)
	c.put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n" + handshake)...)
	if got, _ := io.ReadAll(c); len(got) > 0 {
		t.Errorf("a PROXY header inside TLS got the response %q, want none", got)
	}
	if !strings.Contains(log.String(), "inside TLS") {
		t.Errorf("the log does not report the header inside TLS: %s", log)
	}

	dialUntrusted(t, s.Addrs()[0]).put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n")...)
	waitFor(t, "the refusal in the log", func() bool { return strings.Contains(log.String(), "127.0.0.2 was refused") })
}

// TestLimitBehindProxies checks that the per-address limit counts clients instead of their proxy,
// and that excess clients get an error response.
func TestLimitBehindProxies(t *testing.T) {
	parallel(t)
	hold := make(chan bool)
	held := make(chan bool)
	s, opened, log := startRecordingServer(t, Config{
		Limits: Limits{ConnectionsPerAddressMax: 2},
		HTTP: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			held <- true
			<-hold
		}),
	})

	addr := s.Addrs()[0]
	join := func(client string) (*client, string) {
		c := connect(t, addr)
		status, _ := c.request("/ws", "wamp.2.json", "X-Forwarded-For: "+client)
		if strings.HasPrefix(status, "HTTP/1.1 101 ") {
			recv(t, opened)
		}
		return c, status
	}

	// One client reaches its limit. Proxies and unknown addresses have none.
	first, _ := join("203.0.113.7")
	join("203.0.113.7")
	for range 5 {
		join("10.0.0.7")
		if _, status := join("192.0.2.1, unknown"); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
			t.Errorf("a client with an unknown address got %q, want status 101", status)
		}
	}

	if c, status := join("203.0.113.7"); !strings.HasPrefix(status, "HTTP/1.1 503 ") {
		t.Errorf("the third connection of an address got %q, want status 503", status)
	} else if body := c.wantEnd(); !bytes.Contains(body,
		[]byte("2 connections per address has been reached for 203.0.113.7")) {
		t.Errorf("the refusal has the body %q, want the limit and the address", body)
	}

	if _, status := join("203.0.113.8"); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
		t.Errorf("a client with another address got %q, want status 101", status)
	}

	// The limit also applies to plain requests and to the PROXY protocol.
	request := "POST /publish HTTP/1.1\nHost: x\nX-Forwarded-For: "
	code, _, body := connect(t, addr).ask(request + "203.0.113.7")
	if code != 503 {
		t.Errorf("a request above the limit got status %d, want 503", code)
	}
	if !strings.Contains(body, "203.0.113.7") {
		t.Errorf("a request above the limit got the body %q, want the client's address in it", body)
	}

	c := connect(t, addr)
	c.put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n")...)
	code, _, body = c.ask("GET /ws HTTP/1.1\nHost: x" + handshakeLines)
	if code != 503 {
		t.Errorf("a handshake after a PROXY header got status %d, want 503", code)
	}
	if !strings.Contains(body, "2 connections per address has been reached for 203.0.113.7") {
		t.Errorf("a handshake after a PROXY header got the body %q, want the limit and the address", body)
	}

	c = connect(t, addr)
	c.put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n\x7f\xf1\x00\x00")...)
	c.want(rawMagic, rawErrTooManyConnections<<4, 0, 0)

	if n := strings.Count(log.String(), "connections from 203.0.113.7 are refused"); n != 1 {
		t.Errorf("the refused address was logged %d times, want once: %s", n, log)
	}
	if n := s.Stats().Refused[RefusedAddress]; n != 4 {
		t.Errorf("%d refusals are counted, want 4", n)
	}

	// A request counts while it is in flight, and a freed slot is reused.
	first.frame(ws.OpClose, true, nil)
	first.wantEnd()
	waitFor(t, "a free slot for the address", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.connsPerAddress[0xffff<<32|203<<24|113<<8|7] == 1
	})

	done := make(chan int)
	for range 2 {
		c := connect(t, addr)
		go func() {
			c.put([]byte(strings.ReplaceAll(request, "\n", "\r\n") + "203.0.113.7\r\n\r\n")...)
			status, _ := c.response()
			done <- len(status)
		}()
		recv(t, held)
		if _, status := join("203.0.113.7"); !strings.HasPrefix(status, "HTTP/1.1 503 ") {
			t.Errorf("a handshake while a request holds the last slot got %q, want status 503", status)
		}

		hold <- true
		recv(t, done)
	}

	if _, status := join("203.0.113.7"); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
		t.Errorf("a handshake after the request had ended got %q, want status 101", status)
	}
}

// TestPipeFor checks that a pipe reports the client for which it was opened.
func TestPipeFor(t *testing.T) {
	s, opened, _ := startRecordingServer(t, Config{})
	for _, client := range []Client{{}, {Address: "203.0.113.7"}, {Address: "2001:db8::7", Secure: true}} {
		nc, err := s.PipeFor(client)
		if err != nil {
			t.Fatal(err)
		}
		newClient(t, nc).rawHello(15, 1)

		want := client.Address
		if want == "" {
			want = unixPeerName
		}
		info := recv(t, opened)
		if info.Peer != want {
			t.Errorf("the pipe for %v has the peer %q, want %q", client, info.Peer, want)
		}
		if wantLocal := client.Address == ""; info.Local != wantLocal {
			t.Errorf("the pipe for %v counts as local: %v, want %v", client, info.Local, wantLocal)
		}
		if info.Secure != client.Secure {
			t.Errorf("the pipe for %v counts as secure: %v, want %v", client, info.Secure, client.Secure)
		}
	}
}

func FuzzProxyHeader(f *testing.F) {
	f.Add([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n"))
	f.Add([]byte("PROXY TCP6 2001:db8::7 ::1 4711 443\r\nGET"))
	f.Add(binaryHeader(0x21, 0x21, "[2001:db8::7]:4711", 3))
	f.Add(binaryHeader(0x20, 0x11, "", 0))

	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) == 0 || !beginsProxyHeader(b) {
			return
		}

		client, n, err := parseProxyHeader(b)
		if most := min(len(b), maxProxyV2Bytes); n < 0 || n > most {
			t.Fatalf("the parser consumed %d bytes, want 0 to %d", n, most)
		}
		if err != nil && n > 0 {
			t.Fatalf("the parser consumed %d bytes although it failed: %v", n, err)
		}
		if n == 0 && err == nil && len(b) >= maxProxyV2Bytes {
			t.Fatal("the parser still waits for input beyond the maximum header size")
		}

		for i := range n { // a partial header yields neither a result nor an error
			_, consumed, err := parseProxyHeader(b[:i+1])
			isPartial := i+1 < n
			if isPartial && consumed != 0 {
				t.Fatalf("with %d of the header's %d bytes, the parser consumed %d, want none", i+1, n, consumed)
			}
			if isPartial && err != nil {
				t.Fatalf("with %d of the header's %d bytes, the parser failed: %v", i+1, n, err)
			}
		}

		if client.IsValid() && !client.fromProxy {
			t.Fatalf("the address %v is not marked as coming from a proxy", client)
		}
		if client.IsValid() && client.Addr().Is4In6() {
			t.Fatalf("the parser returned the mapped address %v, want plain IPv4", client)
		}
	})
}

// FuzzForwarded checks that the address appended by the proxy is used, regardless of the client's
// own header.
func FuzzForwarded(f *testing.F) {
	f.Add(`for=192.0.2.43, For="[2001:db8:cafe::17]:4711";proto=https;by=203.0.113.43`)
	f.Add(`for="a\"b,c;d"x;;,,for`)
	f.Add(`for=192.0.2.1;x="`)
	f.Add(`for=192.0.2.1;x="\`)

	f.Fuzz(func(t *testing.T, v string) {
		for _, mine := range []string{`for=203.0.113.7`, `for="203.0.113.7:80";by=_x`, `by="a,b";for=203.0.113.7`} {
			h := forwardingHeaders{forwardedValues: []string{v + ", " + mine}}
			hop, _ := h.popLast()
			last, ok := parseHop(hop)
			if !ok {
				t.Fatalf("the last hop %q does not parse, want the address that the proxy appended", hop)
			}
			if last.Addr().String() != "203.0.113.7" {
				t.Fatalf("the last hop of Forwarded is %q, want 203.0.113.7", hop)
			}

			for ok, n := true, 0; ok; n++ {
				hop, ok = h.popLast()
				if n > len(v) {
					t.Fatal("the loop does not terminate")
				}

				addr, parsed := parseHop(hop)
				if parsed && !addr.IsValid() {
					t.Fatalf("the hop %q was accepted with the invalid address %v", hop, addr)
				}
				if parsed && addr.Addr().Is4In6() {
					t.Fatalf("the hop %q has the mapped address %v, want plain IPv4", hop, addr)
				}
			}
		}

		h := forwardingHeaders{xForwardedFor: []string{v + ",203.0.113.7"}, forwardedValues: []string{v}}
		if hop, _ := h.popLast(); hop != "203.0.113.7" {
			t.Fatalf("the last hop of X-Forwarded-For is %q, want 203.0.113.7", hop)
		}
	})
}
