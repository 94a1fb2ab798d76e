package node

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
)

// visit sends a request with pairs of header names and values, and returns the status and any error
// text. A request for /ws is a WebSocket handshake.
func visit(t *testing.T, n *Node, route string, headers ...string) (status int, text string) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	if path == "/ws" {
		headers = append([]string{
			"Upgrade", "websocket", "Connection", "Upgrade", "Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==",
			"Sec-WebSocket-Version", "13", "Sec-WebSocket-Protocol", "wamp.2.json",
		}, headers...)
	}

	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader("{}")
	}
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.server.Addrs()[1].String()+path, body)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	if response.StatusCode < http.StatusBadRequest {
		return response.StatusCode, ""
	}
	content, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(content)
}

// A node without logins or rules refuses the visitors of a proxy that its file does not mention.
func TestOpenNodeServesOnlyItsMachine(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--longpoll", "on")
	settle(t, n)

	visitors := [][]string{
		{"Host", "app.example"},
		{"X-Forwarded-Host", "localhost, app.example"},
		{"X-Forwarded-For", "203.0.113.7, 127.0.0.1"},
		{"X-Forwarded-For", "127.0.0.1", "X-Forwarded-For", "unknown"},
		{"X-Real-IP", "203.0.113.7"},
		{"CF-Connecting-IP", "2001:db8::7"},
		{"Forwarded", "host=app.example"},
		{"Forwarded", `for="[2001:db8::7]:4711"`, "X-Forwarded-For", "127.0.0.1"},
	}
	locals := [][]string{
		nil,
		{"Host", "localhost:3000", "X-Forwarded-For", "::1, ::ffff:127.0.0.1", "X-Forwarded-Host", "shop.localhost"},
		{"Forwarded", `proto=http, for="[::1]:4711";host=localhost`, "X-Real-IP", "127.0.0.1"},
	}

	for _, route := range []string{
		"GET /ws", "POST /publish", "POST /call", "GET /subscribe?topic=news", "POST /longpoll/open",
	} {
		for _, headers := range visitors {
			status, text := visit(t, n, route, headers...)
			if status != http.StatusForbidden || !strings.Contains(text, "insecure: yes") {
				t.Errorf("%s with %q: got %d %q, want status 403 with the remedy", route, headers, status, text)
			}
		}
		for _, headers := range locals {
			if status, text := visit(t, n, route, headers...); status == http.StatusForbidden {
				t.Errorf("%s with %q: a local client was refused: %s", route, headers, text)
			}
		}
	}

	if status, _ := visit(t, n, "GET /healthz", "Host", "app.example"); status != http.StatusOK {
		t.Errorf("a proxy's health check got status %d, want 200", status)
	}
}

func TestVisitorsAreAdmittedWithLoginsRulesOrInsecure(t *testing.T) {
	t.Parallel()
	const listen = "listen: [ws://127.0.0.1:0/ws]\n"
	n := run(
		t,
		embedderSettings{},
		"--listen",
		"ws://127.0.0.1:0/ws",
		"--cluster-key-file",
		configFile(t, "a-cluster-key-of-enough-bytes"),
	)
	settle(t, n)

	for _, step := range []struct {
		settings string
		want     int
	}{
		{"users: [{authid: joe, role: app, ticket: pencil}]", http.StatusSwitchingProtocols},
		{"", http.StatusForbidden},
		{"roles: {anonymous: [{uri: news, allow: subscribe}]}", http.StatusSwitchingProtocols},
		{"insecure: yes", http.StatusSwitchingProtocols},
	} {
		cfg, err := config.Parse([]string{"--config", configFile(t, listen+step.settings)})
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Reload(&cfg); err != nil {
			t.Fatalf("reload with %q: %v", step.settings, err)
		}

		if status, text := visit(t, n, "GET /ws", "Host", "app.example"); status != step.want {
			t.Errorf("with %q, a visitor got %d %q, want status %d", step.settings, status, text, step.want)
		}
	}
}
