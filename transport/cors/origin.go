package cors

import (
	"net/netip"
	"strings"
)

// origin is the parsed Origin header (RFC 6454): the scheme, host and port of a page.
type origin struct {
	scheme string // the URL scheme, in lower case
	host   string // the host in lower case; an IPv6 address has no brackets
	port   string // "" if it is omitted and the scheme has no default port
}

// parseOrigin parses an Origin header. ok is false for the opaque origin "null" and for malformed
// values.
func parseOrigin(v string) (o origin, ok bool) {
	scheme, rest, ok := strings.Cut(v, "://")
	if !ok || scheme == "" {
		return o, false
	}

	o.scheme = strings.ToLower(scheme)
	o.host, o.port = splitHost(rest)
	if o.port == "" {
		o.port = defaultPort(o.scheme)
	}
	return o, true
}

// defaultPort returns the port that browsers omit for a scheme.
func defaultPort(scheme string) string {
	switch scheme {
	case "http":
		return "80"
	case "https":
		return "443"
	}
	return ""
}

// splitHost parses HOST, HOST:PORT or [ADDRESS]:PORT. It normalizes the host, so that different
// spellings compare equal.
func splitHost(v string) (host, port string) {
	host = strings.ToLower(v)
	if rest, ok := strings.CutPrefix(host, "["); ok {
		host, port, _ = strings.Cut(rest, "]")
		port = strings.TrimPrefix(port, ":")
	} else if strings.Count(host, ":") == 1 {
		host, port, _ = strings.Cut(host, ":")
	}

	if a, err := netip.ParseAddr(host); err == nil {
		return a.Unmap().String(), port
	}
	if len(host) > 1 { // the host of app://. is one dot
		host = strings.TrimSuffix(host, ".")
	}
	return host, port
}

// matchesHost reports whether o is the site that a Host header names. A proxy may omit the port,
// and may write 80 for an https site if TLS was terminated in front of it.
func (o origin) matchesHost(host string) bool {
	name, port := splitHost(host)
	isStandard := func(p string) bool { return p == "80" || p == "443" }
	portMatches := port == "" || port == o.port || (isStandard(port) && isStandard(o.port))
	return name != "" && name == o.host && portMatches
}

func isIPAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// isLocalHost reports whether a name or address always refers to the client's own machine. That
// includes 0.0.0.0, which development servers use.
func isLocalHost(host string) bool {
	if a, err := netip.ParseAddr(host); err == nil {
		return a.IsLoopback() || a.IsUnspecified()
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") // RFC 6761 section 6.3
}

// NamesLocalHost reports whether the value of a Host header refers to the client's own machine.
func NamesLocalHost(header string) bool {
	host, _ := splitHost(header)
	return isLocalHost(host)
}
