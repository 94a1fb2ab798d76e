package transport

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/gobwas/ws"

	"kleeblatt/internal/testing/platform"
)

// TestOrigin checks that the origin must be the same host or be allowed. A request without Origin
// is not from a browser, and is accepted.
func TestOrigin(t *testing.T) {
	s := serve(t, Config{Listeners: []Listener{
		{URL: "ws://127.0.0.1:0/ws", AllowedOrigins: []string{"https://app.example", "other.example:8080"}},
		{URL: "ws://127.0.0.1:0/ws", AllowedOrigins: []string{"*"}},
	}}, nil)

	for _, test := range []struct {
		port   int
		origin string
		ok     bool
	}{
		// a proxy may write the bare name
		{0, "http://router.example", true}, {0, "https://ROUTER.example", true}, {0, "http://router.example:81", true},
		{0, "https://app.example", true}, {0, "http://app.example", false}, {0, "http://other.example:8080", true},
		{0, "https://evil.example", false}, {0, "https://router.example.evil.example", false}, {0, "null", false},
		{1, "https://evil.example", true}, {1, "null", true},
	} {
		c := connect(t, s.Addrs()[test.port])
		status, _ := c.request("/ws", "wamp.2.json", "Origin: "+test.origin)
		want := map[bool]string{true: "HTTP/1.1 101 ", false: "HTTP/1.1 403 "}[test.ok]
		if !strings.HasPrefix(status, want) {
			t.Errorf("the origin %s got %q on listener %d, want %q", test.origin, status, test.port, want)
		}
	}

	if n := s.Stats().Refused[RefusedOrigin]; n != 4 {
		t.Errorf("the server counted %d refused origins, want 4", n)
	}
}

// TestPaths checks that only the listener's path and "/" are WebSocket endpoints.
func TestPaths(t *testing.T) {
	s := serve(t, Config{}, nil)
	for path, code := range map[string]string{"/ws": "101", "/": "101", "/ws?x=1": "101", "/ws/": "101", "//ws": "101",
		"http://router.example/ws": "101", "http://router.example": "101",
		"/other": "404", "/ws/more": "404", "http://router.example/other": "404"} {
		c := connect(t, s.Addrs()[0])
		if status, _ := c.request(path, "wamp.2.json"); !strings.HasPrefix(status, "HTTP/1.1 "+code+" ") {
			t.Errorf("a handshake for %s got %q, want status %s", path, status, code)
		}
	}
}

// TestBadRequests checks that oversized and malformed handshakes are refused without affecting
// other connections.
func TestBadRequests(t *testing.T) {
	s := serve(t, Config{}, nil)
	other := upgrade1(t, s.Addrs()[0], "wamp.2.json")

	for name, test := range map[string]struct{ request, status string }{
		"long head": {"GET / HTTP/1.1\r\nX: " + strings.Repeat("x", 33000), "431"},
		"no end":    {"GET / HTTP/1.1\r\n" + strings.Repeat("A: b\r\n", 6000), "431"},
		"plain":     {"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "426"},
		"no key": {
			"GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n\r\n", "400",
		},
		"old version": {
			"GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 8\r\n\r\n", "426",
		},
		"not HTTP": {"HELLO\r\nUpgrade: websocket\r\n\r\n", "400"},
	} {
		c := connect(t, s.Addrs()[0])
		c.put([]byte(test.request)...)
		if status, _ := c.response(); !strings.HasPrefix(status, "HTTP/1.1 "+test.status+" ") {
			t.Errorf("%s: the request got %q, want status %s", name, status, test.status)
		}
		c.wantEnd()

		other.frame(ws.OpText, true, []byte(name))
		other.wantFrame(ws.OpText, []byte(name))
	}
}

// RFC 6455 requires a key of 16 bytes, but all releases accept any 24 characters, so clients may
// depend on that.
func TestHandshakeKeyWithoutPadding(t *testing.T) {
	c := connect(t, serve(t, Config{}, nil).Addrs()[0])
	c.put([]byte(strings.Replace(handshake, "ZQ==", "ZQAA", 1))...)
	if status, _ := c.response(); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
		t.Errorf("a key without padding got %q, want status 101", status)
	}
}

func TestAddressKey(t *testing.T) {
	key := func(s string) uint64 {
		k, _ := AddressKey(netip.MustParseAddr(s))
		return k
	}

	for _, s := range []string{"127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"} {
		k, local := AddressKey(netip.MustParseAddr(s))
		if k != 0 {
			t.Errorf("the loopback address %s has the key %#x, want none", s, k)
		}
		if !local {
			t.Errorf("the loopback address %s counts as remote, want it local", s)
		}
	}

	if key("192.0.2.1") == key("192.0.2.2") {
		t.Error("two IPv4 addresses share a key, want one for each")
	}
	if key("192.0.2.1") != key("::ffff:192.0.2.1") {
		t.Error("an IPv4 address and its mapped form have different keys, want the same")
	}
	if key("192.0.2.1") == 0 {
		t.Error("a remote IPv4 address has no key, want it counted")
	}

	if key("2001:db8::1") != key("2001:db8::ffff:1") {
		t.Error("two IPv6 addresses of one /64 have different keys, want the same")
	}
	if key("2001:db8::1") == key("2001:db8:0:1::1") {
		t.Error("two /64 networks share a key, want one for each")
	}
}

func TestPerAddressLimit(t *testing.T) {
	s := serve(t, Config{Limits: Limits{ConnectionsPerAddressMax: 2}}, nil)
	port := &listener{}

	for i, want := range []bool{true, true, false} {
		if got := s.admitConn(&connSource{listener: port, addressKey: 7}); got != want {
			t.Errorf("connection %d of the address is admitted: %v, want %v", i+1, got, want)
		}
	}

	s.releaseConn(7)
	if !s.admitConn(&connSource{listener: port, addressKey: 7}) {
		t.Error("a connection was refused although another one had been released")
	}

	s.releaseConn(7)
	s.releaseConn(7)
	stats := s.Stats()
	if len(s.connsPerAddress) != 0 {
		t.Errorf("the counts %v remain after all connections were released, want none", s.connsPerAddress)
	}
	if stats.Connections != 0 {
		t.Errorf("%d connections are counted after all were released, want none", stats.Connections)
	}
	if n := stats.Refused[RefusedAddress]; n != 1 {
		t.Errorf("the server counted %d refusals, want 1", n)
	}
}

// TestConfig checks that New reports all invalid limits at once, and that Start rejects invalid
// addresses.
func TestConfig(t *testing.T) {
	handler := func(int, Loop) Handler { return &hooks{} }
	_, err := New(Config{NewHandler: handler, Limits: Limits{MessageBytesMax: 1, OutboxBytesMax: -1, Linger: -1}})
	if err == nil {
		t.Fatal("New accepted three invalid limits, want an error")
	}
	for _, name := range []string{"MessageBytesMax", "OutboxBytesMax", "Linger"} {
		if !strings.Contains(err.Error(), name) {
			t.Errorf("the error does not name the invalid limit %s: %v", name, err)
		}
	}

	if _, err = New(Config{}); err == nil {
		t.Error("a missing handler was accepted")
	}

	for _, url := range []string{"http://127.0.0.1:0", "wss://127.0.0.1:0", "ws://256.0.0.1:0", "::"} {
		s, err := New(Config{
			Loops:      1,
			NewHandler: handler,
			Listeners:  []Listener{{URL: "ws://127.0.0.1:0"}, {URL: url}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if s.Start() == nil {
			t.Errorf("Start accepted the listener %s, want an error", url)
		}
	}

	s, err := New(Config{Loops: 1, NewHandler: handler})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Stop(t.Context()); err != nil {
		t.Errorf("stop a server that was never started: %v", err)
	}
}

// TestLeastLoaded checks that clients are spread over the loops, and that links go to loop 0.
func TestLeastLoaded(t *testing.T) {
	at := make(chan int, 1)
	links := make(chan int, 1)
	s := serve(t, Config{Loops: 3, NewHandler: func(i int, l Loop) Handler {
		return &hooks{l: l, opened: func(_ ConnID, info *Info) {
			if info.Framing == Link {
				links <- i
				return
			}
			at <- i
		}}
	}}, nil)

	var n [3]int
	for range 9 {
		connect(t, s.Addrs()[0]).rawHello(15, 1)
		n[recv(t, at)]++
	}
	if n != [3]int{3, 3, 3} {
		t.Errorf("the loops got %v clients, want 3 each", n)
	}

	a, err := s.ListenLink("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		connect(t, a)
		if i := recv(t, links); i != 0 {
			t.Errorf("a link was opened on loop %d, want loop 0", i)
		}
	}
}

// TestStaleSocketFile checks that the socket file of a killed process is replaced, but not that of
// a running one.
func TestStaleSocketFile(t *testing.T) {
	path := platform.SocketDir(t) + "/s"
	leaveSocketFile(t, path)
	serve(t, Config{Listeners: []Listener{{URL: "unix://" + path}}}, nil)

	second, err := New(Config{Loops: 1, NewHandler: func(int, Loop) Handler {
		return &hooks{}
	}, Listeners: []Listener{{URL: "unix://" + path}}})
	if err != nil {
		t.Fatal(err)
	}
	if second.Start() == nil {
		t.Error("a second server took the socket")
	}
}

func leaveSocketFile(t *testing.T, path string) {
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	ln.Close()
}

// TestListenLater checks that a listener can be added to a running server, but not after
// StopAccepting.
func TestListenLater(t *testing.T) {
	s := serve(t, Config{Listeners: []Listener{}}, nil)
	a, err := s.Listen(Listener{URL: "ws://127.0.0.1:0/ws"})
	if err != nil {
		t.Fatal(err)
	}

	c := upgrade1(t, a, "wamp.2.json")
	c.frame(ws.OpText, true, []byte("x"))
	c.wantFrame(ws.OpText, []byte("x"))
	addrs := s.Addrs()
	if len(addrs) != 1 {
		t.Fatalf("the server has the addresses %v, want one", addrs)
	}
	if addrs[0].String() != a.String() {
		t.Errorf("the server has the address %v, want the new listener's %v", addrs[0], a)
	}

	s.StopAccepting()
	if _, err := s.Listen(Listener{URL: "ws://127.0.0.1:0/ws"}); err == nil {
		t.Error("a port was bound after StopAccepting")
	}
}
