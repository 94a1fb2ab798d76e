package worker

import (
	"cmp"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// maxCachedVerdicts limits the entries in a worker's verdict cache. A full cache is cleared,
	// and verdicts are computed again as needed.
	maxCachedVerdicts = 4096
	// maxCachedURIBytes is the longest URI whose verdict is cached, which bounds the cache at 1 MiB
	// per worker. Longer URIs are evaluated each time.
	maxCachedURIBytes = 256
)

// authzCache holds everything that the worker has derived from the roles. Any entry may be dropped
// at any time, and a reload must drop all of them.
type authzCache struct {
	ruleVerdicts        verdictCache                                   // the cached verdicts of the roles' rules
	authorizerDecisions map[authorizerCacheKey]*cachedDecision         // the cached decisions of authorizers
	crossbarDecisions   map[crossbarAuthorizerCacheKey]*cachedDecision // the same for realms that imitate Crossbar
	quotasByRole        map[quotaKey]*roleQuota
}

func (c *authzCache) init() {
	c.ruleVerdicts = verdictCache{}
	c.authorizerDecisions = map[authorizerCacheKey]*cachedDecision{}
	c.quotasByRole = map[quotaKey]*roleQuota{}
	c.crossbarDecisions = map[crossbarAuthorizerCacheKey]*cachedDecision{}
}

func (c *authzCache) reset() {
	clear(c.quotasByRole)
	clear(c.ruleVerdicts)
	clear(c.authorizerDecisions)
	clear(c.crossbarDecisions)
}

// verdictKey holds all inputs of a verdict. Rules are immutable, so the pointer identifies them and
// a cached verdict never becomes stale.
type verdictKey struct {
	rules  *auth.Rules
	action auth.Action
	match  wamp.Match
	uri    string
}

// verdictCache caches the verdicts of rules for the URIs in use, if they are the same for all
// sessions of the role.
type verdictCache map[verdictKey]auth.Verdict

// get returns the cached verdict, or evaluates the rules and caches the result.
func (v verdictCache) get(k verdictKey) auth.Verdict {
	if known, ok := v[k]; ok {
		return known
	}

	verdict := k.rules.Decide(k.action, k.match, k.uri)
	if len(k.uri) <= maxCachedURIBytes {
		if len(v) >= maxCachedVerdicts {
			clear(v)
		}
		k.uri = strings.Clone(k.uri)
		v[k] = verdict
	}
	return verdict
}

// verdictOf evaluates the rules of a session's role for an action. A verdict that depends on the
// session's identity or claims is not cached. It therefore cannot be applied to another session,
// and per-user topics do not fill the cache.
func (st *authorizationState) verdictOf(slot uint32, a auth.Action, match wamp.Match, uri string) auth.Verdict {
	s := &st.sessions.sessions[slot]
	rules := s.role.Rules
	if rules == nil {
		return auth.Verdict{Silent: true}
	}

	if rules.Personal(a) {
		subject := st.credentials.subjectOf(slot)
		if v, personal := rules.DecidePersonal(&subject, a, match, uri); personal {
			return v
		}
	}

	return st.cache.ruleVerdicts.get(verdictKey{rules, a, match, uri})
}

// authorize reports whether the session may perform an action on m.URI, which must be valid, and
// whether its identity is disclosed to the receivers. A denial is counted, and the client gets
// not_authorized if it expects a response. A role with neither rules nor an authorizer may
// do everything. If the authorizer has to be called, ok is false, and m is dispatched again after
// its response.
func (w *Worker) authorize(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) (disclose, ok bool) {
	s := &w.sessions.sessions[slot]
	if !s.role.Restricted() {
		return s.realm.LikeCrossbar && s.realm.Disclosure == route.DiscloseOnRequest, true
	}

	v := w.authorization.verdictOf(slot, a, match, wamp.UnsafeString(m.URI))
	if v.Silent && w.isAlwaysPermitted(a, match, m.URI) {
		return false, true
	}

	err := wamp.ErrNotAuthorized
	denier := deniedByRules
	var reason, detail, cause string
	if v.Silent && s.defersToAuthorizer(permission{a, match, wamp.UnsafeString(m.URI)}) {
		d := w.authorization.authorizerDecision(slot, a, match, m)
		if d == nil {
			return false, false
		}

		v = d.Verdict
		denier = deniedByAuthorizer
		if !v.Allowed {
			reason = d.denialText()
		}
		if d.hasFailed || d.errorURI != "" {
			denier = deniedByAuthorizerFailure
			detail = d.failureCause()
		}
		if d.isException() {
			cause = wamp.CauseAuthorizerException
		}
		if d.hasFailed {
			err = wamp.ErrAuthorizationFailed // the authorizer has neither allowed nor denied the request
			reason = d.failureText()
		}
	}

	if v.Allowed {
		return v.Disclose && s.realm.Disclosure != route.DiscloseNever, true
	}

	w.countDenial(slot, a, match, wamp.UnsafeString(m.URI), denier, detail)

	// An unacknowledged publication fails silently (PUB-04).
	if a != auth.Publish || (m.Options.Has&codec.OptAcknowledge != 0 && m.Options.Acknowledge) {
		if denier == deniedByRules {
			reason = w.denialText(slot, a, match, wamp.UnsafeString(m.URI))
		}
		prefix := errorPrefixByMessageType[m.Type]
		// The client called a meta procedure that acts on a topic, and m.URI holds that topic.
		if m.Type == wamp.Call && a != auth.Call {
			prefix = permissionTextPrefix[a]
		}

		if s.state == stateOpen {
			text := w.textWithQuotedName(prefix, m.URI, ": ", reason)
			at := len(w.arena)
			w.arena = codec.AppendErrorWithCause(w.arena, w.sessions.receivers[slot].serializer, m.Type, m.Request, err,
				text, cause)
			w.send(slot, at, true)
		}
	}
	return false, false
}

// defersToAuthorizer reports whether the session's authorizer decides about a permission to which
// no rule applies. Otherwise the permission is denied.
func (s *session) defersToAuthorizer(p permission) bool {
	return s.role.Authorizer != nil && !auth.NeedsExactRule(p.action, p.uri) && !s.prefixNeedsRule(p.match, p.uri)
}

// prefixNeedsRule reports whether the session has an authorizer that must not decide about a
// pattern, because it is a prefix that ends within a component. An authorizer that ignores the
// match policy would take the prefix app.inbox.ann for ann's own topic, although it also covers
// app.inbox.anna. Crossbar passes such prefixes to its authorizers, and so do realms like it.
func (s *session) prefixNeedsRule(match wamp.Match, uri string) bool {
	endsWithinComponent := match == wamp.Prefix && uri != "" && !strings.HasSuffix(uri, ".")
	return endsWithinComponent && s.role.Authorizer != nil && !s.realm.LikeCrossbar
}

// partialPrefixText explains a denial that is due to prefixNeedsRule.
const partialPrefixText = "end the prefix with a dot, because an authorizer decides only about whole components"

var permissionTextPrefix = [auth.NumActions]string{
	auth.Publish:   "this call needs the right to publish to ",
	auth.Subscribe: "this call needs the right to subscribe to ",
}

// denialText returns the cause and the remedy of a denial. The text is valid until the end of the
// step.
func (w *Worker) denialText(slot uint32, a auth.Action, match wamp.Match, uri string) string {
	s := &w.sessions.sessions[slot]
	rules := s.role.Rules
	reason := ""
	switch {
	case auth.NeedsExactRule(a, uri) && (rules == nil || !rules.AllowsExactly(a, uri)):
		reason = "add the rule {uri: " + uri +
			", allow: call} to the role, because only an exact rule can allow this procedure"
	case s.prefixNeedsRule(match, uri) && w.authorization.verdictOf(slot, a, match, uri).Silent:
		reason = partialPrefixText
	case rules != nil && rules.Personal(a):
		subject := w.authorization.credentials.subjectOf(slot)
		reason = rules.Diagnose(&subject, a, match, uri)
	}

	reason = cmp.Or(reason, "add a rule to the role to allow it")
	return w.textWithQuotedName("role ", wamp.UnsafeBytes(s.authRole), " is not authorized; ", reason)
}

// isGrantStillAllowed reports whether a session's current rules and claims still allow a
// subscription, registration or testament that it made under q.role and q.claims. It never calls an
// authorizer. If no rule decides, the result is true in two cases: an authorizer allowed the action
// under the same claims, or an authorizer has confirmed it during the token renewal. The result is
// always false if a recheck has denied the grant.
func (st *authorizationState) isGrantStillAllowed(q *waitingRequest, a auth.Action, match wamp.Match, uri string) bool {
	isPending := q.requestID != 0
	if q.isDenied ||
		(isPending && st.grants.isRequestDenied(q.slot, grant{permission{a, match, uri}, q.origin.options})) {
		return false
	}

	s := &st.sessions.sessions[q.slot]
	role := s.role.Role
	sameClaims := q.claims == st.credentials.claimsOf(q.slot)
	if !role.Restricted() || (sameClaims && role == q.role) {
		return true
	}

	switch v := st.verdictOf(q.slot, a, match, uri); {
	case !v.Silent:
		return v.Allowed
	case st.worker.isAlwaysPermitted(a, match, wamp.UnsafeBytes(uri)):
		return true
	case !s.defersToAuthorizer(permission{a, match, uri}) || q.role.Authorizer == nil:
		return false
	case !sameClaims:
		return q.tokenRenewal != nil && q.tokenRenewal.authorizerAllows[permission{a, match, uri}]
	}

	previousRules := q.role.Rules
	if previousRules == nil {
		return true
	}
	subject := auth.Subject{AuthID: s.authID, Realm: s.realm.Name, Values: &auth.ClaimIndex{Claims: q.claims}}
	return previousRules.DecideFor(&subject, a, match, uri).Silent
}
