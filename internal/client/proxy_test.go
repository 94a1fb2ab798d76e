package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
)

const refusingURL = "rs://127.0.0.1:0"

// serveSession plays a node that accepts a session.
func serveSession(conn net.Conn) {
	defer conn.Close()
	io.ReadFull(conn, make([]byte, 4))
	conn.Write(appendRawSocketFrame([]byte{rawMagic, 0xF1, 0, 0}, rawMessageFrame, []byte(`[2,1,`+oldRouter+`]`)))
	io.Copy(io.Discard, conn)
}

// listenSilently returns a port on which connections hang.
func listenSilently(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

// serveOneSession returns the URL of a node that refuses all connections after the first.
func serveOneSession(t *testing.T) string {
	listener := listenSilently(t)
	go func() {
		if conn, err := listener.Accept(); err == nil {
			listener.Close()
			serveSession(conn)
		}
	}()
	return "rs://" + listener.Addr().String()
}

// mockProxy requires the login ann:p@ss, and plays the node at the end of each tunnel.
type mockProxy struct {
	*httptest.Server
	requests atomic.Int32
}

func startProxy(t *testing.T, start func(http.Handler) *httptest.Server) *mockProxy {
	p := &mockProxy{}
	p.Server = start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.requests.Add(1)
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic YW5uOnBAc3M=" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}

		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.0 200 Connection established\r\n\r\n")
		serveSession(conn)
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *mockProxy) urlWith(password string) string {
	return strings.Replace(p.URL, "://", "://ann:"+password+"@", 1)
}

// connector returns a function that makes one round of attempts, as if the environment named a
// proxy.
func connector(t *testing.T, cfg Config, environmentProxy string) func(context.Context) error {
	c, err := newClient(cfg)
	if err != nil {
		return func(context.Context) error { return err }
	}
	c.cfg.proxyFallback.fromEnvironment = func(*http.Request) (*url.URL, error) { return url.Parse(environmentProxy) }
	t.Cleanup(func() { c.Close() })

	return func(ctx context.Context) error {
		s, err := c.connect(ctx, dialOrder{}, false)
		if err == nil {
			s.messageConn.close()
		}
		return err
	}
}

func TestProxy(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, httptest.NewServer)
	secureProxy := startProxy(t, httptest.NewTLSServer)
	roots := x509.NewCertPool()
	roots.AddCert(secureProxy.Certificate())
	working := proxy.urlWith("p%40ss")

	for name, c := range map[string]struct{ url, option, environment, wantErr string }{
		"direct attempt fails": {refusingURL, "", working, ""},
		"direct attempt hangs": {"rs://" + listenSilently(t).Addr().String(), "", working, ""},
		"TLS to the proxy":     {refusingURL, secureProxy.urlWith("p%40ss"), "", ""},
		"disabled":             {refusingURL, ProxyOff, working, "dial tcp"},
		"wrong password":       {refusingURL, "", proxy.urlWith("4711x"), "status 407"},
		"option is binding":    {serveOneSession(t), proxy.urlWith("4711x"), "", "status 407"},
		"invalid option":       {refusingURL, proxy.urlWith("4711x%"), "", "must have the form"},
		"invalid variable":     {refusingURL, "", proxy.urlWith("1/4711x"), "must have the form"},
		"QUIC":                 {"quic://127.0.0.1:0", working, "", "use a wss URL"},
	} {
		cfg := Config{URLs: []string{c.url}, Proxy: c.option, TLS: &tls.Config{RootCAs: roots}}
		err := connector(t, cfg, c.environment)(patient(t))

		switch {
		case (err == nil) != (c.wantErr == ""), err != nil && !strings.Contains(err.Error(), c.wantErr):
			t.Errorf("%s: got the error %v, want %q", name, err, c.wantErr)
		case err != nil && strings.Contains(err.Error(), "4711x"):
			t.Errorf("%s: the error reveals the password: %v", name, err)
		}
	}
}

func TestURLThatWasReachedDirectlyNeverUsesTheProxy(t *testing.T) {
	proxy := startProxy(t, httptest.NewServer)
	connect := connector(t, Config{URLs: []string{serveOneSession(t)}}, proxy.urlWith("wrong"))
	if err := connect(patient(t)); err != nil {
		t.Fatalf("the direct connection failed: %v", err)
	}

	before := proxy.requests.Load()
	connect(patient(t))
	if proxy.requests.Load() != before {
		t.Error("the client tried the proxy after the node had stopped")
	}
}

func TestSilentProxyDoesNotDelayTheNextURL(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), handshakeTimeout*9/10)
	defer cancel()

	cfg := Config{URLs: []string{refusingURL, serveOneSession(t)}}
	if err := connector(t, cfg, "http://"+listenSilently(t).Addr().String())(ctx); err != nil {
		t.Errorf("the client did not reach its second URL before the proxy's timeout: %v", err)
	}
}
