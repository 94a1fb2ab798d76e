//go:build unix

package proxies

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// proxies lists the proxies of the manual. start runs one in front of two nodes, and skips the test
// if its program is missing.
var proxies = []struct {
	name  string
	start func(t *testing.T, a, b *e2e.Node) *proxied
}{
	{"nginx", func(t *testing.T, a, b *e2e.Node) *proxied {
		return nginx(t, []*e2e.Node{a, b, {Client: ports.Address(t)}})
	}},
	{"HAProxy", func(t *testing.T, a, b *e2e.Node) *proxied { return haproxy(t, []*e2e.Node{a, b}, "") }},
	{"Caddy", caddy},
	{"Apache", apache},
}

// forEachProxy runs a parallel subtest for each proxy.
func forEachProxy(t *testing.T, test func(t *testing.T, start func(a, b *e2e.Node) *proxied)) {
	e2e.NeedProcesses(t)
	t.Parallel()
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			test(t, func(a, b *e2e.Node) *proxied { return p.start(t, a, b) })
		})
	}
}

// caddy serves plain HTTP, so that it requests no certificate. The site has an access log of its
// own, which the global filter does not cover.
func caddy(t *testing.T, a, b *e2e.Node) *proxied {
	t.Helper()
	address := ports.Address(t)
	host, port, _ := net.SplitHostPort(address)
	conf := edited(t, "Caddyfile",
		"    log {", "    admin off\n    log {",
		"app.example {", fmt.Sprintf("http://:%s {\n    bind %s\n    log {\n        output stderr\n    }", port, host),
		"10.0.0.1:8080", a.Client,
		"10.0.0.2:8080", b.Client)

	home := t.TempDir()
	process := e2e.StartProxy(t, address, "env", conf, "XDG_CONFIG_HOME="+home, "XDG_DATA_HOME="+home,
		e2e.NeedProgram(t, "caddy"), "run", "--adapter", "caddyfile", "--config")
	if log := process.Log.String(); strings.Contains(log, "deprecated") {
		t.Errorf("Caddy reports a deprecation:\n%s", log)
	}
	return &proxied{t: t, address: address, logs: process.Log.String}
}

// apache loads the modules that the manual names, and those of a default installation that its
// configuration needs.
func apache(t *testing.T, a, b *e2e.Node) *proxied {
	t.Helper()
	const guide = "operate/reverse-proxies.md"
	address := ports.Address(t)
	dir := t.TempDir()

	conf := fmt.Sprintf(`Listen %s
ServerName app.example
Define APACHE_LOG_DIR %s
DefaultRuntimeDir %[2]s
PidFile %[2]s/pid
ErrorLog %[2]s/error.log
LogFormat "%%h %%r %%>s" combined
`, address, dir)
	modules := []string{"mod_mpm_event", "mod_authz_core", "mod_proxy", "mod_slotmem_shm"}
	modules = append(modules,
		regexp.MustCompile(`mod_\w+`).FindAllString(e2e.ReadFile(t, e2e.Path("docs/"+guide)), -1)...)
	for _, m := range modules {
		conf += fmt.Sprintf("LoadModule %s_module /usr/lib/apache2/modules/%s.so\n", strings.TrimPrefix(m, "mod_"), m)
	}

	// Started by root, Apache reads the file as another user, who cannot enter t.TempDir.
	public, err := os.MkdirTemp("", "apache")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(public) })
	down := filepath.Join(public, "kleeblatt-down")
	testutil.WriteFile(t, down, edited(t, "kleeblatt-down"))
	e2e.Shell(t, public, "chmod -R a+rX .")

	conf += edited(t, "apache.conf",
		"10.0.0.1:8080", a.Client, "10.0.0.2:8080", b.Client, "/var/www/kleeblatt-down", down)
	e2e.StartProxy(t, address, "apache2", conf, "-X", "-f")
	logs := func() string { return e2e.ReadFile(t, dir+"/access.log") + e2e.ReadFile(t, dir+"/error.log") }
	return &proxied{t: t, address: address, logs: logs, timeoutStatus: http.StatusBadGateway}
}

func TestProxiesServePagesAndBackends(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		c := e2e.StartCluster(t, 2, "--bridge", "realm1", "--trusted-proxies", "127.0.0.1", "--insecure")
		p := start(c.Nodes[0], c.Nodes[1])
		expectEvents := func() {
			t.Helper()
			page := e2e.Connect(t, client.Config{SubscribeBarrierTimeout: e2e.Patience}, "ws://"+p.address+"/ws")
			defer page.Close()
			events := e2e.Subscribe(t, page, "news")
			if r, body := p.ask("POST", "/publish", `{"topic":"news","args":[1]}`); r.StatusCode != http.StatusOK {
				t.Fatalf("a publication got %s %s", r.Status, body)
			}
			if got := e2e.NextEvent(t, events); got != "[1]" {
				t.Errorf("the page got the event %s, want [1]", got)
			}
		}

		expectEvents()
		if status := p.handshake(); status != http.StatusSwitchingProtocols {
			t.Errorf("a handshake of the site's own page got status %d, want 101", status)
		}
		if status := p.handshake("Origin", "https://other.example"); status != http.StatusForbidden {
			t.Errorf("a handshake of another site's page got status %d, want 403", status)
		}

		direct := p.web
		from := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, 1)}}
		p.web.Transport = &http.Transport{DialContext: from.DialContext}
		if peers := p.peers(c); !slices.Contains(peers, "tcp4:127.0.1.1") {
			t.Errorf("the sessions have the addresses %q, and none has the client's", peers)
		}
		p.web = direct

		c.Nodes[0].Stop()
		expectEvents()
	})
}

// While no node is up, an EventSource gets a response after which it reconnects with the same id.
func TestProxiesKeepEventSourcesRetrying(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		p := start(&e2e.Node{Client: ports.Address(t)}, &e2e.Node{Client: ports.Address(t)})

		r, body := p.ask("GET", "/subscribe?topic=a", "", "Accept", "text/event-stream", "Last-Event-ID", "7")
		if r.StatusCode != http.StatusOK || r.Header.Get("Content-Type") != "text/event-stream" {
			t.Errorf("an EventSource would give up after %s %v", r.Status, r.Header)
		}
		if origin := r.Header.Get("Access-Control-Allow-Origin"); origin != "http://app.example" {
			t.Errorf("the response allows the origin %q, want that of the page", origin)
		}
		if strings.Contains(body, "\n\n") && !strings.Contains(body, "id: 7\n") {
			t.Errorf("the response %q would erase the client's event id", body)
		}

		if status := p.handshake(); status < http.StatusBadGateway {
			t.Errorf("a WebSocket client got status %d, want a gateway error", status)
		}
	})
}
