package cors

import (
	"errors"
	"strings"
	"testing"
)

// pageCase is a request as seen by a node with one listener.
type pageCase struct {
	name, origin, host string
	page               Page // the fields other than Origin and Host
	refused            string
}

// TestPages checks allowed and refused origins, with the headers that browsers and proxies send.
// The node listens on 127.0.0.1:8080 unless a case specifies otherwise.
func TestPages(t *testing.T) {
	const here = "8080"
	behind := func(hosts ...string) Page { return Page{LoopbackPort: here, Proxied: true, ForwardedHosts: hosts} }
	loopback := Page{LoopbackPort: here}
	for _, c := range []pageCase{
		{"no page", "", "anything", loopback, ""},

		// local development
		{"dev server", "http://localhost:5173", "localhost:8080", loopback, ""},
		{"dev server and an address", "http://localhost:5173", "127.0.0.1:8080", loopback, ""},
		{"dev server on an address", "http://127.0.0.1:3000", "[::1]:8080", loopback, ""},
		{"python's http.server", "http://0.0.0.0:8000", "localhost:8080", loopback, ""},
		{"a name below localhost", "http://shop.localhost:3000", "localhost:8080", loopback, ""},
		{"into a container", "http://localhost:5173", "localhost:8080", Page{}, ""},
		{"dev server that passes on", "http://192.168.1.7:5173", "192.168.1.7:5173", loopback, ""},
		{"a page of the web", "https://evil.example", "localhost:8080", loopback, "https://evil.example"},
		{
			"a name that only looks local", "http://localhost.evil.example", "localhost:8080", loopback,
			"localhost.evil.example",
		},
		{
			"an app is no page of this machine", "capacitor://localhost", "localhost:8080", loopback,
			"capacitor://localhost",
		},

		// same host
		{"the same site", "https://app.example", "app.example", Page{}, ""},
		{"the same port", "http://app.example:8080", "app.example:8080", Page{}, ""},
		{"another port", "http://app.example:81", "app.example:8080", Page{}, "app.example:81"},
		{"letters and a last dot", "https://App.Example", "app.example.", Page{}, ""},
		{"another site", "https://evil.example", "app.example", Page{}, "https://evil.example"},
		{"a name that goes on", "https://app.example.evil.example", "app.example", Page{}, "evil.example"},
		{"two writings of an address", "http://[0:0::1]:90", "[::1]:90", Page{}, ""},

		// reverse proxies on the same machine
		{"nginx: $host", "https://app.example:8443", "app.example", loopback, ""},
		{"nginx: $host:$server_port", "https://app.example", "app.example:443", loopback, ""},
		{"nginx behind a balancer with TLS", "https://app.example", "app.example:80", loopback, ""},
		{"nginx: $http_host", "http://app.example:8000", "app.example:8000", loopback, ""},
		{"one port on two addresses", "http://app.example:8080", "app.example:8080", behind(), ""},
		{"Apache names the node", "https://app.example", "127.0.0.1:8080", behind("app.example"), ""},
		{"Apache behind Apache", "https://app.example", "127.0.0.1:8080", behind("app.example", "inner.example"), ""},
		{"Apache, and another site", "https://evil.example", "127.0.0.1:8080", behind("app.example"), "evil.example"},
		{
			"Apache, and a page of the visitor's machine", "http://localhost:3000", "127.0.0.1:8080",
			behind("app.example"), "http://localhost:3000",
		},

		// DNS rebinding: an attacker's name resolves to 127.0.0.1, and the browser sends the node's
		// port
		{"rebound", "http://evil.example:8080", "evil.example:8080", loopback, "an external name may resolve to it"},
		{
			"rebound, port 80", "http://evil.example", "evil.example", Page{LoopbackPort: "80"},
			"an external name may resolve to it",
		},
		{"not on a port for others", "http://app.example:8080", "app.example:8080", Page{}, ""},

		{"a file", "null", "localhost:8080", loopback, "Serve the page from a web server"},
		{"nonsense", "app.example", "app.example", Page{}, "SCHEME://HOST:PORT"},
	} {
		c.page.Origin = c.origin
		c.page.Host = c.host
		err := c.page.Check()
		if (c.refused == "" && err != nil) ||
			(c.refused != "" && (err == nil || !strings.Contains(err.Error(), c.refused))) {
			t.Errorf("%s: %s at %s: %v, want %q", c.name, c.origin, c.host, err, c.refused)
		}
	}
}

// TestSuggestedEntryAllowsThePage checks that the allowed_origins entry suggested in a refusal
// allows that origin.
func TestSuggestedEntryAllowsThePage(t *testing.T) {
	for _, origin := range []string{
		"https://app.example", "http://app.example:81", "capacitor://localhost", "ionic://localhost",
		"tauri://localhost", "app://.", "http://[2001:db8::1]:80",
		"chrome-extension://fmkadmapgofadopljbjfkapdkoienihi", "moz-extension://e3a1c5de-6b1a-4d6d-9d1c-0d5e3f1b2a3c",
		"file://", "https://xn--caf-dma.example",
	} {
		p := Page{Origin: origin, Host: "router.example"}
		err := p.Check()
		if err == nil {
			t.Errorf("%s is allowed without an entry", origin)
			continue
		}
		_, rest, _ := strings.Cut(err.Error(), `allowed_origins: ["`)
		entry, _, ok := strings.Cut(rest, `"]`)
		p.AllowedOrigins, err = ParseAllowedOrigins([]string{entry})
		if err != nil || !ok {
			t.Errorf("the refusal of %s suggests the entry %q (error %v), want a valid one", origin, entry, err)
		} else if err := p.Check(); err != nil {
			t.Errorf("%s is refused although %s is allowed: %v", origin, entry, err)
		}
	}
}

func TestAllowed(t *testing.T) {
	for _, c := range []struct{ entry, origin, no string }{
		{"app.example", "http://app.example", "http://app.example:81"},
		{"app.example:8080", "https://app.example:8080", "https://app.example"},
		{"localhost", "capacitor://localhost", "http://localhost:3000"},
		{"https://app.example", "https://app.example", "http://app.example"},
		{"https://app.example:443/", "https://app.example", "https://app.example:444"},
		{"https://*.app.example", "https://a.b.app.example", "https://app.example"},
		{"https://*.app.example", "https://a.app.example", "https://a.app.example:8443"},
		{"*.app.example", "http://a.app.example", "http://aapp.example"},
		{"http://localhost:*", "http://localhost:5173", "https://localhost:5173"},
		{"http://*:3000", "http://any.example:3000", "http://any.example"},
		{"HTTPS://App.Example", "https://app.example", "https://app"},
		{"http://[::1]:*", "http://[::1]:9", "http://[::2]:9"},
		{"app://.", "app://.", "app://x"},
		{"file://", "file://", "null"}, // every sandboxed frame sends the origin null
		{"null", "null", "file://"},
		{"*", "null", ""},
	} {
		a, err := ParseAllowedOrigins([]string{"https://first.example", c.entry})
		if err != nil {
			t.Error(err)
			continue
		}
		if !a.contains(c.origin) || (c.no != "" && a.contains(c.no)) {
			t.Errorf("the entry %s allows %q: %v, and %q: %v; want only the first allowed",
				c.entry, c.origin, a.contains(c.origin), c.no, a.contains(c.no))
		}
	}
	for entry, reason := range map[string]string{
		"": "such as https://app.example", "https://": "such as https://app.example",
		"https://app.example/shop": "without a path", "wss://app.example": "http://",
		"https://app*.example": "whole first label",
		"https://a.*.example":  "whole first label", "http://localhost:port": "number", "http://localhost:0": "number",
		"http://joe@app.example": "without a path or user",
		"https://café.example":   "xn--", "1p://x": "such as https://app.example", "a b": "such as https://app.example",
	} {
		if _, err := ParseAllowedOrigins([]string{entry}); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("parsing the entry %q returned %v, want an error with %q", entry, err, reason)
		}
	}
}

// TestUntrustedTextIsSanitized checks that headers quoted in a refusal are escaped and truncated.
func TestUntrustedTextIsSanitized(t *testing.T) {
	p := Page{Origin: "https://evil.example/\n\x1b[31m" + strings.Repeat("x", 5000), Host: strings.Repeat("ü", 5000)}
	err := p.Check()
	if r := (*Refusal)(nil); !errors.As(err, &r) || len(err.Error()) > 1000 ||
		strings.ContainsAny(err.Error(), "\n\x1bü") {
		t.Errorf("a hostile origin gave the error %q, want a sanitized Refusal of at most 1000 bytes", err)
	}
}
