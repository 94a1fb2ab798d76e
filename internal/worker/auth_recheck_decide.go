package worker

import (
	"fmt"
	"maps"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const readDeniedText = "the right to subscribe to this topic was withdrawn while the call was in flight"

// reportRecheck notifies the cluster loop that this worker has finished its part of
// kleeblatt.user.recheck.
func (r *grantRechecks) reportRecheck(id uint64, isComplete bool) {
	op := route.Op{Kind: route.OpRecheckFailed, Session: id}
	if isComplete {
		op.Kind = route.OpRecheckDone
	}
	r.worker.notifyTables(op)
}

// acceptGrant returns the origin of the grant for a request that has just been authorized, and
// reports the grant to the session's rechecks.
func (r *grantRechecks) acceptGrant(
	slot uint32,
	a auth.Action,
	match wamp.Match,
	m *codec.Message,
) (origin grantOrigin) {
	w := r.worker
	s := &w.sessions.sessions[slot]

	p := permission{a, match, wamp.UnsafeString(m.URI)}
	if s.role.Authorizer != nil && w.authorization.verdictOf(slot, a, match, p.uri).Silent &&
		!w.isAlwaysPermitted(a, match, m.URI) {
		origin.byAuthorizer = true
	}
	if origin.byAuthorizer && s.realm.LikeCrossbar {
		serializer := w.sessions.receivers[slot].serializer
		origin.options = string(w.transcoding.transcoder.AppendStandardOptions(nil, serializer, m, match, false))
		if origin.options == r.encodedMatchOption(match) {
			origin.options = ""
		}
	}

	r.onGranted(slot, grant{p, origin.options})
	return origin
}

// encodedMatchOption returns the options of a request that has none apart from its match policy, as
// a realm that imitates Crossbar encodes them.
func (r *grantRechecks) encodedMatchOption(match wamp.Match) string {
	transcoder := &r.worker.transcoding.transcoder
	return string(transcoder.AppendStandardOptions(nil, wamp.MsgPack, &codec.Message{}, match, false))
}

// acceptRead records a call of wamp.subscription.get_events, which depends on the right to
// subscribe until it ends.
func (r *grantRechecks) acceptRead(c *dealer.Call, subscriptionID uint64) {
	w := r.worker
	slot := uint32(c.Caller)
	s := &w.sessions.sessions[slot]
	if !s.role.Restricted() {
		return
	}
	if history := s.realm.History(subscriptionID); history != nil {
		w.authorization.grants.addRead(slot, c.ID, permission{auth.Subscribe, history.Match, history.Topic})
	} else if w.subscribers.Has(subscriptionID, broker.Slot(slot)) {
		t := w.subscriptionsByID.get(subscriptionID)
		w.authorization.grants.addRead(slot, c.ID, permission{auth.Subscribe, t.match, t.topic})
	}
}

// heldGrants returns all holdings except pending requests.
func (r *grantRechecks) heldGrants(slot uint32) (all []heldGrant) {
	w := r.worker
	add := func(x holding, p permission) {
		origin := w.authorization.grants.originOf(slot, x)
		all = append(all, heldGrant{x, grant{p, origin.options}, origin.byAuthorizer})
	}

	for _, id := range w.subscriptionsOf(slot) {
		if t, ok := w.topicOf(id); ok {
			add(holding{heldSubscription, id}, permission{auth.Subscribe, t.match, t.topic})
		}
	}
	for _, id := range w.registrationsOf(slot) {
		add(holding{heldRegistration, id}, w.registrations.get(slot, id).permission())
	}
	for _, element := range w.testaments.elements(slot) {
		add(testamentHolding(element), permission{auth.Publish, wamp.Exact, testamentTopic(element)})
	}

	reads := w.authorization.grants.readsOf(slot)
	for _, id := range slices.Sorted(maps.Keys(reads)) {
		if w.outgoingCalls.FindByID(id) != nil {
			add(holding{pendingRead, id}, reads[id])
		}
	}
	return all
}

func (r *registration) permission() permission {
	return permission{auth.Register, r.match, wamp.PublicProcedure(r.uri)}
}

// requestedGrants returns the pending requests. If the session has some, it visits those of all
// sessions.
func (r *grantRechecks) requestedGrants(slot uint32) (all []heldGrant) {
	w := r.worker
	if pending := w.proposals.bySlot[slot]; pending.subscriptions+pending.registrations == 0 {
		return nil
	}

	sessionID := w.sessions.sessions[slot].id
	add := func(q *waitingRequest, p permission) {
		if q.sessionID == sessionID {
			all = append(all,
				heldGrant{holding{kind: pendingRequest}, grant{p, q.origin.options}, q.origin.byAuthorizer})
		}
	}

	var proposalIDs []uint64
	for id, p := range w.proposals.byID {
		if slices.ContainsFunc(p.waitingRequests, func(q waitingRequest) bool { return q.sessionID == sessionID }) {
			proposalIDs = append(proposalIDs, id)
		}
	}
	slices.Sort(proposalIDs)

	for _, id := range proposalIDs {
		p := w.proposals.byID[id]
		for i := range p.waitingRequests {
			switch p.op.Kind {
			case route.OpSubscribe:
				add(&p.waitingRequests[i], permission{auth.Subscribe, p.op.Match, p.op.URI})
			case route.OpRegister:
				add(&p.waitingRequests[i], permission{auth.Register, p.op.Match, wamp.PublicProcedure(p.op.URI)})
			}
		}
	}

	w.eventRecovery.keptStarts.eachSubscribeOf(sessionID, func(s *keptStart) {
		t := w.subscriptionsByID.get(s.subscriptionID)
		add(&s.waitingRequest, permission{auth.Subscribe, t.match, t.topic})
	})
	return all
}

// decide evaluates the rules and the cached decisions. It may end the session, if a reload has
// revoked it.
func (r *grantRechecks) decide(slot uint32, g grant) recheckOutcome {
	w := r.worker
	w.applyReload(slot)
	s := &w.sessions.sessions[slot]
	if s.state != stateOpen || !s.role.Restricted() {
		return recheckAllowedByRules
	}

	switch v := w.authorization.verdictOf(slot, g.action, g.match, g.uri); {
	case v.Allowed, v.Silent && w.isAlwaysPermitted(g.action, g.match, wamp.UnsafeBytes(g.uri)):
		return recheckAllowedByRules
	case !v.Silent || !s.defersToAuthorizer(g.permission):
		return recheckDeniedByRules
	}

	key := r.cacheKey(slot, g)
	if d := w.authorization.cache.decision(w.now, &key); d != nil {
		return d.recheckOutcome()
	}
	return recheckUndecided
}

func (a *authorizerResult) recheckOutcome() recheckOutcome {
	switch {
	case a.hasFailed || a.errorURI != "":
		return recheckFailed
	case a.Allowed:
		return recheckAllowed
	}
	return recheckDenied
}

// cacheKey returns the key under which the request that led to a grant looks up its decision.
func (r *grantRechecks) cacheKey(slot uint32, g grant) crossbarAuthorizerCacheKey {
	key := r.worker.authorization.authorizerKeyOf(slot, g.permission)
	key.options = g.options
	if key.realm.LikeCrossbar && g.options == "" {
		key.options = r.encodedMatchOption(g.match)
	}
	return key
}

// callAuthorizer calls done exactly once, and never before it returns. isOutdated reports, when the
// response arrives, whether it must not be cached.
func (r *grantRechecks) callAuthorizer(slot uint32, g grant, isOutdated func() bool, done func(recheckOutcome)) {
	w := r.worker
	session := waitingRequest{slot: slot, sessionID: w.sessions.sessions[slot].id}
	authorizer := w.sessions.sessions[slot].role.Authorizer
	key := r.cacheKey(slot, g)
	call, readResult := w.authorization.authorizerCall(slot, key.claims, g.permission, g.authorizerOptions())
	call.purpose = route.ForRecheck

	w.callouts.send(call, nil, func(result *calloutResult) {
		d, isCacheable := readResult(result)
		if w.isSessionOpen(&session) {
			w.applyReload(slot)
		}
		if !w.isSessionOpen(&session) || w.sessions.sessions[slot].role.Authorizer != authorizer ||
			w.authorization.credentials.claimsOf(slot) != key.claims {
			done(recheckUndecided) // the response is about a session, an authorizer or claims that are gone
			return
		}

		if isCacheable && !isOutdated() {
			w.authorization.cache.store(w.now, key, authorizer, d)
		}

		outcome := d.recheckOutcome()
		if outcome == recheckFailed {
			r.reportFailure(key.realm.Name, authorizer, &d)
		}
		done(outcome)
	})
}

// reportFailure counts a recheck about which the authorizer has failed to decide, and logs it at a
// limited rate.
func (r *grantRechecks) reportFailure(realm string, authorizer *route.Authorizer, d *authorizerResult) {
	w := r.worker
	w.stats.RechecksFailed++
	if w.authorization.recheckLogLimiter.allow(w.now, badAuthResponseLogInterval) {
		text := fmt.Sprintf("cannot recheck the grants of sessions in realm %.100q, so they stay "+
			"and the node retries: the authorizer %.200q %s", realm, authorizer.Procedure, d.failureCause())
		w.emitEffect(Effect{Kind: FxLog, Level: 4, Text: text})
	}
}

// revoke ends the holdings that depend on a denied grant. It may end the session.
func (r *grantRechecks) revoke(slot uint32, g grant, holdings []holding, outcome recheckOutcome) {
	w := r.worker
	denier := deniedByAuthorizer
	if outcome == recheckDeniedByRules {
		denier = deniedByRules
	}
	w.countDenial(slot, g.action, g.match, g.uri, denier, "")

	if slices.Contains(holdings, holding{kind: pendingRequest}) {
		w.authorization.grants.denyRequests(slot, g)
	}

	q := waitingRequest{slot: slot, sessionID: w.sessions.sessions[slot].id, isDenied: true}
	for _, x := range slices.Concat(holdings, r.newHoldings(slot, g, holdings)) {
		hasOtherOptions := x.kind != pendingRead && w.authorization.grants.originOf(slot, x).options != g.options
		if hasOtherOptions || !w.isSessionOpen(&q) {
			continue
		}

		switch x.kind {
		case heldSubscription:
			w.recheckSubscription(&q, x.id)
		case heldRegistration:
			w.recheckRegistration(&q, x.id)
		case heldTestament:
			w.testaments.discardIf(slot, func(element string) bool {
				return testamentHolding(element) == x && testamentTopic(element) == g.uri
			})
		case pendingRead:
			if c := w.outgoingCalls.FindByID(x.id); c != nil {
				w.endCallWithError(c, wamp.ErrNotAuthorized, readDeniedText)
			}
		}
	}
}

// newHoldings returns the holdings that have come to depend on a grant since the given ones were
// listed, without a new decision: a pending request may have completed, and a subscriber may have
// begun to read past events.
func (r *grantRechecks) newHoldings(slot uint32, g grant, listed []holding) (found []holding) {
	w := r.worker
	if g.action == auth.Subscribe {
		index := w.sessions.sessions[slot].realm.Cell.Load().Broker
		if e := index.Get(topics.Key{Match: g.match, Topic: g.uri}); e != nil {
			found = append(found, holding{heldSubscription, e.ID})
		}

		reads := w.authorization.grants.readsOf(slot)
		for _, id := range slices.Sorted(maps.Keys(reads)) {
			if reads[id] == g.permission {
				found = append(found, holding{pendingRead, id})
			}
		}
	}

	if g.action == auth.Register && slices.Contains(listed, holding{kind: pendingRequest}) {
		for _, id := range w.registrationsOf(slot) {
			if w.registrations.get(slot, id).permission() == g.permission {
				found = append(found, holding{heldRegistration, id})
			}
		}
	}
	return found
}

// discardDecisions drops the cached and early decisions about the selected users, and makes the
// worker repeat the calls to authorizers that are in flight for them.
func (r *grantRechecks) discardDecisions(selects func(sessionUser) bool) {
	w := r.worker
	w.authorization.cache.discard(selects)
	r.markOutdated(selects)
	w.inboxes.discardEarlyDecisions(selects)
	for slot, x := range w.callouts.suspendedBySlot {
		if !x.isLogin && selects(w.sessions.sessions[slot].user()) {
			x.decisionsAreOutdated = true
		}
	}
}
