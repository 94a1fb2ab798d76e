//go:build unix

package proxies

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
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
	listener, err := net.Listen("tcp", ports.Address(t)) // the port stays reserved after Close
	if err != nil {
		t.Fatal(err)
	}

	dying := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			panic(http.ErrAbortHandler)
		}
	}))
	dying.Listener.Close()
	dying.Listener = listener
	dying.Start()
	defer dying.Close()

	node := &e2e.Node{Client: dying.Listener.Addr().String()}
	nodes := []*e2e.Node{node, node}
	proxies := map[string]*proxied{"nginx": nginx(t, nodes), "HAProxy": haproxy(t, nodes, "")}

	for name, p := range proxies {
		if r, body := p.ask("POST", "/call", "{}"); r.StatusCode != http.StatusBadGateway {
			t.Errorf("%s: a request that was sent got %s %s, want status 502", name, r.Status, body)
		}
	}

	dying.Close()
	for name, p := range proxies {
		r, body := p.ask("POST", "/publish", "{}")
		if r.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s: a request that was not sent got %s, want status 503", name, r.Status)
		}
		if !strings.HasPrefix(body, `{"error":"`+wamp.ErrUnavailable) {
			t.Errorf("%s: a request that was not sent got %s, want %s", name, body, wamp.ErrUnavailable)
		}
	}
}
