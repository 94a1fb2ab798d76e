package worker

import (
	"cmp"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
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
	// the check after a reload is in progress, and a reloadRecheckTimer is set for its next step
	isRunning            bool
	nextSessionSlot      int // the slot to review next
	pendingGrantRechecks []grantRecheck
	remainingStepBudget  int // the work budget that remains in this step
}

// grantRecheck lists the subscriptions and registrations of a session that have yet to be checked
// against new rules or claims.
type grantRecheck struct {
	waitingRequest               // the session, and the role under which it got these grants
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
	w.procedureCache.dropHTTPProcedures()
	w.topicMatchCache.clear() // a realm that the reload has removed and added again may accept different URIs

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
	r.remainingStepBudget = cmp.Or(w.config.StepLimit, reloadRecheckStepBudget)
	for ; r.remainingStepBudget > 0; r.remainingStepBudget -= recheckCostPerCheck {
		switch {
		case len(r.pendingGrantRechecks) > 0:
			// Use the current claims: if a token renewal changed them, it has already checked the
			// grants against that change.
			r.pendingGrantRechecks[0].claims = w.authorization.credentials.claimsOf(r.pendingGrantRechecks[0].slot)
			if !w.recheckNextGrant(&r.pendingGrantRechecks[0]) {
				r.pendingGrantRechecks[0] = grantRecheck{}
				r.pendingGrantRechecks = r.pendingGrantRechecks[1:]
			}
		case r.nextSessionSlot < len(w.sessions.sessions):
			w.applyReload(uint32(r.nextSessionSlot))
			r.nextSessionSlot++
		default:
			r.isRunning = false
			r.pendingGrantRechecks = nil
			return
		}
	}

	r.isRunning = true
	w.timers.add(timer{dueAt: w.now + 1, kind: reloadRecheckTimer})
}

// applyReload applies the last reload to a session, unless that has been done. It may end the
// session.
func (w *Worker) applyReload(slot uint32) {
	s := &w.sessions.sessions[slot]
	generation := w.authorization.reloadRecheck.reloadGeneration
	switch s.state {
	case stateInternal:
		s.role = w.authorization.quotaOf(s.realm, s.realm.DefaultRole(), false)
	case stateOpening:
		x, challenged := w.logins.awaitingAuthenticate[slot]
		if (challenged && x.reloadGeneration != generation) ||
			(s.isSuspended && w.callouts.suspendedBySlot[slot].reloadGeneration != generation) {
			w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
			w.abortSession(slot, wamp.ErrUnavailable, "the authentication settings changed during the login; try again")
		}
	case stateOpen:
		if s.role.reloadGeneration != generation {
			w.applyReloadToOpenSession(slot)
		}
	}
}

func (w *Worker) applyReloadToOpenSession(slot uint32) {
	s := &w.sessions.sessions[slot]
	p := w.config.Realms.Policy()

	previousRole := s.role
	s.role = w.authorization.quotaOf(s.realm, s.realm.Role(s.authRole), previousRole.isForPages)
	previousRole.MoveSession(s.role.Role)
	w.setCompression(slot, w.compressionOf(previousRole))

	a := grantRecheck{
		waitingRequest: waitingRequest{
			slot:      slot,
			sessionID: s.id,
			role:      previousRole.Role,
			claims:    w.authorization.credentials.claimsOf(slot),
		},
	}
	w.revokeTestaments(&a.waitingRequest)

	listener := w.logins.channels.listenerOf(slot)
	origin := w.authorization.credentials.originOf(slot)
	if reason := revocationReason(p, s, listener, w.sessions.receivers[slot].authMethod, origin); reason != "" {
		w.endRevokedSession(slot, reason)
		return
	}

	w.applyNewRate(slot, previousRole)
	w.announceNewLimits(slot, previousRole)

	a.registrations = w.registrationsOf(slot)
	if s.role.Restricted() {
		a.subscriptions = w.subscriptionsOf(slot)
	}
	if len(a.registrations)+len(a.subscriptions) > 0 {
		r := &w.authorization.reloadRecheck
		r.pendingGrantRechecks = append(r.pendingGrantRechecks, a)
	}
}

// revocationReason returns why a session could no longer log in with its identity, or "" if it
// could.
func revocationReason(p *route.Policy, s *session, listener string, method auth.MethodCode, origin auth.Origin) string {
	settings := s.realm.CurrentAuth().On(listener)
	switch {
	case !s.realm.Served() && p.ServesNext(s.realm.Name):
		return "the options of realm " + wamp.Quoted(s.realm.Name) + " have changed; join it again"
	case !s.realm.Served():
		return "realm " + wamp.Quoted(s.realm.Name) + " was removed from this node's configuration"
	case s.authSource == route.AuthRelay: // the node stops the relay if its setting changes
		return ""
	case listener == auth.ProgramListener && settings.AdmitsProgramUser(s.authID, s.authRole):
		return ""
	case listener == auth.ProgramListener:
		return "this session's role may no longer join this realm, or its authid now belongs to a configured user"
	case !p.AllowsOn(listener, s.realm.Name, s.authID, s.authRole, s.authSource):
		return "this user is no longer allowed in this realm or on this listener, or its role has changed"
	case !s.realm.CurrentAuth().AdmitsRole(s.authRole):
		return "this session's role may no longer join this realm"
	case s.authSource == route.AuthStatic && settings.HasRemovedCredential(s.authID, method.String(), origin):
		return "the key, certificate or authentication method of this session was removed from its user; log in with another"
	case !settings.AcceptsCertificate(origin):
		return "the CA of this session's client certificate is no longer trusted; log in with a new certificate"
	case settings.Accepts(origin):
		return ""
	case s.authSource == route.AuthToken:
		return "this realm no longer accepts this session's token; log in again with a new one"
	}
	return "this user can no longer log in: the realm no longer has an authenticator for its method on this listener"
}

func (w *Worker) registrationsOf(slot uint32) (ids []uint64) {
	first := w.sessions.sessions[slot].firstRegistrationIndex
	for at := first; at != 0; at = w.registrations.byIndex[at].nextIndexInSession {
		ids = append(ids, w.registrations.byIndex[at].id)
	}
	return ids
}

// subscriptionsOf returns the ids of a session's subscriptions, including its presence
// subscriptions and those to the router's topics for positions and large-message notices.
func (w *Worker) subscriptionsOf(slot uint32) (ids []uint64) {
	w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
		ids = append(ids, id)
		return true
	})

	for _, m := range w.presence.sortedMemberships(slot) {
		ids = append(ids, m.room.subscriptionID)
	}

	if w.sessions.sessions[slot].wantsLargeMessageNotice {
		ids = append(ids, largeNoticeSubscriptionID)
	}
	// The position subscription comes last, because ending it releases the events held back for the
	// other subscriptions.
	if w.resumableSessionOf(slot) != nil {
		ids = append(ids, positionSubscriptionID)
	}
	return ids
}

// recheckNextGrant checks the next grant that a lists, and revokes the grant if it is no longer
// allowed. It returns false if no grant was left, or the session has ended.
func (w *Worker) recheckNextGrant(a *grantRecheck) bool {
	switch {
	case !w.isSessionOpen(&a.waitingRequest):
		return false
	case len(a.registrations) > 0:
		w.recheckRegistration(&a.waitingRequest, a.registrations[0])
		a.registrations = a.registrations[1:]
	case len(a.subscriptions) > 0:
		w.recheckSubscription(&a.waitingRequest, a.subscriptions[0])
		a.subscriptions = a.subscriptions[1:]
	default:
		return false
	}
	return true
}

func (w *Worker) recheckRegistration(q *waitingRequest, id uint64) {
	s := &w.sessions.sessions[q.slot]
	x := w.registrations.get(q.slot, id)
	if x == nil || w.registrationRevocationReason(q, x.match, x.uri) == "" {
		return
	}

	if s.wampRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation == 0 {
		w.endRevokedSession(q.slot, "this session may no longer register "+wamp.Quoted(x.uri)+
			", and its client does not support registration_revocation")
		return
	}

	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
	w.unregister(q.slot, x)
	w.sendRegistrationRevoked(q.slot, id, wamp.ErrNotAuthorized)
}

func (w *Worker) recheckSubscription(q *waitingRequest, id uint64) {
	t, _ := w.topicOf(id)
	switch {
	case id == positionSubscriptionID:
		t.topic = wamp.TopicPosition
	case id == largeNoticeSubscriptionID:
		t.topic = wamp.TopicLarge
	case !w.subscribers.Has(id, broker.Slot(q.slot)) && !w.presence.hasMembership(q.slot, id):
		return
	}

	if w.authorization.isGrantStillAllowed(q, auth.Subscribe, t.match, t.topic) {
		return
	}

	if w.sessions.sessions[q.slot].wampRoles.SubscriberFeatures&wamp.FeatureSubscriptionRevocation == 0 {
		w.endRevokedSession(q.slot, "this session may no longer subscribe to "+wamp.Quoted(t.topic)+
			", and its client does not support subscription_revocation")
		return
	}

	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
	w.tail.beforeUnsubscribe(q.slot, id, "revoked by a recheck or reload", wamp.ErrNotAuthorized)
	if w.unsubscribeSessionTopic(q.slot, id) {
		w.sendSubscriptionRevoked(q.slot, id, wamp.ErrNotAuthorized)
		return
	}
	w.revokeSubscription(q.slot, id, wamp.ErrNotAuthorized)
}

// refuseRevokedSubscribe fails a pending SUBSCRIBE if a reload or a recheck has forbidden it in the
// meantime. It then clears q.session, so that the request gets no second response.
func (w *Worker) refuseRevokedSubscribe(q *waitingRequest, match wamp.Match, topic string, barrier uint32) {
	if !w.isSessionOpen(q) || w.authorization.isGrantStillAllowed(q, auth.Subscribe, match, topic) {
		return
	}

	w.countDenial(q.slot, auth.Subscribe, match, topic, deniedByRouter, revokedInFlightText)
	w.removePendingRequest(q.slot, route.OpSubscribe, barrier)
	w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(topic), wamp.ErrNotAuthorized,
		revokedInFlightText)
	q.sessionID = 0
}

// registrationRevocationReason returns why a reload or a token renewal forbids a registration, or a
// REGISTER that was in flight. It returns "" if the registration is still allowed.
func (w *Worker) registrationRevocationReason(q *waitingRequest, match wamp.Match, uri string) string {
	uri = wamp.PublicProcedure(uri)
	switch {
	case w.sessions.sessions[q.slot].realm.FindHTTPProcedure(match, uri) != nil:
		return servedOverHTTPText
	case !w.mayRegisterAuthProcedure(q.slot, match, uri):
		return authProcedureDeniedText
	case !w.authorization.isGrantStillAllowed(q, auth.Register, match, uri):
		return revokedInFlightText
	}
	return ""
}

const revokedInFlightText = "this session's permissions have changed and no longer allow this request"

// revokeTestaments discards the testaments that the session may no longer publish.
func (w *Worker) revokeTestaments(q *waitingRequest) {
	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerCheck * w.testaments.count(q.slot)
	w.testaments.discardIf(q.slot, func(element string) bool {
		if w.authorization.isGrantStillAllowed(q, auth.Publish, wamp.Exact, testamentTopic(element)) {
			return false
		}
		w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation
		return true
	})
}

func testamentHolding(element string) holding {
	e, _ := wire.ParseElement(element)
	return holding{heldTestament, e.TestamentSortKey}
}

func testamentTopic(element string) string {
	e, _ := wire.ParseElement(element)
	var f wire.Frame
	if err := f.Parse(wamp.UnsafeBytes(e.Frame)); err != nil {
		panic("worker: cannot parse a testament that this worker wrote: " + err.Error())
	}
	return wamp.UnsafeString(f.URI)
}

// endRevokedSession ends a session that the configuration, its new token or a recheck no longer
// allows.
func (w *Worker) endRevokedSession(slot uint32, reason string) {
	w.authorization.reloadRecheck.remainingStepBudget -= recheckCostPerRevocation *
		(1 + w.subscribers.Held(broker.Slot(slot)) + int(w.sessions.sessions[slot].registrationCount))
	w.setEndReason(End{Cause: EndReloaded, Text: reason})
	w.sendGoodbyeWithText(slot, wamp.CloseKilled, reason, stateAwaitingGoodbye)
	w.awaitGoodbye(slot)
}
