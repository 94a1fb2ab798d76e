package worker

import (
	"cmp"
	"fmt"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// kleeblatt.session.renew replaces the token of an open session. If the claims change, the role's
// authorizer first decides again about the grants that no rule covers. Then one step installs the
// token, revokes the lost grants and sends the RESULT, so no event of a revoked subscription
// follows the RESULT. If the claims are equal, the token is installed at once, and the authorizer's
// grants are rechecked in the background (auth_recheck.go).

const (
	// tokenRenewalsPerSecond is how many token renewals a session may make per second, and
	// tokenRenewalBurst how many it may make at once. They are limited because each renewal
	// verifies a signature on the event loop.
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

// tokenRenewal is the state of a call of kleeblatt.session.renew, until the new token has replaced
// the old one.
type tokenRenewal struct {
	slot             uint32
	callID           uint64
	token            string
	authorizer       *route.Authorizer
	authorizerAllows map[permission]bool // whether the authorizer allows each permission under the new claims
	decided          map[grant]bool      // the grants that the authorizer has been called for
	awaitingDecision []grant
	waitingSince     int64 // when the authorizer was first called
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
	case !w.authorization.credentials.tryConsumeRenewalQuota(w.now, slot):
		w.failRenewal(c, wamp.ErrUnavailable, "this session renews its token too often; retry in a second")
	default:
		w.outgoingCalls.Bind(c, 0, 0, 0)
		w.tryRenewal(&tokenRenewal{slot: slot, callID: c.ID, token: token})
	}
}

func (w *Worker) failRenewal(c *dealer.Call, uri, text string) {
	w.sendUncompressed(uint32(c.Caller), func() {
		w.endCallWithError(c, uri, w.textWithQuotedName(errorPrefixByMessageType[wamp.Call],
			wamp.UnsafeBytes(wamp.ProcedureRenew), ": ", text))
	})
}

// tryRenewal verifies the new token and installs it. If the authorizer must first decide about the
// session's grants, tryRenewal calls the authorizer and runs again afterwards, because meanwhile
// the token may have become invalid or the session may have gained further grants.
func (w *Worker) tryRenewal(r *tokenRenewal) {
	s := &w.sessions.sessions[r.slot]
	c := w.outgoingCalls.FindByID(r.callID)
	if c == nil {
		return
	}

	previous := w.authorization.credentials.get(r.slot)
	currentPrincipal := &auth.Principal{
		AuthID:       s.authID,
		AuthRole:     s.authRole,
		AuthProvider: auth.ProviderToken,
		Origin:       previous.origin,
	}
	o := s.realm.CurrentAuth().Renew(r.token, s.realm.Name, currentPrincipal)
	if o.Principal == nil {
		if w.logins.renewalLogLimiter.allow(w.now, renewLogInterval) {
			w.emitEffect(Effect{
				Kind:  FxLog,
				Level: 4,
				Text: fmt.Sprintf("refused to renew the token of %.100q in realm %.100q: %q",
					s.authID, s.realm.Name, o.Cause),
			})
		}
		w.failRenewal(c, o.Refusal.URI, o.Refusal.Text)
		return
	}

	// The old token is checked as well as the new one. Otherwise a session could replace a revoked
	// token before the worker's search for revoked sessions reaches it, and so stay open.
	if w.config.Realms.Revoked(s.realm.Name, currentPrincipal) {
		w.failRenewal(c, wamp.ErrRevoked, tokenRevokedText)
		return
	}
	if text := whyRevoked(w.config.Realms, s.realm, o.Principal); text != "" {
		w.failRenewal(c, wamp.ErrRevoked, text)
		return
	}

	// The earlier requests are decided under the old claims.
	claimsChanged := o.Principal.Claims != previous.claimValues.Claims
	if claimsChanged && w.inboxes.tryPostponeRenewal(r) {
		return
	}

	if claimsChanged && s.role.Authorizer != nil {
		if r.authorizer != s.role.Authorizer { // this is the first attempt, or the earlier decisions are void
			r.authorizer = s.role.Authorizer
			r.authorizerAllows = map[permission]bool{}
			r.decided = map[grant]bool{}
		}
		r.awaitingDecision = w.undecidedGrants(r, o.Principal.Claims)
		if len(r.awaitingDecision) > 0 {
			w.reauthorizeGrants(r, o.Principal.Claims)
			return
		}
	}

	w.authorization.credentials.set(w.now, r.slot, o.Principal)
	w.inboxes.onRenewal(r.slot)
	if claimsChanged && s.role.Restricted() {
		w.recheckAllGrants(waitingRequest{
			slot:         r.slot,
			sessionID:    s.id,
			role:         s.role.Role,
			claims:       previous.claimValues.Claims,
			tokenRenewal: r,
		})
	}

	c = w.outgoingCalls.FindByID(r.callID)
	if c != nil { // revoking the grants may have ended the session
		w.sendUncompressed(r.slot, func() {
			expiresIn := w.authorization.credentials.tokenExpiresInMillis(w.now, r.slot)
			w.sendResultValues(c, codec.Dict{{Key: "expires_in", Value: expiresIn}})
		})
	}

	if !claimsChanged && s.role.Authorizer != nil && !s.role.Authorizer.KeepOnRenewal {
		w.authorization.rechecks.recheckInBackground(r.slot)
	}
}

// undecidedGrants returns the session's grants about which the authorizer has yet to decide for the
// new claims. It omits pending requests, because they fail if the claims change.
func (w *Worker) undecidedGrants(r *tokenRenewal, claims auth.Claims) (undecided []grant) {
	s := &w.sessions.sessions[r.slot]
	subject := auth.Subject{AuthID: s.authID, Realm: s.realm.Name, Values: &auth.ClaimIndex{Claims: claims}}

	isListed := map[grant]bool{}
	for _, g := range w.authorization.rechecks.heldGrants(r.slot) {
		switch {
		case g.kind == pendingRead, r.decided[g.grant], isListed[g.grant]:
			continue
		case w.isAlwaysPermitted(g.action, g.match, wamp.UnsafeBytes(g.uri)), !s.defersToAuthorizer(g.permission):
			continue
		case s.role.Rules == nil || s.role.Rules.DecideFor(&subject, g.action, g.match, g.uri).Silent:
			isListed[g.grant] = true
			undecided = append(undecided, g.grant)
		}
	}
	return undecided
}

// reauthorizeGrants calls the authorizer for one grant after the other. If it does not respond, the
// renewal fails and the session's token and grants stay unchanged, so that the client can retry.
func (w *Worker) reauthorizeGrants(r *tokenRenewal, claims auth.Claims) {
	g := r.awaitingDecision[0]
	var x *suspendedSession
	x = w.authorization.callAuthorizer(r.slot, claims, g.permission, g.authorizerOptions(),
		func(d authorizerResult, _ bool) {
			if !w.callouts.endSuspension(r.slot, x) {
				return
			}

			wasAllowed, wasDecided := r.authorizerAllows[g.permission] // with other options
			r.authorizerAllows[g.permission] = d.Allowed && (wasAllowed || !wasDecided)
			r.decided[g] = true
			r.awaitingDecision = r.awaitingDecision[1:]

			if x.decisionsAreOutdated {
				r.authorizer = nil
				r.awaitingDecision = nil
			}

			switch c := w.outgoingCalls.FindByID(r.callID); {
			case c == nil:
				// The call has ended, so nothing waits for the renewal.
			case d.hasFailed || d.isException():
				w.failRenewal(c, wamp.ErrAuthorizationFailed, d.failureText())
			case len(r.awaitingDecision) > 0 && w.sessions.sessions[r.slot].role.Authorizer == r.authorizer:
				w.reauthorizeGrants(r, claims)
			default:
				w.tryRenewal(r)
			}

			w.inboxes.advance(r.slot)
		})

	r.waitingSince = cmp.Or(r.waitingSince, w.now)
	w.inboxes.onWait(r.slot, x, queuedMessage{kind: queuedRenewal}, r.waitingSince)
}

// recheckAllGrants checks all grants of a session against its current rules and claims, and revokes
// those that are no longer allowed. Unlike the check after a configuration reload, it finishes
// within this step.
func (w *Worker) recheckAllGrants(q waitingRequest) {
	for _, g := range w.authorization.rechecks.heldGrants(q.slot) {
		if !g.byAuthorizer && q.tokenRenewal.authorizerAllows[g.permission] { // a rule allowed it under the old claims
			w.authorization.grants.setOrigin(q.slot, g.holding, grantOrigin{byAuthorizer: true})
		}
	}

	w.revokeTestaments(&q)

	a := grantRecheck{
		waitingRequest: q,
		registrations:  w.registrationsOf(q.slot),
		subscriptions:  w.subscriptionsOf(q.slot),
	}
	for w.recheckNextGrant(&a) {
	}
}
