//go:build unix

package proxies

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
)

// The backend libraries retry after wamp.error.unavailable, so a proxy may send it only for a
// request that has reached no node.
//
// The test is not parallel, because a process that another test is starting would keep the closed
// listener open for a moment.
func TestProxiesInviteOnlySafeRetries(t *testing.T) {
	e2e.NeedProcesses(t)
	for _, proxy := range proxies {
		t.Run(proxy.name, func(t *testing.T) {
			var posts atomic.Int64
			dying := startDyingNode(t, &posts)
			node := &e2e.Node{Client: dying.Listener.Addr().String()}
			p := proxy.start(t, node, node)
			// On a reused connection, HAProxy and Apache pass the close on instead of a status.
			p.web.Transport = &http.Transport{DisableKeepAlives: true}

			for _, path := range []string{"/call", "/publish"} {
				posts.Store(0)
				e2e.Eventually(t, "the proxy sends the request", func() bool {
					r, body := p.ask("POST", path, "{}")
					if posts.Load() > 0 && r.StatusCode != http.StatusBadGateway {
						t.Errorf("%s was sent, and got %s %s, want status 502", path, r.Status, body)
					}
					return posts.Load() > 0
				})
				if n := posts.Load(); n > 1 {
					t.Errorf("the proxy has sent %s %d times", path, n)
				}
			}

			dying.Close()
			r, body := p.ask("POST", "/publish", "{}")
			if r.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("a request that was not sent got %s, want status 503", r.Status)
			}
			if !strings.HasPrefix(body, `{"error":"`+wamp.ErrUnavailable) {
				t.Errorf("a request that was not sent got %s, want %s", body, wamp.ErrUnavailable)
			}
		})
	}
}

// startDyingNode starts a server that passes health checks, but closes the connection after it has
// read and counted a POST request.
func startDyingNode(t *testing.T, posts *atomic.Int64) *httptest.Server {
	listener, err := net.Listen("tcp", ports.Address(t)) // the port stays reserved after Close
	if err != nil {
		t.Fatal(err)
	}

	dying := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			io.Copy(io.Discard, r.Body)
			posts.Add(1)
			panic(http.ErrAbortHandler)
		}
	}))
	dying.Listener.Close()
	dying.Listener = listener
	dying.Config.SetKeepAlivesEnabled(false) // a proxy could send on a pooled connection after Close
	dying.Start()
	t.Cleanup(dying.Close)
	return dying
}
