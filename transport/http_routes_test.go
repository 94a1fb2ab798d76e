package transport

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gobwas/ws"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// ask sends a raw HTTP request, and returns the status, headers and body of the response.
func (c *client) ask(request string) (status int, header http.Header, body string) {
	c.t.Helper()
	c.put([]byte(strings.ReplaceAll(request, "\n", "\r\n") + "\r\n\r\n")...)
	method, _, _ := strings.Cut(strings.TrimSpace(request), " ")

	line, lines := c.response() // http.ReadResponse would remove the Connection header
	header = http.Header{}
	for _, l := range lines {
		k, v, _ := strings.Cut(l, ": ")
		header.Add(k, v)
	}

	status, _ = strconv.Atoi(strings.Fields(line)[1])
	if n, _ := strconv.Atoi(header.Get("Content-Length")); method != http.MethodHead {
		body = string(c.get(n))
	}
	return status, header, body
}

const handshakeLines = "\nUpgrade: websocket\nConnection: keep-alive, Upgrade\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\nSec-WebSocket-Version: 13\nSec-WebSocket-Protocol: wamp.2.json"

// TestUpgradeAfterRequests checks an upgrade on a connection that a proxy has already used for
// requests. The connection is counted once, and frames may directly follow the handshake.
func TestUpgradeAfterRequests(t *testing.T) {
	s := serve(t, Config{HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(w, r.Body)
	})}, nil)

	for range 3 {
		c := connect(t, s.Addrs()[0])
		for _, body := range []string{"one", "two"} {
			status, _, got := c.ask("POST /publish HTTP/1.1\nHost: x\nContent-Length: 3\n\n" + body)
			if status != http.StatusOK {
				t.Fatalf("posting %q got status %d, want 200", body, status)
			}
			if !strings.HasPrefix(got, body) {
				t.Fatalf("posting %q got the body %q, want an echo", body, got)
			}
			c.r.Discard(c.r.Buffered())
		}

		c.put(append([]byte(handshake), clientFrame(ws.OpText, true, []byte("[1]"))...)...)
		if status, _ := c.response(); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
			t.Fatalf("the upgrade after two requests got %q, want status 101", status)
		}
		c.wantFrame(ws.OpText, []byte("[1]"))

		long := bytes.Repeat([]byte("x"), 50_000)
		c.frame(ws.OpText, true, long)
		c.wantFrame(ws.OpText, long)
		if n := s.Stats().Connections; n != 1 {
			t.Errorf("%d connections are counted, want 1", n)
		}

		c.frame(ws.OpClose, true, nil)
		c.wantEnd()
		c.Close()
		waitFor(t, "the end of the connection", func() bool { return s.Stats().Connections == 0 })
	}
}

// A handshake whose upgrade headers a default proxy configuration has removed gets status 426 and
// the remedy, whatever else the port serves.
func TestStrippedUpgradeHeadersGet426(t *testing.T) {
	var log testutil.Log
	for _, more := range []http.Handler{nil, http.NotFoundHandler()} {
		s := serve(t, Config{HTTP: more, Ready: func() bool {
			return true
		}, Log: slog.New(slog.NewTextHandler(&log, nil))}, nil)

		for _, request := range []string{
			"GET /ws HTTP/1.0\nHost: x\nSec-WebSocket-Version: 13\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
			"GET /ws HTTP/1.1\nHost: x\nConnection: close\nSec-WebSocket-Version: 13\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
			"GET /ws HTTP/1.0\nHost: x" + handshakeLines,
			"GET / HTTP/1.1\nHost: x\nUpgrade: websocket\nConnection: close\nSec-WebSocket-Version: 13\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
			"GET /ws HTTP/1.1\nHost: x", "GET /ws/ HTTP/1.1\nHost: x",
		} {
			c := connect(t, s.Addrs()[0])
			status, h, body := c.ask(request)

			if status != http.StatusUpgradeRequired {
				t.Errorf("%q got status %d, want 426", request, status)
			}
			if got := h.Get("Upgrade"); got != "websocket" {
				t.Errorf("%q got the Upgrade header %q, want websocket", request, got)
			}
			if got := strings.Join(h["Connection"], ","); !strings.Contains(got, "Upgrade") {
				t.Errorf("%q got the Connection header %q, want Upgrade in it", request, got)
			}
			isHandshake := strings.Contains(request, "Key")
			if isHandshake && !strings.Contains(body, "proxy_set_header Upgrade") {
				t.Errorf("%q got the body %q, want it to name the proxy's setting", request, body)
			}
			c.wantEnd()
		}
	}

	if n := strings.Count(log.String(), "a proxy dropped it"); n != 2 {
		t.Errorf("two servers logged the dropped header %d times, want once each: %s", n, &log)
	}
}

// TestHealth checks that the client port reports readiness on the health check paths of common load
// balancers.
func TestHealth(t *testing.T) {
	var ready atomic.Bool
	s := serve(t, Config{Ready: ready.Load}, nil)
	for _, isReady := range []bool{false, true} {
		ready.Store(isReady)
		want := map[bool]int{false: http.StatusServiceUnavailable, true: http.StatusOK}[isReady]

		c := connect(t, s.Addrs()[0]) // one connection for all requests
		for _, request := range []string{
			"GET /", "GET /healthz", "GET /healthz/", "HEAD /healthz", "GET /readyz", "GET /livez", "GET /health",
			"OPTIONS /", "GET http://x/ping?from=balancer",
		} {
			status, _, body := c.ask(request + " HTTP/1.1\nHost: x")
			if status != want {
				t.Errorf("%s got status %d, want %d", request, status, want)
			}
			if len(body) > len("not ready\n") {
				t.Errorf("%s got the body %q, want only the readiness", request, body)
			}
		}

		if status, _, _ := connect(t, s.Addrs()[0]).ask("OPTIONS / HTTP/1.0"); status != want {
			t.Errorf("HAProxy's health check got status %d, want %d", status, want)
		}
	}
}

// TestJavaScriptClientIsServed checks that the client module is served to any origin, with or
// without an HTTP handler.
func TestJavaScriptClientIsServed(t *testing.T) {
	for _, more := range []http.Handler{nil, http.NotFoundHandler()} {
		s := serve(t, Config{HTTP: more}, nil)
		c := connect(t, s.Addrs()[0])

		status, h, body := c.ask("GET /kleeblatt.js HTTP/1.1\nHost: x\nOrigin: https://app.example")
		if status != http.StatusOK {
			t.Errorf("the request for the module got status %d, want 200", status)
		}
		if got := h.Get("Access-Control-Allow-Origin"); got != "*" {
			t.Errorf("the module is allowed for the origin %q, want *", got)
		}
		if !strings.Contains(body, "as connect") {
			t.Errorf("the module of %d bytes does not export connect", len(body))
		}

		if status, _, _ := c.ask("GET /other.js HTTP/1.1\nHost: x"); status == http.StatusOK {
			t.Error("/other.js was served too")
		}
	}
}

// TestLenientRequestParsing checks that leading blank lines, bare line feeds and large cookies are
// accepted.
func TestLenientRequestParsing(t *testing.T) {
	s := serve(t, Config{Ready: func() bool { return true }}, nil)
	for _, request := range []string{
		"\r\n" + handshake, "\r\n\r\n" + handshake, strings.ReplaceAll(handshake, "\r\n", "\n"),
		strings.Replace(handshake, "\r\n", "\r\nCookie: token="+strings.Repeat("x", 31<<10)+"\r\n", 1),
	} {
		c := connect(t, s.Addrs()[0])
		c.put([]byte(request[:1])...)
		c.put([]byte(request[1:])...)
		if status, _ := c.response(); !strings.HasPrefix(status, "HTTP/1.1 101 ") {
			t.Errorf("the handshake %.40q got %q, want status 101", request, status)
		}
	}

	c := connect(t, s.Addrs()[0])
	c.put([]byte("GET / HTTP/1.0\n\n")...)
	if status, _ := c.response(); !strings.HasPrefix(status, "HTTP/1.0 200 ") {
		t.Errorf("a request with bare line feeds got %q, want status 200", status)
	}
}

// A refused origin gets an explanation in every response, but only one log line.
func TestRefusedOriginIsExplainedAndLoggedOnce(t *testing.T) {
	var log testutil.Log
	s := serve(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))}, nil)

	for range 50 {
		c := connect(t, s.Addrs()[0])
		status, h, body := c.ask("GET /ws HTTP/1.1\nHost: x\nOrigin: https://app.example" + handshakeLines)
		if status != http.StatusForbidden {
			t.Fatalf("a foreign origin got status %d, want 403", status)
		}
		if got := h.Get("Connection"); got != "close" {
			t.Fatalf("the refusal has the Connection header %q, want close", got)
		}
		if !strings.Contains(body, `allowed_origins: ["https://app.example"]`) {
			t.Fatalf("the refusal has the body %q, want the setting that allows the origin", body)
		}
		c.wantEnd()
	}

	if n := strings.Count(log.String(), "https://app.example is not allowed"); n != 1 {
		t.Errorf("50 refusals were logged %d times, want once: %s", n, &log)
	}
}

// TestForwardedHost checks that X-Forwarded-Host in a plain request is used only from a trusted
// proxy. A page can set that header there, although not in a WebSocket handshake.
func TestForwardedHost(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if CheckPageOrigin(r) != nil {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	const page = "\nHost: 127.0.0.1:8080\nOrigin: https://app.example\nX-Forwarded-Host: app.example"

	for _, trusted := range []bool{false, true} {
		s := serve(t, Config{HTTP: handler, TrustedProxy: func(a netip.Addr) bool {
			return trusted && a.IsLoopback()
		}}, nil)

		code, _, _ := connect(t, s.Addrs()[0]).ask("POST /publish HTTP/1.1\nContent-Length: 0" + page)
		if (code == http.StatusOK) != trusted {
			t.Errorf("trusted %v: the request got status %d, want 200 only from a trusted proxy", trusted, code)
		}

		status, _ := connect(t, s.Addrs()[0]).request("/ws", "wamp.2.json", "Origin: https://app.example",
			`Forwarded: for=192.0.2.1;host="app.example"`)
		if !strings.Contains(status, " 101 ") {
			t.Errorf("trusted %v: the handshake with a forwarded host got %q, want status 101", trusted, status)
		}

	}
}

// TestPlaintextOnTLSPort checks that plain HTTP on a TLS port gets an explanation, and that
// mismatches in both directions are logged.
func TestPlaintextOnTLSPort(t *testing.T) {
	var log testutil.Log
	conf := &tls.Config{Certificates: []tls.Certificate{certs.Loopback().TLS()}}
	s := serve(t, Config{
		Log:       slog.New(slog.NewTextHandler(&log, nil)),
		Listeners: []Listener{{URL: "wss://127.0.0.1:0/ws", TLS: conf}, {URL: "ws://127.0.0.1:0/ws"}},
	}, nil)

	status, _, body := connect(t, s.Addrs()[0]).ask("GET /ws HTTP/1.1\nHost: x" + handshakeLines)
	if status != http.StatusBadRequest {
		t.Errorf("plain HTTP on a TLS port got status %d, want 400", status)
	}
	if !strings.Contains(body, "wss://") {
		t.Errorf("plain HTTP on a TLS port got the body %q, want it to suggest wss://", body)
	}

	if _, err := tls.Dial("tcp", s.Addrs()[1].String(), &tls.Config{InsecureSkipVerify: true}); err == nil {
		t.Error("a TLS handshake succeeded on a plaintext port")
	}

	for _, word := range []string{"did not use TLS", "used TLS on"} {
		if strings.Count(log.String(), word) != 1 {
			t.Errorf("want one log line about a client that %s: %s", word, &log)
		}
	}
}
