package worker

import (
	"cmp"
	"fmt"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// kleeblatt.session.renew replaces the token of an open session. If the claims change, the role's
// authorizer first decides again about the grants that no rule covers. Then one step installs the
// token, revokes the lost grants and sends the RESULT, so no event of a revoked subscription
// follows the RESULT. If the claims are equal, the token is installed at once, and the authorizer's
// grants are rechecked in the background (auth_recheck.go).

// renewLogInterval is the minimum time between a worker's log messages about refused renewals.
const renewLogInterval = int64(10 * time.Second)

// tokenRenewal is the state of a call of kleeblatt.session.renew, until the new token has replaced
// the old one.
type tokenRenewal struct {
	slot             uint32
	callID           uint64
	token            string
	authorizer       *route.Authorizer
	authorizerAllows map[session.Permission]bool // whether the authorizer allows each permission under the new claims
	decided          map[session.Grant]bool      // the grants that the authorizer has been called for
	awaitingDecision []session.Grant
	waitingSince     int64 // when the authorizer was first called
}

// onRenewToken handles kleeblatt.session.renew(token).
func (w *Worker) onRenewToken(slot uint32, callID uint64, m *codec.Message) {
	args, _ := codec.ReadPayload(w.core.Sessions.Receivers[slot].Serializer, m.Payload)
	token, ok := session.StringArgumentAt(args, 0)

	switch {
	case w.core.Sessions.BySlot[slot].AuthSource != route.AuthToken:
		w.failRenewal(slot, callID, wamp.ErrNotAuthorized, "this session did not log in with a JSON Web Token")
	case !ok:
		w.failRenewal(slot, callID, wamp.ErrInvalidArgument, "argument 1 must be the new token, as a string")
	case !w.core.Credentials.TryConsumeRenewalQuota(w.core.Now, slot):
		w.failRenewal(slot, callID, wamp.ErrUnavailable, "this session renews its token too often; retry in a second")
	default:
		w.dealer.AcceptCall(callID)
		w.tryRenewal(&tokenRenewal{slot: slot, callID: callID, token: token})
	}
}

func (w *Worker) failRenewal(slot uint32, callID uint64, uri, text string) {
	w.sendUncompressed(slot, func() {
		w.dealer.FailCall(callID, uri, w.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call],
			wamp.UnsafeBytes(wamp.ProcedureRenew), ": ", text))
	})
}

// tryRenewal verifies the new token and installs it. If the authorizer must first decide about the
// session's grants, tryRenewal calls the authorizer and runs again afterwards, because meanwhile
// the token may have become invalid or the session may have gained further grants.
func (w *Worker) tryRenewal(r *tokenRenewal) {
	s := &w.core.Sessions.BySlot[r.slot]
	if !w.dealer.IsCallPending(r.callID) {
		return
	}

	previous := w.core.Credentials.Get(r.slot)
	currentPrincipal := &auth.Principal{
		AuthID:       s.AuthID,
		AuthRole:     s.AuthRole,
		AuthProvider: auth.ProviderToken,
		Origin:       previous.Origin,
	}
	o := s.Realm.CurrentAuth().Renew(r.token, s.Realm.Name, currentPrincipal)
	if o.Principal == nil {
		if w.logins.renewalLogLimiter.Allow(w.core.Now, renewLogInterval) {
			w.core.EmitEffect(session.Effect{
				Kind:  session.FxLog,
				Level: 4,
				Text: fmt.Sprintf("refused to renew the token of %.100q in realm %.100q: %q",
					s.AuthID, s.Realm.Name, o.Cause),
			})
		}
		w.failRenewal(r.slot, r.callID, o.Refusal.URI, o.Refusal.Text)
		return
	}

	// The old token is checked as well as the new one. Otherwise a session could replace a revoked
	// token before the worker's search for revoked sessions reaches it, and so stay open.
	if w.core.Config.Realms.Revoked(s.Realm.Name, currentPrincipal) {
		w.failRenewal(r.slot, r.callID, wamp.ErrRevoked, tokenRevokedText)
		return
	}
	if text := whyRevoked(w.core.Config.Realms, s.Realm, o.Principal); text != "" {
		w.failRenewal(r.slot, r.callID, wamp.ErrRevoked, text)
		return
	}

	// The earlier requests are decided under the old claims.
	claimsChanged := o.Principal.Claims != previous.ClaimValues.Claims
	if claimsChanged && w.inboxes.tryPostponeRenewal(r) {
		return
	}

	if claimsChanged && s.Role.Authorizer != nil {
		if r.authorizer != s.Role.Authorizer { // this is the first attempt, or the earlier decisions are void
			r.authorizer = s.Role.Authorizer
			r.authorizerAllows = map[session.Permission]bool{}
			r.decided = map[session.Grant]bool{}
		}
		r.awaitingDecision = w.undecidedGrants(r, o.Principal.Claims)
		if len(r.awaitingDecision) > 0 {
			w.reauthorizeGrants(r, o.Principal.Claims)
			return
		}
	}

	w.core.Credentials.Set(w.core.Now, r.slot, o.Principal)
	w.inboxes.onRenewal(r.slot)
	if claimsChanged && s.Role.Restricted() {
		w.recheckAllGrants(session.WaitingRequest{
			Slot:          r.slot,
			SessionID:     s.ID,
			Role:          s.Role.Role,
			Claims:        previous.ClaimValues.Claims,
			IsRenewal:     true,
			RenewalAllows: r.authorizerAllows,
		})
	}

	if w.dealer.IsCallPending(r.callID) { // revoking the grants may have ended the session
		w.sendUncompressed(r.slot, func() {
			expiresIn := w.core.Credentials.TokenExpiresInMillis(w.core.Now, r.slot)
			w.dealer.Reply(r.callID, codec.Dict{{Key: "expires_in", Value: expiresIn}})
		})
	}

	if !claimsChanged && s.Role.Authorizer != nil && !s.Role.Authorizer.KeepOnRenewal {
		w.authorization.rechecks.recheckInBackground(r.slot)
	}
}

// undecidedGrants returns the session's grants about which the authorizer has yet to decide for the
// new claims. It omits pending requests, because they fail if the claims change.
func (w *Worker) undecidedGrants(r *tokenRenewal, claims auth.Claims) (undecided []session.Grant) {
	s := &w.core.Sessions.BySlot[r.slot]
	subject := auth.Subject{AuthID: s.AuthID, Realm: s.Realm.Name, Values: &auth.ClaimIndex{Claims: claims}}

	isListed := map[session.Grant]bool{}
	for _, g := range w.authorization.rechecks.heldGrants(r.slot) {
		switch {
		case g.Kind == session.PendingRead, r.decided[g.Grant], isListed[g.Grant]:
			continue
		case w.isAlwaysPermitted(g.Action, g.Match, wamp.UnsafeBytes(g.URI)), !s.DefersToAuthorizer(g.Permission):
			continue
		case s.Role.Rules == nil || s.Role.Rules.DecideFor(&subject, g.Action, g.Match, g.URI).Silent:
			isListed[g.Grant] = true
			undecided = append(undecided, g.Grant)
		}
	}
	return undecided
}

// reauthorizeGrants calls the authorizer for one grant after the other. If it does not respond, the
// renewal fails and the session's token and grants stay unchanged, so that the client can retry.
func (w *Worker) reauthorizeGrants(r *tokenRenewal, claims auth.Claims) {
	g := r.awaitingDecision[0]
	var x *suspendedSession
	x = w.authorization.callAuthorizer(r.slot, claims, g.Permission, g.AuthorizerOptions(),
		func(d authorizerResult, _ bool) {
			if !w.callouts.endSuspension(r.slot, x) {
				return
			}

			wasAllowed, wasDecided := r.authorizerAllows[g.Permission] // with other options
			r.authorizerAllows[g.Permission] = d.Allowed && (wasAllowed || !wasDecided)
			r.decided[g] = true
			r.awaitingDecision = r.awaitingDecision[1:]

			if x.decisionsAreOutdated {
				r.authorizer = nil
				r.awaitingDecision = nil
			}

			switch {
			case !w.dealer.IsCallPending(r.callID):
				// The call has ended, so nothing waits for the renewal.
			case d.hasFailed || d.isException():
				w.failRenewal(r.slot, r.callID, wamp.ErrAuthorizationFailed, d.failureText())
			case len(r.awaitingDecision) > 0 && w.core.Sessions.BySlot[r.slot].Role.Authorizer == r.authorizer:
				w.reauthorizeGrants(r, claims)
			default:
				w.tryRenewal(r)
			}

			w.inboxes.advance(r.slot)
		})

	r.waitingSince = cmp.Or(r.waitingSince, w.core.Now)
	w.inboxes.onWait(r.slot, x, queuedMessage{kind: queuedRenewal}, r.waitingSince)
}

// recheckAllGrants checks all grants of a session against its current rules and claims, and revokes
// those that are no longer allowed. Unlike the check after a configuration reload, it finishes
// within this step.
func (w *Worker) recheckAllGrants(q session.WaitingRequest) {
	for _, g := range w.authorization.rechecks.heldGrants(q.Slot) {
		if !g.ByAuthorizer && q.RenewalAllows[g.Permission] { // a rule allowed it under the old claims
			w.authorization.grants.setOrigin(q.Slot, g.Holding, session.GrantOrigin{ByAuthorizer: true})
		}
	}

	w.revokeTestaments(&q)

	a := grantRecheck{
		WaitingRequest: q,
		registrations:  w.dealer.RegistrationsOf(q.Slot),
		subscriptions:  w.broker.SubscriptionsOf(q.Slot),
	}
	for w.recheckNextGrant(&a) {
	}
}

// onTokenExpiry ends a session unless it has renewed its token.
func (w *Worker) onTokenExpiry(t session.Timer) {
	if !w.core.IsTimerObsolete(t) {
		w.onKill(&Input{
			Session: w.core.Sessions.BySlot[t.Slot].ID,
			Err:     wamp.CloseKilled,
			Text:    session.TokenExpiredText,
		})
	}
}
