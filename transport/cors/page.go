package cors

import (
	"fmt"
	"strconv"
	"strings"
)

// Page describes the web page that sent a request, and how the request reached the node.
type Page struct {
	Origin string // the Origin header; "" if the client is not a web page
	Host   string // the Host header
	// ForwardedHosts lists the hosts that the client requested according to proxy headers. Proxied
	// is true if the request has any proxy header. Set both only if a web page cannot have forged
	// the headers. A page can set headers with fetch, but not in a WebSocket handshake.
	ForwardedHosts []string
	Proxied        bool

	AllowedOrigins *AllowedOrigins
	// LoopbackPort is the listener's port number if the listener is loopback-only and has no TLS,
	// and otherwise "".
	LoopbackPort string
}

// Check returns a *Refusal if the page may not use the node.
//
// A page is allowed if it belongs to the site that the request was sent to, if both the page and
// the node are on the browser's own machine, or if the configuration allows its origin.
//
// The same-site test proves nothing on a loopback port. The owner of evil.example can point that
// name to 127.0.0.1 after a browser has loaded the page (DNS rebinding), and then both Origin and
// Host are evil.example. But the node serves no pages, so a same-site request comes either from DNS
// rebinding or through a local proxy, and the two can be distinguished. A browser that connects
// directly writes the listener's port into Host (RFC 6455 section 4.1; it omits only 80). A proxy
// writes its own port or none, or adds its own headers. An IP address cannot be rebound, and with
// TLS the browser has verified a certificate for the name.
func (p *Page) Check() error {
	if p.Origin == "" || p.AllowedOrigins.contains(p.Origin) {
		return nil
	}

	o, ok := parseOrigin(p.Origin)
	if !ok {
		return p.refusalError()
	}

	hosts := append([]string{p.Host}, p.ForwardedHosts...)
	local := (o.scheme == "http" || o.scheme == "https") && isLocalHost(o.host)
	for _, h := range hosts {
		if o.matchesHost(h) {
			if p.mayBeRebinding(o) {
				return &Refusal{Origin: p.Origin, Host: p.Host, Rebinding: true}
			}
			return nil
		}

		name, _ := splitHost(h)
		local = local && isLocalHost(name)
	}

	if local {
		return nil
	}
	return p.refusalError()
}

// mayBeRebinding reports whether the request may be a DNS rebinding attack: a browser could have
// sent it without a proxy, to an external name that resolves to this machine.
func (p *Page) mayBeRebinding(o origin) bool {
	if p.LoopbackPort == "" || p.Proxied || isLocalHost(o.host) || isIPAddress(o.host) {
		return false
	}

	_, port := splitHost(p.Host)
	if port == "" {
		port = "80"
	}
	return port == p.LoopbackPort
}

func (p *Page) refusalError() error { return &Refusal{Origin: p.Origin, Host: p.Host} }

// Refusal is the error for a rejected page. Its text explains to the page's developer how to allow
// it.
type Refusal struct {
	Origin, Host string
	Rebinding    bool // DNS rebinding is suspected
}

func (r *Refusal) Error() string {
	from := sanitizeHeaderValue(r.Origin)
	host := sanitizeHeaderValue(r.Host)
	if r.Origin == "null" {
		return "pages without an origin (local files, sandboxed frames) are not allowed. Serve the page from " +
			"a web server"
	}

	remedy := fmt.Sprintf("If this is your page, add allowed_origins: [%q] to the node's configuration "+
		"(or --allowed-origins %s)", from, from)
	if _, ok := parseOrigin(r.Origin); !ok {
		remedy = "The Origin header must have the form SCHEME://HOST:PORT"
	}

	if r.Rebinding {
		return fmt.Sprintf("origin %s is not allowed: this port is for local clients only, and an external "+
			"name may resolve to it (DNS rebinding). %s", from, remedy)
	}
	return fmt.Sprintf("origin %s is not allowed: the request was sent to %s, which is a different site. "+
		"%s. A reverse proxy must forward the Host header",
		from, host, remedy)
}

// maxQuotedHeaderBytes is how many bytes of a header's value an error message quotes.
const maxQuotedHeaderBytes = 100

// sanitizeHeaderValue truncates and escapes untrusted text for a log or a response.
func sanitizeHeaderValue(v string) string {
	if len(v) > maxQuotedHeaderBytes {
		v = v[:maxQuotedHeaderBytes] + "..."
	}

	q := strconv.QuoteToASCII(v)
	q = q[1 : len(q)-1]
	if q == "" || strings.ContainsAny(q, " ") {
		return `"` + q + `"`
	}
	return q
}
