package cors

import (
	"fmt"
	"strconv"
	"strings"
)

// Page is what a request says of the page that it comes from, and of the way that it took.
type Page struct {
	Origin string // the header; "" where no page asks
	Host   string // what the request was sent to, by its header
	// Forwarded are the hosts that a proxy was asked for, by what it says itself; Proxied, that one has
	// written anything at all. Both are for headers that no page can write: on the handshake of a WebSocket a
	// page chooses no headers, in fetch it may write all of these.
	Forwarded []string
	Proxied   bool

	Allowed  *Allowed
	Loopback string // the number of the port that took the request, where only this machine reaches it and it speaks no TLS; else ""
}

// Judge says why a page may not use the node, nil where it may.
//
// A page gets in where it belongs to the site that the request was sent to, where it and the node are both of
// the browser's own machine, or where the configuration allows it.
//
// The first of these proves nothing on a port that only this machine reaches. There the owner of evil.example
// can lead that name to 127.0.0.1 once a browser has loaded his page (DNS rebinding), and Origin and Host say
// evil.example both. But a node serves no pages, so one that is of the same site got there through a proxy on
// this machine, or in this way; and the two differ. The browser itself connects to our port, and writes its
// number into Host (RFC 6455 section 4.1; it leaves out 80 alone). A proxy was asked at a port of its own,
// and writes that number, or none, or says in headers of its own for whom it asks. An address instead of a
// name cannot be led elsewhere, and over TLS the browser has seen a certificate for the name.
func (p *Page) Judge() error {
	if p.Origin == "" || p.Allowed.has(p.Origin) {
		return nil
	}
	o, ok := parseOrigin(p.Origin)
	if !ok {
		return p.refuse()
	}
	hosts := append([]string{p.Host}, p.Forwarded...)
	local := (o.scheme == "http" || o.scheme == "https") && ofThisMachine(o.host)
	for _, h := range hosts {
		if o.sentTo(h) {
			if p.rebound(o) {
				return &Refusal{Origin: p.Origin, Host: p.Host, Rebound: true}
			}
			return nil
		}
		name, _ := splitHost(h)
		local = local && ofThisMachine(name)
	}
	if local {
		return nil
	}
	return p.refuse()
}

// rebound says whether a browser can have sent this by itself, to a name that was led to this machine.
func (p *Page) rebound(o origin) bool {
	if p.Loopback == "" || p.Proxied || ofThisMachine(o.host) || isAddress(o.host) {
		return false
	}
	_, port := splitHost(p.Host)
	if port == "" {
		port = "80"
	}
	return port == p.Loopback
}

func (p *Page) refuse() error { return &Refusal{Origin: p.Origin, Host: p.Host} }

// Refusal tells the owner of a page that was refused what to write, and where.
type Refusal struct {
	Origin, Host string
	Rebound      bool // the page's name leads to this machine itself
}

func (r *Refusal) Error() string {
	from, host := shown(r.Origin), shown(r.Host)
	if r.Origin == "null" {
		return "pages without an origin (local files, sandboxed frames) are not allowed. Serve the page from " +
			"a web server"
	}
	remedy := fmt.Sprintf("If this is your page, add allowed_origins: [%q] to the node's configuration "+
		"(or --allowed-origins %s)", from, from)
	if _, ok := parseOrigin(r.Origin); !ok {
		remedy = "The Origin header must have the form SCHEME://HOST:PORT"
	}
	if r.Rebound {
		return fmt.Sprintf("origin %s is not allowed: this port is for local clients only, and an external "+
			"name may resolve to it (DNS rebinding). %s", from, remedy)
	}
	return fmt.Sprintf("origin %s is not allowed: the request was sent to %s, which is a different site. "+
		"%s. A reverse proxy must forward the Host header",
		from, host, remedy)
}

// shownMax is how much of a header's text is repeated.
const shownMax = 100

// shown makes a stranger's text fit for a log and an answer.
func shown(v string) string {
	if len(v) > shownMax {
		v = v[:shownMax] + "..."
	}
	q := strconv.QuoteToASCII(v)
	if q = q[1 : len(q)-1]; q == "" || strings.ContainsAny(q, " ") {
		return `"` + q + `"`
	}
	return q
}
