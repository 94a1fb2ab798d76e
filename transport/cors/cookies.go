package cors

import "slices"

// CheckWithCookies is like Check, for an endpoint that accepts the browser's cookies as
// credentials. The page must have the origin to which the request was sent, or one that the
// configuration names. Entries that any site can match do not count, and neither does being on the
// same machine. isSecure is true if the browser is known to have used TLS.
func (p *Page) CheckWithCookies(isSecure bool) error {
	if p.Origin == "" {
		return nil
	}

	o, ok := parseOrigin(p.Origin)
	if !ok {
		return p.refusalError()
	}

	namesOrigin := func(entry originPattern) bool { return entry.host != "*" && entry.matches(o) }
	if p.AllowedOrigins != nil && slices.ContainsFunc(p.AllowedOrigins.patterns, namesOrigin) {
		return nil
	}

	// Anyone on the network can alter a page that was loaded without TLS.
	hasOwnScheme := o.scheme == "https" || (o.scheme == "http" && !isSecure)
	isOwnHost := func(host string) bool {
		_, port := splitHost(host)
		return o.matchesHost(host) && (port != "" || o.port == defaultPort(o.scheme))
	}
	if hasOwnScheme && (isOwnHost(p.Host) || slices.ContainsFunc(p.ForwardedHosts, isOwnHost)) {
		return nil
	}
	return p.refusalError()
}
