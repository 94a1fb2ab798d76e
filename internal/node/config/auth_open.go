package config

import (
	"slices"

	"kleeblatt/internal/web/cors"
)

// This file warns about configurations that start, but give the public more access than they appear
// to.

// isUnrestrictedInAnyRealm reports whether some realm has neither rules nor an authorizer for the
// role.
func (c *Config) isUnrestrictedInAnyRealm(role string) bool {
	return slices.ContainsFunc(c.Realms, func(r Realm) bool { return !c.withRealmRoles(&r).restrictsRole(role) })
}

// warnOfExposedLocalListeners warns if a proxy or the pages of other sites can reach a listener on
// which anonymous clients may do everything. Such a listener is on loopback or a Unix socket,
// because validateListeners rejects the others.
func (p *parser) warnOfExposedLocalListeners() {
	c := &p.config
	if c.Insecure {
		return
	}

	const remedy = "define users or jwt, add rules for the role under roles, or accept this with --insecure"
	origin := slices.IndexFunc(c.AllowedOrigins, cors.IsPublicOrigin)
	for _, l := range c.Listen {
		role := c.AnonymousRoleOn(l.Name)
		if role == "" || !c.isUnrestrictedInAnyRealm(role) {
			continue
		}
		switch {
		case len(c.TrustedProxies) > 0:
			p.addWarning(p.locationOf("trusted_proxies", 0),
				"anyone who can reach the proxy can join %s without a login, "+
					"and the anonymous clients' role %s may do everything: %s",
				escapeForError(l.URL), escapeForError(role), remedy)
		case origin >= 0 && l.servesHTTP():
			p.addWarning(p.locationOf("allowed_origins", origin), "pages from %s can join %s without a login, "+
				"and the anonymous clients' role %s may do everything: %s",
				quoteForError(c.AllowedOrigins[origin]), escapeForError(l.URL), escapeForError(role), remedy)
		}
	}
}

// servesHTTP reports whether the listener accepts WebSocket and other HTTP requests.
func (l Listener) servesHTTP() bool {
	return l.Scheme == "ws" || l.Scheme == "wss" || l.Scheme == "unix"
}
