package worker

import (
	"cmp"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// DefaultCalloutTimeout is how long an authorizer or authenticator may take: half the time allowed for a login.
	DefaultCalloutTimeout = 5 * time.Second
	// DefaultVerdictLifetime is how long a cacheable decision of an authorizer is valid. It bounds the delay after which
	// a changed permission takes effect.
	DefaultVerdictLifetime = 30 * time.Second
)

// maxCachedDecisions bounds a worker's cache of authorizer decisions. A full cache is cleared, and the authorizers are
// called again as needed.
const maxCachedDecisions = 4096

// maxCachedOptionsBytes is the size of the largest options, in MessagePack, for which a decision is cached.
const maxCachedOptionsBytes = 256

// authorizerCacheKey identifies a cached decision. It holds all arguments of the authorizer, except for the session id.
type authorizerCacheKey struct {
	realm        *route.Realm
	role, authID string
	claims       auth.Claims
	action       auth.Action
	match        wamp.Match
	uri          string
}

// crossbarAuthorizerCacheKey adds the arguments that an authorizer gets in a realm that imitates Crossbar, except for the option
// timeout. It is a separate type, so that other realms do not hash these fields.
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
	hasFailed       bool // the authorizer gave no usable response
	tooManyCallouts bool // the authorizer was not called, because too many requests are waiting
	action          auth.Action
	match           wamp.Match
	uri             string
}

// failureText returns the error text for a failed decision.
func (d *authorizerResult) failureText() string {
	if d.tooManyCallouts {
		return calloutsFullText
	}
	return authorizerFailedText
}

// authorizerDecision returns the authorizer's decision about an action. It looks first among the decisions already made
// for the current message, and then in the cache. If it finds none, it calls the authorizer and returns nil.
func (w *Worker) authorizerDecision(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) *authorizerResult {
	for i := range w.currentInput.authzDecisions {
		if d := &w.currentInput.authzDecisions[i]; d.action == a && d.match == match && d.uri == wamp.UnsafeString(m.URI) {
			return d
		}
	}
	s := &w.sessions.sessions[slot]
	r := &w.sessions.receivers[slot]
	key := crossbarAuthorizerCacheKey{authorizerCacheKey: authorizerCacheKey{s.realm, s.authRole, s.authID, w.claimsOf(slot), a, match, wamp.UnsafeString(m.URI)}}
	if s.realm.LikeCrossbar {
		key.authMethod, key.authSource = r.authMethod, s.authSource
		if s.authSource == route.AuthDynamic {
			key.origin = w.originOf(slot)
		}
		w.scratch.authzKeyOptions = w.transcoding.transcoder.AppendStandardOptions(w.scratch.authzKeyOptions[:0], r.serializer, m, match, false)
		key.options = wamp.UnsafeString(w.scratch.authzKeyOptions)
	}
	if g := w.authzCache.decision(&key); g != nil && w.now < g.expiresAt {
		return &g.authorizerResult
	}
	key.authID = strings.Clone(key.authID)
	key.uri = strings.Clone(key.uri)
	key.options = strings.Clone(key.options)
	var options any = matchOption(match)
	if s.realm.LikeCrossbar {
		options = codec.EncodedValue(w.transcoding.transcoder.AppendStandardOptions(nil, r.serializer, m, match, true))
	}
	w.awaitAuthorizer(slot, key, options)
	return nil
}

// matchOption returns the options of a request that has none apart from its match policy.
func matchOption(match wamp.Match) codec.Dict {
	if match == wamp.Exact {
		return codec.Dict{}
	}
	return codec.Dict{{Key: "match", Value: match.String()}}
}

// crossbarSessionDetails returns the additional session details that an authorizer gets in a realm that imitates Crossbar.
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
	return codec.Dict{{Key: "authmethod", Value: method.String()}, {Key: "authprovider", Value: provider}, {Key: "authextra", Value: extra}}
}

// awaitAuthorizer calls the authorizer, and suspends the current message and all later ones until it responds.
func (w *Worker) awaitAuthorizer(slot uint32, key crossbarAuthorizerCacheKey, options any) {
	authorizer := w.sessions.sessions[slot].role.Authorizer
	var x *suspendedSession
	x = w.callAuthorizer(slot, key.claims, permission{key.action, key.match, key.uri}, options, func(d authorizerResult, cache bool) {
		if w.endSuspension(slot, x) {
			// If a reload has replaced the authorizer, the new one has to decide.
			if w.sessions.sessions[slot].role.Authorizer != authorizer {
				x.authorizerDecisions = nil
			} else {
				if cache {
					w.cacheDecision(key, authorizer, d)
				}
				x.authorizerDecisions = append(x.authorizerDecisions, d)
			}
			w.redispatchAfterAuthorizer(slot, x)
		}
	})
	x.authorizerDecisions = append(x.authorizerDecisions, w.currentInput.authzDecisions...)
	x.pendingMessage = append([]byte(nil), w.currentInput.encodedMessage...)
	w.callouts.chargeBytes(x, len(x.pendingMessage))
}

// callAuthorizer starts a callout to the authorizer of a session's role, and passes the decision to the callback.
func (w *Worker) callAuthorizer(slot uint32, claims auth.Claims, p permission, options any, callback func(d authorizerResult, cacheable bool)) *suspendedSession {
	s := &w.sessions.sessions[slot]
	authorizer := s.role.Authorizer
	realm := s.realm
	if authorizer.Realm != "" {
		realm = w.config.Realms.Get(authorizer.Realm)
	}
	details := codec.Dict{{Key: "session", Value: s.id}, {Key: "realm", Value: s.realm.Name}, {Key: "authid", Value: s.authID}, {Key: "authrole", Value: s.authRole}}
	if text := claims.JSON(); text != "" {
		encoded, err := w.transcoding.transcoder.TranscodeValue(nil, wamp.JSON, wamp.MsgPack, wamp.UnsafeBytes(text))
		if err != nil {
			realm = nil // a nil realm makes startCallout fail, so the authorizer never decides without the claims
		}
		details = append(details, codec.DictEntry{Key: "claims", Value: codec.EncodedValue(encoded)})
	}
	if s.realm.LikeCrossbar {
		details = append(details, crossbarSessionDetails(w.sessions.receivers[slot].authMethod, s.authSource, w.originOf(slot))...)
	}
	args := []any{details, p.uri, auth.ActionNames[p.action], options}
	return w.startCallout(slot, realm, authorizer.Procedure, cmp.Or(authorizer.Timeout, DefaultCalloutTimeout), args, func(r *calloutResult) {
		d := authorizerResult{tooManyCallouts: r.tooManyCallouts, action: p.action, match: p.match, uri: p.uri}
		cacheable := d.parse(r)
		if d.hasFailed {
			w.stats.Unanswered++
		}
		callback(d, cacheable)
	})
}

// cacheDecision caches a decision for the lifetime that the authorizer's settings specify, unless its key is too large.
func (w *Worker) cacheDecision(key crossbarAuthorizerCacheKey, authorizer *route.Authorizer, d authorizerResult) {
	if len(key.uri) > maxCachedURIBytes || len(key.options) > maxCachedOptionsBytes {
		return
	}
	c := &w.authzCache
	if len(c.authorizerDecisions)+len(c.crossbarDecisions) >= maxCachedDecisions {
		clear(c.authorizerDecisions)
		clear(c.crossbarDecisions)
	}
	cached := &cachedDecision{d, w.now + int64(cmp.Or(authorizer.Lifetime, DefaultVerdictLifetime))}
	if key.realm.LikeCrossbar {
		c.crossbarDecisions[key] = cached
	} else {
		c.authorizerDecisions[key.authorizerCacheKey] = cached
	}
}

// decision returns the cached decision, which may have expired, or nil.
func (c *authzCache) decision(key *crossbarAuthorizerCacheKey) *cachedDecision {
	if key.realm.LikeCrossbar {
		return c.crossbarDecisions[*key]
	}
	return c.authorizerDecisions[key.authorizerCacheKey]
}

// redispatchAfterAuthorizer dispatches the message that waited for the authorizer again, and then the messages that were queued
// behind it.
func (w *Worker) redispatchAfterAuthorizer(slot uint32, x *suspendedSession) {
	if m := &w.currentInput.message; w.currentInput.parser.Parse(w.sessions.receivers[slot].serializer, x.pendingMessage, m) == nil {
		w.currentInput.encodedMessage, w.currentInput.authzDecisions, w.currentInput.isRedispatch, w.currentInput.receivedAt = x.pendingMessage, x.authorizerDecisions, true, x.receivedAt
		w.dispatchMessage(slot, m)
		w.currentInput.encodedMessage, w.currentInput.authzDecisions, w.currentInput.isRedispatch = nil, nil, false
	}
	w.processBacklog(slot, x)
}

// parse reads the authorizer's response: a bool, or a dict with allow and optionally disclose and cache. An ERROR is a
// denial. It reports whether the decision may be cached.
func (d *authorizerResult) parse(r *calloutResult) (cacheable bool) {
	switch {
	case r.failureReason != "":
		d.hasFailed = true
		return false
	case r.errorURI != "":
		return false
	}
	if len(r.args) == 1 {
		switch v := r.args[0].(type) {
		case bool:
			d.Allowed = v
			return false
		case codec.Dict:
			return d.parseDict(v)
		}
	}
	d.hasFailed = true
	return false
}

func (d *authorizerResult) parseDict(dict codec.Dict) (cacheable bool) {
	d.hasFailed = true // the response is unusable unless it has the key allow
	for _, p := range dict {
		value, ok := p.Value.(bool)
		switch p.Key {
		case "allow":
			d.Allowed, d.hasFailed = value, !ok
		case "disclose":
			d.Disclose = value
		case "cache":
			cacheable = value
		}
	}
	d.Disclose = d.Disclose && d.Allowed
	return cacheable && !d.hasFailed
}
