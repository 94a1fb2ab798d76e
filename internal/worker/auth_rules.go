package worker

import (
	"cmp"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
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
	quotasByRole        map[quotaKey]*session.RoleQuota
}

func (c *authzCache) init() {
	c.ruleVerdicts = verdictCache{}
	c.authorizerDecisions = map[authorizerCacheKey]*cachedDecision{}
	c.quotasByRole = map[quotaKey]*session.RoleQuota{}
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
	s := &st.sessions.BySlot[slot]
	rules := s.Role.Rules
	if rules == nil {
		return auth.Verdict{Silent: true}
	}

	if rules.Personal(a) {
		subject := st.worker.core.Credentials.SubjectOf(slot)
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
	s := &w.core.Sessions.BySlot[slot]
	if !s.Role.Restricted() {
		return s.Realm.LikeCrossbar && s.Realm.Disclosure == route.DiscloseOnRequest, true
	}

	v := w.authorization.verdictOf(slot, a, match, wamp.UnsafeString(m.URI))
	if v.Silent && w.isAlwaysPermitted(a, match, m.URI) {
		return false, true
	}

	err := wamp.ErrNotAuthorized
	denier := session.DeniedByRules
	var reason, detail, cause string
	if v.Silent && s.DefersToAuthorizer(session.Permission{Action: a, Match: match, URI: wamp.UnsafeString(m.URI)}) {
		d := w.authorization.authorizerDecision(slot, a, match, m)
		if d == nil {
			return false, false
		}

		v = d.Verdict
		denier = session.DeniedByAuthorizer
		if !v.Allowed {
			reason = d.denialText()
		}
		if d.hasFailed || d.errorURI != "" {
			denier = session.DeniedByAuthorizerFailure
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
		return v.Disclose && s.Realm.Disclosure != route.DiscloseNever, true
	}

	w.core.CountDenial(slot, a, match, wamp.UnsafeString(m.URI), denier, detail)

	// An unacknowledged publication fails silently (PUB-04).
	if a != auth.Publish || (m.Options.Has&codec.OptAcknowledge != 0 && m.Options.Acknowledge) {
		if denier == session.DeniedByRules {
			reason = w.denialText(slot, a, match, wamp.UnsafeString(m.URI))
		}
		prefix := session.ErrorPrefixByMessageType[m.Type]
		// The client called a meta procedure that acts on a topic, and m.URI holds that topic.
		if m.Type == wamp.Call && a != auth.Call {
			prefix = permissionTextPrefix[a]
		}

		if s.State == session.StateOpen {
			text := w.core.TextWithQuotedName(prefix, m.URI, ": ", reason)
			at := len(w.core.Arena)
			w.core.Arena = codec.AppendErrorWithCause(w.core.Arena, w.core.Sessions.Receivers[slot].Serializer, m.Type,
				m.Request, err,
				text, cause)
			w.core.Send(slot, at, true)
		}
	}
	return false, false
}

// partialPrefixText explains a denial that is due to PrefixNeedsRule.
const partialPrefixText = "end the prefix with a dot, because an authorizer decides only about whole components"

var permissionTextPrefix = [auth.NumActions]string{
	auth.Publish:   "this call needs the right to publish to ",
	auth.Subscribe: "this call needs the right to subscribe to ",
}

// denialText returns the cause and the remedy of a denial. The text is valid until the end of the
// step.
func (w *Worker) denialText(slot uint32, a auth.Action, match wamp.Match, uri string) string {
	s := &w.core.Sessions.BySlot[slot]
	rules := s.Role.Rules
	reason := ""
	switch {
	case auth.NeedsExactRule(a, uri) && (rules == nil || !rules.AllowsExactly(a, uri)):
		reason = "add the rule {uri: " + uri +
			", allow: call} to the role, because only an exact rule can allow this procedure"
	case s.PrefixNeedsRule(match, uri) && w.authorization.verdictOf(slot, a, match, uri).Silent:
		reason = partialPrefixText
	case rules != nil && rules.Personal(a):
		subject := w.core.Credentials.SubjectOf(slot)
		reason = rules.Diagnose(&subject, a, match, uri)
	}

	reason = cmp.Or(reason, "add a rule to the role to allow it")
	return w.core.TextWithQuotedName("role ", wamp.UnsafeBytes(s.AuthRole), " is not authorized; ", reason)
}

// isGrantStillAllowed reports whether a session's current rules and claims still allow a
// subscription, registration or testament that it made under q.role and q.claims. It never calls an
// authorizer. If no rule decides, the result is true in two cases: an authorizer allowed the action
// under the same claims, or an authorizer has confirmed it during the token renewal. The result is
// always false if a recheck has denied the grant.
func (st *authorizationState) isGrantStillAllowed(
	q *session.WaitingRequest,
	a auth.Action,
	match wamp.Match,
	uri string,
) bool {
	isPending := q.RequestID != 0
	if q.IsDenied ||
		(isPending &&
			st.grants.isRequestDenied(q.Slot, session.Grant{
				Permission: session.Permission{Action: a, Match: match, URI: uri},
				Options:    q.Origin.Options,
			})) {
		return false
	}

	s := &st.sessions.BySlot[q.Slot]
	role := s.Role.Role
	sameClaims := q.Claims == st.worker.core.Credentials.ClaimsOf(q.Slot)
	if !role.Restricted() || (sameClaims && role == q.Role) {
		return true
	}

	switch v := st.verdictOf(q.Slot, a, match, uri); {
	case !v.Silent:
		return v.Allowed
	case st.worker.isAlwaysPermitted(a, match, wamp.UnsafeBytes(uri)):
		return true
	case !s.DefersToAuthorizer(session.Permission{Action: a, Match: match, URI: uri}) || q.Role.Authorizer == nil:
		return false
	case !sameClaims:
		return q.IsRenewal && q.RenewalAllows[session.Permission{Action: a, Match: match, URI: uri}]
	}

	previousRules := q.Role.Rules
	if previousRules == nil {
		return true
	}
	subject := auth.Subject{AuthID: s.AuthID, Realm: s.Realm.Name, Values: &auth.ClaimIndex{Claims: q.Claims}}
	return previousRules.DecideFor(&subject, a, match, uri).Silent
}

// quotaKey identifies a quota. The pages of a role have their own, because their defaults differ.
type quotaKey struct {
	role       *route.Role
	isForPages bool
}

// quotaOf returns the quota of a role, and creates it for the role's first session.
func (st *authorizationState) quotaOf(realm *route.Realm, r *route.Role, isForPages bool) *session.RoleQuota {
	key := quotaKey{r, isForPages}
	q := st.cache.quotasByRole[key]
	if q == nil {
		q = st.worker.core.NewQuota(realm, r, isForPages)
		q.ReloadGeneration = st.reloadRecheck.reloadGeneration

		st.cache.quotasByRole[key] = q
	}
	return q
}

// isAlwaysPermitted reports whether every session may perform an action without a rule in its role.
// That is the case if the action concerns only the session itself, or if the procedure does its own
// permission check: get_events, for example, checks the right to subscribe to the topic.
func (w *Worker) isAlwaysPermitted(a auth.Action, match wamp.Match, uri []byte) bool {
	switch string(uri) {
	case wamp.TopicPosition, wamp.TopicLarge, wamp.TopicDrain:
		return a == auth.Subscribe && match == wamp.Exact
	case wamp.ProcedureResume, wamp.ProcedureFlush, wamp.ProcedureLast, wamp.ProcedureRenew, wamp.ProcedureGetEvents,
		wamp.ProcedureUnconfirmed, wamp.ProcedureReplace:
		return a == auth.Call
	case wamp.ProcedurePresenceList, wamp.ProcedurePresenceUpdate:
		// These procedures check the right to subscribe to their topic.
		return a == auth.Call
	case wamp.ProcedureRetainedClear, wamp.ProcedureRetainedList:
		// These procedures check the permissions for their topics.
		return a == auth.Call
	case wamp.ProcedureFlushTestaments:
		// A client that switches to another node removes its testaments on the old one.
		return a == auth.Call && (w.broker.IsNodeLeaving() || w.core.Peers.Minority != 0)
	}
	return false
}

// mayRegisterAuthProcedure reports whether a session may register a URI or pattern that matches an
// authenticator or authorizer procedure. It returns true for all other registrations. A role
// without rules or an authorizer qualifies only if the session belongs to a configured user.
// Otherwise a rule must allow the registration. An authorizer's decision is not enough: a cached
// one would let a client replace that authorizer while it restarts.
func (w *Worker) mayRegisterAuthProcedure(slot uint32, match wamp.Match, uri string) bool {
	s := &w.core.Sessions.BySlot[slot]
	if (s.AuthSource == route.AuthStatic && !s.Role.Restricted()) ||
		!w.core.Config.Realms.Policy().Guards(s.Realm.Name, match, uri) {
		return true
	}
	return w.authorization.verdictOf(slot, auth.Register, match, uri).Allowed
}
