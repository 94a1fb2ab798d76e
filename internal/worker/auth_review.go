package worker

import (
	"cmp"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// After a reload the worker reviews every session and its grants, which are its subscriptions,
// registrations and testaments. The review takes many steps, with a loop iteration in between. If a
// session sends a message before the review has reached it, the reload is applied to it first, so
// no request is authorized by outdated rules.

// The review of sessions after a reload is divided into steps. These constants are the work budget
// of one step and the costs of its operations. A step takes about as long as one of
// continueCleanup.
const (
	reloadRecheckStepBudget  = 4 * maxCleanupOpsPerStep
	recheckCostPerCheck      = 1 // the cost of checking one session or one grant
	recheckCostPerRevocation = 4 // the cost of one change of the routing tables
)

// reloadRecheck tracks a worker's progress in checking its sessions and their grants against a
// reloaded configuration.
type reloadRecheck struct {
	// reloadGeneration is the number of configuration reloads so far. Quotas, pending logins and
	// suspensions store it to detect a later reload.
	reloadGeneration uint32
	// the check after a reload is in progress, and a session.ReloadRecheckTimer is set for its next
	// step
	isRunning            bool
	nextSessionSlot      int // the slot to review next
	pendingGrantRechecks []grantRecheck
	remainingStepBudget  int // the work budget that remains in this step
}

// grantRecheck lists the subscriptions and registrations of a session that have yet to be checked
// against new rules or claims.
type grantRecheck struct {
	session.WaitingRequest       // the session, and the role under which it got these grants
	subscriptions, registrations []uint64
}

// Reviewing reports whether some sessions or grants have not been checked against the last reload
// yet.
func (w *Worker) Reviewing() bool { return w.authorization.reloadRecheck.isRunning }

// onReloaded drops the cached authorization decisions, and starts or restarts the check of all
// sessions against the reloaded configuration.
func (w *Worker) onReloaded() {
	w.authorization.cache.reset()
	w.inboxes.discardEarlyDecisions(selectAllUsers)
	w.dealer.ExpireProcedureCache()
	w.broker.ApplyPolicy()

	r := &w.authorization.reloadRecheck
	r.reloadGeneration++
	r.nextSessionSlot = 0
	if !r.isRunning {
		w.continueReloadRecheck()
	}
}

// continueReloadRecheck checks sessions and grants against the reloaded configuration until the
// budget of this step is spent, and then schedules the next step.
func (w *Worker) continueReloadRecheck() {
	r := &w.authorization.reloadRecheck
	r.remainingStepBudget = cmp.Or(w.core.Config.StepLimit, reloadRecheckStepBudget)
	for ; r.remainingStepBudget > 0; r.remainingStepBudget -= recheckCostPerCheck {
		switch {
		case len(r.pendingGrantRechecks) > 0:
			// Use the current claims: if a token renewal changed them, it has already checked the
			// grants against that change.
			r.pendingGrantRechecks[0].Claims = w.core.Credentials.ClaimsOf(r.pendingGrantRechecks[0].Slot)
			if !w.recheckNextGrant(&r.pendingGrantRechecks[0]) {
				r.pendingGrantRechecks[0] = grantRecheck{}
				r.pendingGrantRechecks = r.pendingGrantRechecks[1:]
			}
		case r.nextSessionSlot < len(w.core.Sessions.BySlot):
			w.applyReload(uint32(r.nextSessionSlot))
			r.nextSessionSlot++
		default:
			r.isRunning = false
			r.pendingGrantRechecks = nil
			return
		}
	}

	r.isRunning = true
	w.core.Timers.Add(session.Timer{DueAt: w.core.Now + 1, Kind: session.ReloadRecheckTimer})
}

// applyReload applies the last reload to a session, unless that has been done. It may end the
// session.
func (w *Worker) applyReload(slot uint32) {
	s := &w.core.Sessions.BySlot[slot]
	generation := w.authorization.reloadRecheck.reloadGeneration
	switch s.State {
	case session.StateInternal:
		s.Role = w.authorization.quotaOf(s.Realm, s.Realm.DefaultRole(), false)
	case session.StateOpening:
		x, challenged := w.logins.awaitingAuthenticate[slot]
		if (challenged && x.reloadGeneration != generation) ||
			(s.IsSuspended && w.callouts.suspendedBySlot[slot].reloadGeneration != generation) {
			w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
			w.core.AbortSession(slot, wamp.ErrUnavailable,
				"the authentication settings changed during the login; try again")
		}
	case session.StateOpen:
		if s.Role.ReloadGeneration != generation {
			w.applyReloadToOpenSession(slot)
		}
	}
}

func (w *Worker) applyReloadToOpenSession(slot uint32) {
	s := &w.core.Sessions.BySlot[slot]
	p := w.core.Config.Realms.Policy()

	previousRole := s.Role
	s.Role = w.authorization.quotaOf(s.Realm, s.Realm.Role(s.AuthRole), previousRole.IsForPages)
	previousRole.MoveSession(s.Role.Role)
	w.setCompression(slot, w.compressionOf(previousRole))

	a := grantRecheck{
		WaitingRequest: session.WaitingRequest{
			Slot:      slot,
			SessionID: s.ID,
			Role:      previousRole.Role,
			Claims:    w.core.Credentials.ClaimsOf(slot),
		},
	}
	w.revokeTestaments(&a.WaitingRequest)

	listener := w.logins.channels.listenerOf(slot)
	origin := w.core.Credentials.OriginOf(slot)
	if reason := revocationReason(p, s, listener, w.core.Sessions.Receivers[slot].AuthMethod, origin); reason != "" {
		w.endRevokedSession(slot, reason)
		return
	}

	w.core.ApplyNewRate(slot, previousRole)
	w.core.AnnounceNewLimits(slot, previousRole)

	a.registrations = w.dealer.RegistrationsOf(slot)
	if s.Role.Restricted() {
		a.subscriptions = w.broker.SubscriptionsOf(slot)
	}
	if len(a.registrations)+len(a.subscriptions) > 0 {
		r := &w.authorization.reloadRecheck
		r.pendingGrantRechecks = append(r.pendingGrantRechecks, a)
	}
}

// revocationReason returns why a session could no longer log in with its identity, or "" if it
// could.
func revocationReason(
	p *route.Policy,
	s *session.Session,
	listener string,
	method auth.MethodCode,
	origin auth.Origin,
) string {
	settings := s.Realm.CurrentAuth().On(listener)
	switch {
	case !s.Realm.Served() && p.ServesNext(s.Realm.Name):
		return "the options of realm " + wamp.Quoted(s.Realm.Name) + " have changed; join it again"
	case !s.Realm.Served():
		return "realm " + wamp.Quoted(s.Realm.Name) + " was removed from this node's configuration"
	case s.AuthSource == route.AuthRelay: // the node stops the relay if its setting changes
		return ""
	case listener == auth.ProgramListener && settings.AdmitsProgramUser(s.AuthID, s.AuthRole):
		return ""
	case listener == auth.ProgramListener:
		return "this session's role may no longer join this realm, or its authid now belongs to a configured user"
	case !p.AllowsOn(listener, s.Realm.Name, s.AuthID, s.AuthRole, s.AuthSource):
		return "this user is no longer allowed in this realm or on this listener, or its role has changed"
	case !s.Realm.CurrentAuth().AdmitsRole(s.AuthRole):
		return "this session's role may no longer join this realm"
	case s.AuthSource == route.AuthStatic && settings.HasRemovedCredential(s.AuthID, method.String(), origin):
		return "the key, certificate or authentication method of this session was removed from its user; log in with another"
	case !settings.AcceptsCertificate(origin):
		return "the CA of this session's client certificate is no longer trusted; log in with a new certificate"
	case settings.Accepts(origin):
		return ""
	case s.AuthSource == route.AuthToken:
		return "this realm no longer accepts this session's token; log in again with a new one"
	}
	return "this user can no longer log in: the realm no longer has an authenticator for its method on this listener"
}

// recheckNextGrant checks the next grant that a lists, and revokes the grant if it is no longer
// allowed. It returns false if no grant was left, or the session has ended.
func (w *Worker) recheckNextGrant(a *grantRecheck) bool {
	switch {
	case !w.core.IsSessionOpen(&a.WaitingRequest):
		return false
	case len(a.registrations) > 0:
		w.recheckRegistration(&a.WaitingRequest, a.registrations[0])
		a.registrations = a.registrations[1:]
	case len(a.subscriptions) > 0:
		w.recheckSubscription(&a.WaitingRequest, a.subscriptions[0])
		a.subscriptions = a.subscriptions[1:]
	default:
		return false
	}
	return true
}

func (w *Worker) recheckRegistration(q *session.WaitingRequest, id uint64) {
	s := &w.core.Sessions.BySlot[q.Slot]
	x, isHeld := w.dealer.ProcedureOfRegistration(q.Slot, id)
	if !isHeld || w.registrationRevocationReason(q, x.Match, x.Procedure) == "" {
		return
	}

	if s.WAMPRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation == 0 {
		w.endRevokedSession(q.Slot, "this session may no longer register "+wamp.Quoted(x.Procedure)+
			", and its client does not support registration_revocation")
		return
	}

	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
	w.dealer.RevokeRegistration(q.Slot, id, wamp.ErrNotAuthorized)
}

func (w *Worker) recheckSubscription(q *session.WaitingRequest, id uint64) {
	t, isHeld := w.broker.HeldTopic(q.Slot, id)
	switch {
	case id == session.PositionSubscriptionID:
		t.Topic = wamp.TopicPosition
	case id == session.LargeNoticeSubscriptionID:
		t.Topic = wamp.TopicLarge
	case !isHeld:
		return
	}

	if w.authorization.isGrantStillAllowed(q, auth.Subscribe, t.Match, t.Topic) {
		return
	}

	if w.core.Sessions.BySlot[q.Slot].WAMPRoles.SubscriberFeatures&wamp.FeatureSubscriptionRevocation == 0 {
		w.endRevokedSession(q.Slot, "this session may no longer subscribe to "+wamp.Quoted(t.Topic)+
			", and its client does not support subscription_revocation")
		return
	}

	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
	w.broker.RevokeGrant(q.Slot, id)
}

// refuseRevokedSubscribe fails a pending SUBSCRIBE if a reload or a recheck has forbidden it in the
// meantime. It then clears q.session, so that the request gets no second response.
func (w *Worker) refuseRevokedSubscribe(q *session.WaitingRequest, match wamp.Match, topic string, barrier uint32) {
	if !w.core.IsSessionOpen(q) || w.authorization.isGrantStillAllowed(q, auth.Subscribe, match, topic) {
		return
	}

	w.core.CountDenial(q.Slot, auth.Subscribe, match, topic, session.DeniedByRouter, revokedInFlightText)
	w.core.RemovePendingRequest(q.Slot, route.OpSubscribe, barrier)
	w.core.DenyRequestByID(q.Slot, wamp.Subscribe, q.RequestID, wamp.UnsafeBytes(topic), wamp.ErrNotAuthorized,
		revokedInFlightText)
	q.SessionID = 0
}

// registrationRevocationReason returns why a reload or a token renewal forbids a registration, or a
// REGISTER that was in flight. It returns "" if the registration is still allowed.
func (w *Worker) registrationRevocationReason(q *session.WaitingRequest, match wamp.Match, uri string) string {
	uri = wamp.PublicProcedure(uri)
	switch {
	case w.core.Sessions.BySlot[q.Slot].Realm.FindHTTPProcedure(match, uri) != nil:
		return dealer.ServedOverHTTPText
	case !w.mayRegisterAuthProcedure(q.Slot, match, uri):
		return dealer.AuthProcedureDeniedText
	case !w.authorization.isGrantStillAllowed(q, auth.Register, match, uri):
		return revokedInFlightText
	}
	return ""
}

const revokedInFlightText = "this session's permissions have changed and no longer allow this request"

// revokeTestaments discards the testaments that the session may no longer publish.
func (w *Worker) revokeTestaments(q *session.WaitingRequest) {
	w.broker.DiscardTestamentsIf(q.Slot, func(_ session.Holding, topic string) bool {
		w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerCheck
		if w.authorization.isGrantStillAllowed(q, auth.Publish, wamp.Exact, topic) {
			return false
		}
		w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
		return true
	})
}

// endRevokedSession ends a session that the configuration, its new token or a recheck no longer
// allows.
func (w *Worker) endRevokedSession(slot uint32, reason string) {
	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation *
		(1 + w.broker.HeldCount(slot) + int(w.core.Sessions.BySlot[slot].RegistrationCount))
	w.core.SetEndReason(session.End{Cause: session.EndReloaded, Text: reason})
	w.core.SendGoodbyeWithText(slot, wamp.CloseKilled, reason, session.StateAwaitingGoodbye)
	w.core.AwaitGoodbye(slot)
}
