//go:build unix

package proxies

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
)

// proxied is an HTTP client for a cluster behind a reverse proxy.
type proxied struct {
	t       *testing.T
	address string        // of the proxy
	logs    func() string // returns the proxy's access log and error log
	web     http.Client

	timeoutStatus int // the status after a node's timeout, if it is not 504
}

// edited returns a file of docs/examples/proxies. words are pairs of a text and its replacement.
func edited(t *testing.T, name string, words ...string) string {
	t.Helper()
	conf := e2e.ReadFile(t, e2e.Path("docs/examples/proxies/"+name))
	for i := 0; i < len(words); i += 2 {
		if !strings.Contains(conf, words[i]) {
			t.Fatalf("docs/examples/proxies/%s lacks %q", name, words[i])
		}
		conf = strings.ReplaceAll(conf, words[i], words[i+1])
	}
	return conf
}

// nginx starts nginx in front of the nodes.
func nginx(t *testing.T, nodes []*e2e.Node) *proxied {
	t.Helper()
	return nginxWith(t, e2e.NginxConfig(t, nodes))
}

// nginxWith starts nginx with the given contents of its http block, on a free port instead of
// port 80.
func nginxWith(t *testing.T, conf string) *proxied {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	conf = strings.Replace(conf, "\nserver {", fmt.Sprintf("\nserver { access_log %s; error_log %[1]s;", log), 1)
	return &proxied{t: t, address: e2e.StartNginx(t, conf), logs: func() string { return e2e.ReadFile(t, log) }}
}

// haproxy starts HAProxy in front of two nodes, and appends options to each server line.
func haproxy(t *testing.T, nodes []*e2e.Node, options string) *proxied {
	t.Helper()
	address := ports.Address(t)
	conf := edited(t, "haproxy.cfg",
		"bind :80", "bind "+address+"\n    log stdout format raw daemon\n    option httplog",
		"10.0.0.1:8080", nodes[0].Client+options,
		"10.0.0.2:8080", nodes[1].Client+options)
	process := e2e.StartProxy(t, address, "haproxy", conf, "-db", "-f")
	return &proxied{t: t, address: address, logs: process.Log.String}
}

// peers returns the peer address of every session, queried through the HTTP bridge.
func (p *proxied) peers(c *e2e.Cluster, header ...string) (peers []string) {
	p.t.Helper()
	call := func(procedure string, args any, to any) {
		p.t.Helper()
		body, err := json.Marshal(map[string]any{"procedure": procedure, "args": args})
		if err != nil {
			p.t.Fatal(err)
		}
		a, answer := p.ask("POST", "/call", string(body),
			append([]string{"Content-Type", "application/json"}, header...)...)
		if err := json.Unmarshal([]byte(answer), to); a.StatusCode != http.StatusOK || err != nil {
			p.t.Fatalf("calling %s through the proxy returned %s %q, want 200 with JSON", procedure, a.Status, answer)
		}
	}
	var list struct{ Args [][]uint64 }
	call("wamp.session.list", []any{}, &list)
	c.AwaitMesh() // the next calls reach other nodes, which must know the session of this one
	for _, id := range list.Args[0] {
		var session struct {
			Args []struct{ Transport struct{ Peer string } }
		}
		call("wamp.session.get", []uint64{id}, &session)
		peers = append(peers, session.Args[0].Transport.Peer)
	}
	return peers
}

// ask sends a request like one from a page of app.example. header holds pairs of names and values
// that override the defaults.
func (p *proxied) ask(method, path, body string, header ...string) (*http.Response, string) {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.address+path, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	r.Host = "app.example"
	r.Header.Set("Origin", "http://app.example")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	a, err := p.web.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	defer a.Body.Close()
	if a.StatusCode == http.StatusSwitchingProtocols {
		return a, ""
	}
	b, err := io.ReadAll(a.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return a, string(b)
}

// handshake sends a WebSocket upgrade request and returns the status.
func (p *proxied) handshake(header ...string) int {
	p.t.Helper()
	a, _ := p.ask("GET",
		"/ws", "", append(
			[]string{"Upgrade", "websocket", "Connection", "Upgrade", "Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==",
				"Sec-WebSocket-Version", "13", "Sec-WebSocket-Protocol", "wamp.2.json"}, header...)...)
	return a.StatusCode
}

// TestNginx checks that WebSocket clients, HTTP clients and health checks reach a cluster through
// nginx, which reuses its upstream connections for all of them. Service continues when a node
// stops.
func TestNginx(t *testing.T) {
	c := e2e.NewCluster(t, 3, "--bridge", "realm1", "--trusted-proxies", "127.0.0.1", "--insecure")
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitMesh()
	p := nginx(t, c.Nodes)
	// The publications may reach another node than the subscriber's.
	events := e2e.Subscribe(t, e2e.Connect(t, client.Config{SubscribeBarrierTimeout: 10 * time.Second},
		"ws://"+p.address+"/ws"), "com.example.news")
	mixed := func() {
		t.Helper()
		for i := range 40 {
			if a, body := p.ask("POST", "/publish", fmt.Sprintf(`{"topic":"com.example.news","args":[%d]}`, i),
				"Content-Type", "application/json"); a.StatusCode != http.StatusOK {
				t.Fatalf("publication %d: %s %s", i, a.Status, body)
			}
			if got, want := e2e.NextEvent(t, events), fmt.Sprintf("[%d]", i); got != want {
				t.Fatalf("event %s, want %s", got, want)
			}
			if status := p.handshake(); status != http.StatusSwitchingProtocols {
				t.Fatalf("handshake %d: %d", i, status)
			}
			if a, body := p.ask("GET", "/healthz", ""); a.StatusCode != http.StatusOK || body != "ok\n" {
				t.Fatalf("health check %d: %s %q", i, a.Status, body)
			}
		}
	}
	mixed()
	if status := p.handshake("Origin", "https://evil.example"); status != http.StatusForbidden {
		t.Errorf("cross-origin handshake: status %d, want 403", status)
	}
	if a, _ := p.ask("POST", "/publish", "{}", "Origin", "https://evil.example"); a.StatusCode != http.StatusForbidden {
		t.Errorf("cross-origin publish: %s, want 403", a.Status)
	}
	peers := p.peers(c, "X-Forwarded-For", "192.0.2.1, 203.0.113.7")
	if !slices.Contains(peers, "tcp4:203.0.113.7") || !slices.Contains(peers, "tcp4:127.0.0.1") {
		t.Errorf("unexpected peer addresses %q", peers)
	}
	c.Nodes[2].Stop()
	events = e2e.Subscribe(t, e2e.Connect(t, client.Config{SubscribeBarrierTimeout: 10 * time.Second},
		"ws://"+p.address+"/ws"), "com.example.news")
	mixed()
}

// After all nodes have failed, nginx admits clients as soon as one is back. It does not wait until
// it has forgotten the failures.
func TestNginxAdmitsClientsAfterAnOutage(t *testing.T) {
	t.Parallel()
	c := e2e.StartCluster(t, 1, "--insecure")
	n := c.Nodes[0]
	n.Kill()
	p := nginx(t, []*e2e.Node{{Client: ports.Address(t)}, n, {Client: ports.Address(t)}})
	if status := p.handshake(); status != http.StatusServiceUnavailable {
		t.Fatalf("without nodes: status %d", status)
	}
	if a, _ := p.ask("GET", "/subscribe?topic=a", ""); a.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a subscriber without nodes: %s", a.Status)
	}
	a, body := p.ask("GET", "/subscribe?topic=a", "", "Accept", "text/event-stream")
	isStream := a.StatusCode == http.StatusOK && a.Header.Get("Content-Type") == "text/event-stream"
	if !isStream || a.Header.Get("Access-Control-Allow-Origin") != "http://app.example" ||
		!strings.HasPrefix(body, "retry: 2000\nevent: end\n") {
		t.Errorf("an EventSource would give up after %s %v %q", a.Status, a.Header, body)
	}
	for _, c := range []struct{ header, query, want string }{
		{"", "", ""},
		{"1.a-b_c.d", "", "id: 1.a-b_c.d\n"},
		{"", "1.old", "id: 1.old\n"},
		{"1.new", "1.old", "id: 1.new\n"},
		{"a\u2028data: 1", "", "id: 0\n"},
		{"", "a%0Adata:1", "id: 0\n"},
	} {
		path := "/subscribe?topic=a&keep=true&lastEventId=" + c.query
		_, body := p.ask("GET", path, "", "Accept", "text/event-stream", "Last-Event-ID", c.header)
		if !strings.HasSuffix(body, "}\n"+c.want+"\n") {
			t.Errorf("with the ids %q and %q: got %q", c.header, c.query, body)
		}
	}
	n.Start()
	c.AwaitMesh()
	for i := range 4 {
		if status := p.handshake(); status != http.StatusSwitchingProtocols {
			t.Fatalf("handshake %d: status %d", i, status)
		}
	}
}

// TestHaproxy checks that nodes learn the client's address with every forwarding method of HAProxy,
// and that its health checks keep passing.
func TestHaproxy(t *testing.T) {
	c := e2e.NewCluster(t, 2, "--bridge", "realm1", "--trusted-proxies", "127.0.0.1", "--insecure")
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitMesh()
	for i, options := range []string{
		"", " send-proxy", " send-proxy-v2", " send-proxy-v2 proxy-v2-options unique-id,crc32c",
	} {
		p := haproxy(t, c.Nodes, options)
		from := net.IPv4(127, 0, 1, byte(i+1)) // haproxy itself connects from 127.0.0.1
		p.web.Transport = &http.Transport{DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).DialContext}
		if peers := p.peers(c); !slices.Contains(peers, "tcp4:"+from.String()) {
			t.Errorf("%q: peer addresses %q, want one to be %s", options, peers, from)
		}
		if status := p.handshake(); status != http.StatusSwitchingProtocols {
			t.Errorf("%q: handshake status %d, want 101", options, status)
		}
	}
}
