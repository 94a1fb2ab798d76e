package worker

import (
	"cmp"
	"maps"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// DefaultCalloutTimeout is how long an authorizer or authenticator may take: half the time
	// allowed for a login.
	DefaultCalloutTimeout = 5 * time.Second
	// DefaultVerdictLifetime is how long a cacheable decision of an authorizer is valid. It bounds
	// the delay after which a changed permission takes effect.
	DefaultVerdictLifetime = 30 * time.Second
)

// maxCachedDecisions bounds a worker's cache of authorizer decisions. A full cache is cleared, and
// the authorizers are called again as needed.
const maxCachedDecisions = 4096

// maxCachedOptionsBytes is the size of the largest options, in MessagePack, for which a decision is
// cached.
const maxCachedOptionsBytes = 256

// authorizerCacheKey identifies a cached decision. It holds all arguments of the authorizer, except
// for the session id.
type authorizerCacheKey struct {
	realm        *route.Realm
	role, authID string
	claims       auth.Claims
	action       auth.Action
	match        wamp.Match
	uri          string
}

// crossbarAuthorizerCacheKey adds the arguments that an authorizer gets in a realm that imitates
// Crossbar, except for the option timeout. It is a separate type, so that other realms do not hash
// these fields.
type crossbarAuthorizerCacheKey struct {
	authorizerCacheKey
	authMethod auth.MethodCode
	authSource route.AuthSource
	origin     auth.Origin // holds the authenticator's extra; zero if no authenticator has admitted the session
	options    string      // the request's options without timeout, in MessagePack
}

// cachedDecision is a decision that the authorizer has marked as cacheable.
type cachedDecision struct {
	authorizerResult
	expiresAt int64 // when the decision expires, on the worker's clock
}

// authorizerResult is an authorizer's verdict on one action of one message.
type authorizerResult struct {
	auth.Verdict
	hasFailed       bool   // the authorizer gave no usable response
	failureReason   string // see calloutResult.failureReason
	tooManyCallouts bool   // the authorizer was not called, because too many requests are waiting
	errorURI        string // the URI of the authorizer's ERROR, which denies a request but revokes no grant
	exceptionText   string // see calloutResult.exceptionText
	action          auth.Action
	match           wamp.Match
	uri             string
}

// failureCause returns why the authorizer has made no decision, as the predicate of a sentence
// about it.
func (a *authorizerResult) failureCause() string {
	switch {
	case a.isException():
		return "raised the exception " + a.exceptionText
	case a.errorURI != "":
		return "returned the error " + wamp.Quoted(a.errorURI)
	case a.isUnregistered():
		return "is not registered"
	case a.failureReason == wamp.ErrTimeout:
		return "did not respond in time"
	case a.failureReason != "":
		return "gave no usable response (" + a.failureReason + ")"
	}
	return "returned neither a boolean nor a dict with the key allow"
}

// isException reports whether the authorizer has failed unexpectedly. Any other ERROR is a
// deliberate denial.
func (a *authorizerResult) isException() bool { return a.errorURI == wamp.ErrRuntime }

func (a *authorizerResult) isUnregistered() bool {
	return a.failureReason == wamp.ErrNoSuchProcedure || a.failureReason == noCalloutRealmText
}

// failureText returns the client's error text for a failed decision.
func (a *authorizerResult) failureText() string {
	switch {
	case a.tooManyCallouts:
		return calloutsFullText
	case a.isException():
		return "the authorizer of this role raised an exception; its log may have the cause"
	case a.isUnregistered():
		return "the authorizer of this role is not registered; start the service that provides it, and try again"
	}
	return "the authorizer of this role did not respond; try again later"
}

// denialText returns the client's error text for a denial. It must not advise a rule, which would
// bypass the authorizer for all users of the role.
func (a *authorizerResult) denialText() string {
	if a.errorURI != "" {
		return "the authorizer of this role returned an error, which denies the request; its log may have the cause"
	}
	return "the authorizer of this role denied it; the application decides which users have access"
}

// authorizerKeyOf returns the cache key for a session's permission, without the options.
func (st *authorizationState) authorizerKeyOf(slot uint32, p session.Permission) crossbarAuthorizerCacheKey {
	s := &st.sessions.BySlot[slot]
	key := crossbarAuthorizerCacheKey{
		authorizerCacheKey: authorizerCacheKey{
			s.Realm, s.AuthRole, s.AuthID, st.worker.core.Credentials.ClaimsOf(slot), p.Action, p.Match, p.URI,
		},
	}

	if s.Realm.LikeCrossbar {
		key.authMethod = st.sessions.Receivers[slot].AuthMethod
		key.authSource = s.AuthSource
		if s.AuthSource == route.AuthDynamic {
			key.origin = st.worker.core.Credentials.OriginOf(slot)
		}
	}
	return key
}

// authorizerDecision returns the authorizer's decision about an action. It looks first among the
// decisions already made for the current message, and then in the cache. If it finds none, it calls
// the authorizer and returns nil.
func (st *authorizationState) authorizerDecision(
	slot uint32,
	a auth.Action,
	match wamp.Match,
	m *codec.Message,
) *authorizerResult {
	for i := range st.currentDecisions {
		if d := &st.currentDecisions[i]; d.action == a && d.match == match && d.uri == wamp.UnsafeString(m.URI) {
			return d
		}
	}

	s := &st.sessions.BySlot[slot]
	r := &st.sessions.Receivers[slot]
	key := st.authorizerKeyOf(slot, session.Permission{Action: a, Match: match, URI: wamp.UnsafeString(m.URI)})
	if s.Realm.LikeCrossbar {
		st.keyOptions = st.transcoder.AppendStandardOptions(st.keyOptions[:0], r.Serializer, m, match, false)
		key.options = wamp.UnsafeString(st.keyOptions)
	}

	if d := st.cache.decision(st.worker.core.Now, &key); d != nil {
		if st.worker.core.Tail.IsActive() {
			st.worker.tailDecision(slot, s.ID, d, 0)
		}
		return d
	}

	key.authID = strings.Clone(key.authID)
	key.uri = strings.Clone(key.uri)
	key.options = strings.Clone(key.options)
	var options any = session.MatchOption(match)
	if s.Realm.LikeCrossbar {
		options = codec.EncodedValue(st.transcoder.AppendStandardOptions(nil, r.Serializer, m, match, true))
	}
	st.awaitAuthorizer(slot, key, options)
	return nil
}

// crossbarSessionDetails returns the additional session details that an authorizer gets in a realm
// that imitates Crossbar.
func crossbarSessionDetails(method auth.MethodCode, source route.AuthSource, origin auth.Origin) codec.Dict {
	provider := auth.ProviderStatic
	switch source {
	case route.AuthDynamic:
		provider = auth.ProviderDynamic
	case route.AuthToken:
		provider = auth.ProviderToken
	}
	var extra any = codec.Dict{}
	if encoded := origin.AuthExtra(); encoded != "" {
		extra = codec.EncodedValue(encoded)
	}
	return codec.Dict{
		{Key: "authmethod", Value: method.String()}, {Key: "authprovider", Value: provider},
		{Key: "authextra", Value: extra},
	}
}

// awaitAuthorizer calls the authorizer, and suspends the current message and all later ones until
// it responds.
func (st *authorizationState) awaitAuthorizer(slot uint32, key crossbarAuthorizerCacheKey, options any) {
	authorizer := st.sessions.BySlot[slot].Role.Authorizer
	p := session.Permission{Action: key.action, Match: key.match, URI: key.uri}
	var x *suspendedSession
	x = st.callAuthorizer(slot, key.claims, p, options, func(d authorizerResult, cache bool) {
		if st.callouts.endSuspension(slot, x) {
			st.worker.inboxes.onDecision(slot, &d)

			// If a reload has replaced the authorizer, or the response may predate a change of
			// permissions, the message is authorized again.
			if st.sessions.BySlot[slot].Role.Authorizer != authorizer || x.decisionsAreOutdated {
				x.authorizerDecisions = nil
			} else {
				if cache {
					st.cache.store(st.worker.core.Now, key, authorizer, d)
				}
				x.authorizerDecisions = append(x.authorizerDecisions, d)
			}

			st.currentDecisions = x.authorizerDecisions
			st.worker.redispatchMessage(slot, x.pendingMessage, x.receivedAt)
			st.currentDecisions = nil
			if x.wasRenewed && d.Allowed && !authorizer.KeepOnRenewal &&
				st.sessions.BySlot[slot].State == session.StateOpen {
				st.rechecks.recheckInBackground(slot) // the renewal's own recheck could not cover this request
			}
			st.worker.inboxes.advance(slot)
		}
	})

	x.authorizerDecisions = append(x.authorizerDecisions, st.currentDecisions...)
	x.pendingMessage = append([]byte(nil), st.worker.core.CurrentInput.EncodedMessage...)
	st.callouts.chargeBytes(x, len(x.pendingMessage))
	st.worker.inboxes.onWait(slot, x,
		queuedMessage{kind: queuedKindOf(&st.worker.core.CurrentInput.Message), permission: p}, x.receivedAt)
}

// callAuthorizer suspends a session, calls the authorizer of its role, and passes the decision to
// the callback.
func (st *authorizationState) callAuthorizer(
	slot uint32,
	claims auth.Claims,
	p session.Permission,
	options any,
	callback func(d authorizerResult, cacheable bool),
) *suspendedSession {
	call, readResult := st.authorizerCall(slot, claims, p, options)
	return st.callouts.start(slot, call, func(r *calloutResult) { callback(readResult(r)) })
}

// authorizerCall returns the callout to the authorizer of a session's role, and the function that
// reads its result.
func (st *authorizationState) authorizerCall(
	slot uint32,
	claims auth.Claims,
	p session.Permission,
	options any,
) (callout, func(*calloutResult) (d authorizerResult, cacheable bool)) {
	s := &st.sessions.BySlot[slot]
	authorizer := s.Role.Authorizer
	realm := s.Realm
	if authorizer.Realm != "" {
		realm = st.realms.Find(wamp.UnsafeBytes(authorizer.Realm))
	}

	details := codec.Dict{
		{Key: "session", Value: s.ID}, {Key: "realm", Value: s.Realm.Name}, {Key: "authid", Value: s.AuthID},
		{Key: "authrole", Value: s.AuthRole},
	}
	if text := claims.JSON(); text != "" {
		encoded, err := st.transcoder.TranscodeValue(nil, wamp.JSON, wamp.MsgPack, wamp.UnsafeBytes(text))
		if err != nil {
			realm = nil // a nil realm makes the callout fail, so the authorizer never decides without the claims
		}
		details = append(details, codec.DictEntry{Key: "claims", Value: codec.EncodedValue(encoded)})
	}
	if s.Realm.LikeCrossbar {
		method := st.sessions.Receivers[slot].AuthMethod
		details = append(details,
			crossbarSessionDetails(method, s.AuthSource, st.worker.core.Credentials.OriginOf(slot))...)
	}

	args := []any{details, p.URI, auth.ActionNames[p.Action], options}
	call := callout{
		realm:      realm,
		procedure:  authorizer.Procedure,
		timeout:    cmp.Or(authorizer.Timeout, DefaultCalloutTimeout),
		args:       args,
		purpose:    route.ForAuthorization,
		owner:      st.sessions.BackendOwner(slot),
		permission: p,
		isForPage:  s.Role.IsForPages,
	}

	session := s.ID
	calledAt := st.worker.core.Now
	return call, func(r *calloutResult) (authorizerResult, bool) {
		d := authorizerResult{
			failureReason:   r.failureReason,
			tooManyCallouts: r.tooManyCallouts,
			errorURI:        r.errorURI,
			exceptionText:   r.exceptionText(),
			action:          p.Action,
			match:           p.Match,
			uri:             p.URI,
		}

		cacheable := d.parse(r)
		st.worker.tailDecision(slot, session, &d, calledAt)
		if d.hasFailed {
			st.stats.Unanswered++
		}
		if d.isException() {
			st.worker.logException(&st.exceptionLogLimiter, "authorizer", authorizer.Procedure, d.exceptionText)
		}
		return d, cacheable
	}
}

// store caches a decision for the lifetime that the authorizer's settings specify, unless its key
// is too large.
func (c *authzCache) store(
	now int64,
	key crossbarAuthorizerCacheKey,
	authorizer *route.Authorizer,
	d authorizerResult,
) {
	if len(key.uri) > maxCachedURIBytes || len(key.options) > maxCachedOptionsBytes {
		return
	}
	if len(c.authorizerDecisions)+len(c.crossbarDecisions) >= maxCachedDecisions {
		clear(c.authorizerDecisions)
		clear(c.crossbarDecisions)
	}

	key.uri = strings.Clone(key.uri) // it may be part of a large testament
	d.uri = key.uri
	cached := &cachedDecision{d, now + int64(cmp.Or(authorizer.Lifetime, DefaultVerdictLifetime))}
	if key.realm.LikeCrossbar {
		c.crossbarDecisions[key] = cached
	} else {
		c.authorizerDecisions[key.authorizerCacheKey] = cached
	}
}

// decision returns the cached decision, or nil if there is none or it has expired.
func (c *authzCache) decision(now int64, key *crossbarAuthorizerCacheKey) *authorizerResult {
	var cached *cachedDecision
	if key.realm.LikeCrossbar {
		cached = c.crossbarDecisions[*key]
	} else {
		cached = c.authorizerDecisions[key.authorizerCacheKey]
	}
	if cached == nil || now >= cached.expiresAt {
		return nil
	}
	return &cached.authorizerResult
}

// discard removes the cached decisions about the selected users.
func (c *authzCache) discard(selects func(session.User) bool) {
	maps.DeleteFunc(c.authorizerDecisions, func(k authorizerCacheKey, _ *cachedDecision) bool {
		return selects(k.user())
	})
	maps.DeleteFunc(c.crossbarDecisions, func(k crossbarAuthorizerCacheKey, _ *cachedDecision) bool {
		return selects(k.user())
	})
}

func (k *authorizerCacheKey) user() session.User {
	return session.User{Realm: k.realm.Name, AuthID: k.authID, Role: k.role}
}

// parse reads the authorizer's response: a bool, or a dict with allow and optionally disclose and
// cache. An ERROR is a denial. It reports whether the decision may be cached.
func (a *authorizerResult) parse(r *calloutResult) (cacheable bool) {
	switch {
	case r.failureReason != "":
		a.hasFailed = true
		return false
	case r.errorURI != "":
		return false
	}

	if len(r.args) == 1 {
		switch v := r.args[0].(type) {
		case bool:
			a.Allowed = v
			return false
		case codec.Dict:
			return a.parseDict(v)
		}
	}
	a.hasFailed = true
	return false
}

func (a *authorizerResult) parseDict(dict codec.Dict) (cacheable bool) {
	a.hasFailed = true // the response is unusable unless it has the key allow
	for _, p := range dict {
		value, ok := p.Value.(bool)
		switch p.Key {
		case "allow":
			a.Allowed = value
			a.hasFailed = !ok
		case "disclose":
			a.Disclose = value
		case "cache":
			cacheable = value
		}
	}

	a.Disclose = a.Disclose && a.Allowed
	return cacheable && !a.hasFailed
}

// tailDecision records an authorizer's decision about a session, unless that has ended. calledAt is
// 0 for a cached decision.
func (w *Worker) tailDecision(slot uint32, session uint64, d *authorizerResult, calledAt int64) {
	if !w.core.Tail.IsActive() || w.core.Sessions.BySlot[slot].ID != session {
		return
	}

	r := w.core.Tail.RecordOf(tail.Authorize, slot, d.uri)
	r.Action = auth.ActionNames[d.action]
	switch {
	case d.hasFailed || d.errorURI != "":
		r.Text = "the authorizer " + d.failureCause()
	case d.Allowed && calledAt == 0:
		r.Text = "allowed (cached)"
	case d.Allowed:
		r.Text = "allowed"
	case calledAt == 0:
		r.Text = "denied (cached)"
	default:
		r.Text = "denied"
	}

	r.Duration = r.At - cmp.Or(calledAt, r.At)
	w.core.Tail.Add(&r)
}
