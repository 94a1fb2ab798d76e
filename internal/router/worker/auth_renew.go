package worker

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// kleeblatt.session.renew replaces the token of an open session. If the claims change, the role's authorizer first decides
// again about the grants that no rule covers. Then one step installs the token, revokes the lost grants and sends the
// RESULT, so no event of a revoked subscription follows the RESULT.

const (
	// tokenRenewalsPerSecond is how many token renewals a session may make per second, and tokenRenewalBurst how many it may make at once.
	// They are limited because each renewal verifies a signature on the event loop.
	tokenRenewalsPerSecond = 10
	tokenRenewalBurst      = 20
	// renewLogInterval is the minimum time between a worker's log messages about refused renewals.
	renewLogInterval = int64(10 * time.Second)
)

// permission is an action on a URI or pattern.
type permission struct {
	action auth.Action
	match  wamp.Match
	uri    string
}

// tokenRenewal is the state of a call of kleeblatt.session.renew, until the new token has replaced the old one.
type tokenRenewal struct {
	slot             uint32
	callID           uint64
	token            string
	authorizer       *route.Authorizer
	authorizerAllows map[permission]bool // whether the authorizer allows each permission under the new claims
	awaitingDecision []permission
}

// onRenewToken handles kleeblatt.session.renew(token).
func (w *Worker) onRenewToken(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	args, _ := codec.ReadPayload(w.sessions.receivers[slot].serializer, m.Payload)
	token, ok := stringArgumentAt(args, 0)
	switch {
	case w.sessions.sessions[slot].authSource != route.AuthToken:
		w.failRenewal(c, wamp.ErrNotAuthorized, "this session did not log in with a JSON Web Token")
	case !ok:
		w.failRenewal(c, wamp.ErrInvalidArgument, "argument 1 must be the new token, as a string")
	case !w.tryConsumeRenewalQuota(slot):
		w.failRenewal(c, wamp.ErrUnavailable, "this session renews its token too often; retry in a second")
	default:
		w.outgoingCalls.Bind(c, 0, 0, 0)
		w.tryRenewal(&tokenRenewal{slot: slot, callID: c.ID, token: token})
	}
}

func (w *Worker) failRenewal(c *dealer.Call, uri, text string) {
	w.sendUncompressed(uint32(c.Caller), func() {
		w.endCallWithError(c, uri, w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], wamp.UnsafeBytes(wamp.ProcedureRenew), ": ", text))
	})
}

// tryConsumeRenewalQuota reports whether the session's rate limit allows another token renewal, and counts the renewal if so.
func (w *Worker) tryConsumeRenewalQuota(slot uint32) bool {
	const cost = int64(time.Second) / tokenRenewalsPerSecond
	c := &w.reloadRecheck.credentials[slot]
	newFullAt := max(c.renewBucketFullAt, w.now) + cost
	if newFullAt-w.now > tokenRenewalBurst*cost {
		return false
	}
	c.renewBucketFullAt = newFullAt
	return true
}

// tryRenewal verifies the new token and installs it. If the authorizer must first decide about the session's grants,
// tryRenewal calls the authorizer and runs again afterwards, because meanwhile the token may have become invalid or the
// session may have gained further grants.
func (w *Worker) tryRenewal(r *tokenRenewal) {
	s, c := &w.sessions.sessions[r.slot], w.outgoingCalls.FindByID(r.callID)
	if c == nil {
		return
	}
	previous := w.credentialOf(r.slot)
	currentPrincipal := &auth.Principal{AuthID: s.authID, AuthRole: s.authRole, AuthProvider: auth.ProviderToken, Origin: previous.origin}
	o := s.realm.CurrentAuth().Renew(r.token, s.realm.Name, currentPrincipal)
	if o.Principal == nil {
		if w.logins.renewalLogLimiter.allow(w.now, renewLogInterval) {
			w.emitEffect(Effect{Kind: FxLog, Level: 4, Text: fmt.Sprintf("refused to renew the token of %.100q in realm %.100q: %q", s.authID, s.realm.Name, o.Cause)})
		}
		w.failRenewal(c, o.Refusal.URI, o.Refusal.Text)
		return
	}
	// The old token is checked as well as the new one. Otherwise a session could replace a revoked token before the
	// worker's search for revoked sessions reaches it, and so stay open.
	if w.config.Realms.Revoked(s.realm.Name, o.Principal) || w.config.Realms.Revoked(s.realm.Name, currentPrincipal) {
		w.failRenewal(c, wamp.ErrRevoked, tokenRevokedText)
		return
	}
	claimsChanged := o.Principal.Claims != previous.claimValues.Claims
	if claimsChanged && s.role.Authorizer != nil {
		if r.authorizer != s.role.Authorizer { // this is the first attempt, or a reload has replaced the authorizer
			r.authorizer, r.authorizerAllows = s.role.Authorizer, map[permission]bool{}
		}
		r.awaitingDecision = w.undecidedPermissions(r, o.Principal.Claims)
		if len(r.awaitingDecision) > 0 {
			w.reauthorizeGrants(r, o.Principal.Claims)
			return
		}
	}
	w.setCredential(r.slot, o.Principal)
	if claimsChanged && s.role.Restricted() {
		w.recheckAllGrants(waitingRequest{slot: r.slot, sessionID: s.id, role: s.role.Role, claims: previous.claimValues.Claims, tokenRenewal: r})
	}
	c = w.outgoingCalls.FindByID(r.callID)
	if c != nil { // revoking the grants may have ended the session
		w.sendUncompressed(r.slot, func() { w.sendResultValues(c, codec.Dict{{Key: "expires_in", Value: w.tokenExpiresInMillis(r.slot)}}) })
	}
}

// undecidedPermissions returns the session's grants about which the authorizer has yet to decide for the new claims.
func (w *Worker) undecidedPermissions(r *tokenRenewal, claims auth.Claims) []permission {
	s := &w.sessions.sessions[r.slot]
	subject := auth.Subject{AuthID: s.authID, Realm: s.realm.Name, Values: &auth.ClaimIndex{Claims: claims}}
	seen := map[permission]bool{}
	return slices.DeleteFunc(w.permissionsOf(r.slot), func(p permission) bool {
		_, decided := r.authorizerAllows[p]
		isDuplicate := seen[p]
		seen[p] = true
		return decided || isDuplicate || w.isAlwaysPermitted(p.action, p.match, wamp.UnsafeBytes(p.uri)) ||
			s.role.Rules != nil && !s.role.Rules.DecideFor(&subject, p.action, p.match, p.uri).Silent
	})
}

// permissionsOf returns the permissions that a session's subscriptions, registrations and testaments need.
func (w *Worker) permissionsOf(slot uint32) (all []permission) {
	for _, id := range w.subscriptionsOf(slot) {
		if t, ok := w.topicOf(id); ok {
			all = append(all, permission{auth.Subscribe, t.match, t.topic})
		}
	}
	for _, id := range w.registrationsOf(slot) {
		x := w.registrations.get(slot, id)
		all = append(all, permission{auth.Register, x.match, wamp.PublicProcedure(x.uri)})
	}
	for _, element := range w.testaments.elements(slot) {
		all = append(all, permission{auth.Publish, wamp.Exact, testamentTopic(element)})
	}
	return all
}

// reauthorizeGrants calls the authorizer for one grant after the other. If it does not respond, the renewal fails and the
// session's token and grants stay unchanged, so that the client can retry.
func (w *Worker) reauthorizeGrants(r *tokenRenewal, claims auth.Claims) {
	p := r.awaitingDecision[0]
	var x *suspendedSession
	x = w.callAuthorizer(r.slot, claims, p, matchOption(p.match), func(d authorizerResult, _ bool) {
		if !w.endSuspension(r.slot, x) {
			return
		}
		r.authorizerAllows[p], r.awaitingDecision = d.Allowed, r.awaitingDecision[1:]
		switch c := w.outgoingCalls.FindByID(r.callID); {
		case c == nil:
		case d.hasFailed:
			w.failRenewal(c, wamp.ErrAuthorizationFailed, d.failureText())
		case len(r.awaitingDecision) > 0 && w.sessions.sessions[r.slot].role.Authorizer == r.authorizer:
			w.reauthorizeGrants(r, claims)
		default:
			w.tryRenewal(r)
		}
		w.processBacklog(r.slot, x)
	})
}

// recheckAllGrants checks all grants of a session against its current rules and claims, and revokes those that are no
// longer allowed. Unlike the check after a configuration reload, it finishes within this step.
func (w *Worker) recheckAllGrants(q waitingRequest) {
	w.revokeTestaments(&q)
	a := grantRecheck{waitingRequest: q, registrations: w.registrationsOf(q.slot), subscriptions: w.subscriptionsOf(q.slot)}
	for w.recheckNextGrant(&a) {
	}
}
