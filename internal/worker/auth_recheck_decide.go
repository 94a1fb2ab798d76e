package worker

import (
	"fmt"
	"maps"
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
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
	r.worker.core.NotifyTables(op)
}

// acceptGrant returns the origin of the grant for a request that has just been authorized, and
// reports the grant to the session's rechecks.
func (r *grantRechecks) acceptGrant(
	slot uint32,
	a auth.Action,
	match wamp.Match,
	m *codec.Message,
) (origin session.GrantOrigin) {
	w := r.worker
	s := &w.core.Sessions.BySlot[slot]

	p := session.Permission{Action: a, Match: match, URI: wamp.UnsafeString(m.URI)}
	if s.Role.Authorizer != nil && w.authorization.verdictOf(slot, a, match, p.URI).Silent &&
		!w.isAlwaysPermitted(a, match, m.URI) {
		origin.ByAuthorizer = true
	}
	if origin.ByAuthorizer && s.Realm.LikeCrossbar {
		serializer := w.core.Sessions.Receivers[slot].Serializer
		origin.Options = string(w.core.Transcoding.Transcoder.AppendStandardOptions(nil, serializer, m, match, false))
		if origin.Options == r.encodedMatchOption(match) {
			origin.Options = ""
		}
	}

	r.onGranted(slot, session.Grant{Permission: p, Options: origin.Options})
	return origin
}

// encodedMatchOption returns the options of a request that has none apart from its match policy, as
// a realm that imitates Crossbar encodes them.
func (r *grantRechecks) encodedMatchOption(match wamp.Match) string {
	transcoder := &r.worker.core.Transcoding.Transcoder
	return string(transcoder.AppendStandardOptions(nil, wamp.MsgPack, &codec.Message{}, match, false))
}

// acceptRead records a call of wamp.subscription.get_events, which depends on the right to
// subscribe until it ends.
func (r *grantRechecks) acceptRead(slot uint32, callID uint64, subscriptionID uint64) {
	w := r.worker
	s := &w.core.Sessions.BySlot[slot]
	if !s.Role.Restricted() {
		return
	}
	if history := s.Realm.History(subscriptionID); history != nil {
		w.authorization.grants.addRead(slot, callID,
			session.Permission{Action: auth.Subscribe, Match: history.Match, URI: history.Topic})
	} else if w.broker.Holds(s.ID, subscriptionID) {
		w.authorization.grants.addRead(slot, callID, w.broker.PermissionOfSubscription(subscriptionID))
	}
}

// heldGrants returns all holdings except pending requests.
func (r *grantRechecks) heldGrants(slot uint32) (all []session.HeldGrant) {
	w := r.worker
	add := func(x session.Holding, p session.Permission) {
		origin := w.authorization.grants.originOf(slot, x)
		all = append(all, session.HeldGrant{
			Holding:      x,
			Grant:        session.Grant{Permission: p, Options: origin.Options},
			ByAuthorizer: origin.ByAuthorizer,
		})
	}

	for _, id := range w.broker.SubscriptionsOf(slot) {
		if w.broker.HasSubscription(id) {
			add(session.Holding{Kind: session.HeldSubscription, ID: id}, w.broker.PermissionOfSubscription(id))
		}
	}
	for _, id := range w.dealer.RegistrationsOf(slot) {
		add(session.Holding{Kind: session.HeldRegistration, ID: id}, w.dealer.PermissionOfRegistration(slot, id))
	}
	w.broker.EachTestament(slot, func(x session.Holding, topic string) {
		add(x, session.Permission{Action: auth.Publish, Match: wamp.Exact, URI: topic})
	})

	reads := w.authorization.grants.readsOf(slot)
	for _, id := range slices.Sorted(maps.Keys(reads)) {
		if w.dealer.IsCallPending(id) {
			add(session.Holding{Kind: session.PendingRead, ID: id}, reads[id])
		}
	}
	return all
}

// requestedGrants returns the pending requests. If the session has some, it visits those of all
// sessions.
func (r *grantRechecks) requestedGrants(slot uint32) (all []session.HeldGrant) {
	w := r.worker
	if pending := w.core.Proposals.BySlot[slot]; pending.Subscriptions+pending.Registrations == 0 {
		return nil
	}

	sessionID := w.core.Sessions.BySlot[slot].ID
	add := func(q *session.WaitingRequest, p session.Permission) {
		if q.SessionID == sessionID {
			all = append(all,
				session.HeldGrant{
					Holding:      session.Holding{Kind: session.PendingRequest},
					Grant:        session.Grant{Permission: p, Options: q.Origin.Options},
					ByAuthorizer: q.Origin.ByAuthorizer,
				})
		}
	}

	var proposalIDs []uint64
	for id, p := range w.core.Proposals.ByID {
		if slices.ContainsFunc(p.WaitingRequests, func(q session.WaitingRequest) bool {
			return q.SessionID == sessionID
		}) {
			proposalIDs = append(proposalIDs, id)
		}
	}
	slices.Sort(proposalIDs)

	for _, id := range proposalIDs {
		p := w.core.Proposals.ByID[id]
		for i := range p.WaitingRequests {
			switch p.Op.Kind {
			case route.OpSubscribe:
				add(&p.WaitingRequests[i], session.Permission{Action: auth.Subscribe, Match: p.Op.Match, URI: p.Op.URI})
			case route.OpRegister:
				add(&p.WaitingRequests[i],
					session.Permission{Action: auth.Register, Match: p.Op.Match, URI: wamp.PublicProcedure(p.Op.URI)})
			}
		}
	}

	w.broker.EachStartingSubscribe(sessionID, add)
	return all
}

// decide evaluates the rules and the cached decisions. It may end the session, if a reload has
// revoked it.
func (r *grantRechecks) decide(slot uint32, g session.Grant) recheckOutcome {
	w := r.worker
	w.applyReload(slot)
	s := &w.core.Sessions.BySlot[slot]
	if s.State != session.StateOpen || !s.Role.Restricted() {
		return recheckAllowedByRules
	}

	switch v := w.authorization.verdictOf(slot, g.Action, g.Match, g.URI); {
	case v.Allowed, v.Silent && w.isAlwaysPermitted(g.Action, g.Match, wamp.UnsafeBytes(g.URI)):
		return recheckAllowedByRules
	case !v.Silent || !s.DefersToAuthorizer(g.Permission):
		return recheckDeniedByRules
	}

	key := r.cacheKey(slot, g)
	if d := w.authorization.cache.decision(w.core.Now, &key); d != nil {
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
func (r *grantRechecks) cacheKey(slot uint32, g session.Grant) crossbarAuthorizerCacheKey {
	key := r.worker.authorization.authorizerKeyOf(slot, g.Permission)
	key.options = g.Options
	if key.realm.LikeCrossbar && g.Options == "" {
		key.options = r.encodedMatchOption(g.Match)
	}
	return key
}

// callAuthorizer calls done exactly once, and never before it returns. isOutdated reports, when the
// response arrives, whether it must not be cached.
func (r *grantRechecks) callAuthorizer(
	slot uint32,
	g session.Grant,
	isOutdated func() bool,
	done func(recheckOutcome),
) {
	w := r.worker
	session := session.WaitingRequest{Slot: slot, SessionID: w.core.Sessions.BySlot[slot].ID}
	authorizer := w.core.Sessions.BySlot[slot].Role.Authorizer
	key := r.cacheKey(slot, g)
	call, readResult := w.authorization.authorizerCall(slot, key.claims, g.Permission, g.AuthorizerOptions())
	call.purpose = route.ForRecheck

	w.callouts.send(call, nil, func(result *calloutResult) {
		d, isCacheable := readResult(result)
		if w.core.IsSessionOpen(&session) {
			w.applyReload(slot)
		}
		if !w.core.IsSessionOpen(&session) || w.core.Sessions.BySlot[slot].Role.Authorizer != authorizer ||
			w.core.Credentials.ClaimsOf(slot) != key.claims {
			done(recheckUndecided) // the response is about a session, an authorizer or claims that are gone
			return
		}

		if isCacheable && !isOutdated() {
			w.authorization.cache.store(w.core.Now, key, authorizer, d)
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
	w.core.Stats.RechecksFailed++
	if w.authorization.recheckLogLimiter.Allow(w.core.Now, badAuthResponseLogInterval) {
		text := fmt.Sprintf("cannot recheck the grants of sessions in realm %.100q, so they stay "+
			"and the node retries: the authorizer %.200q %s", realm, authorizer.Procedure, d.failureCause())
		w.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
	}
}

// revoke ends the holdings that depend on a denied grant. It may end the session.
func (r *grantRechecks) revoke(slot uint32, g session.Grant, holdings []session.Holding, outcome recheckOutcome) {
	w := r.worker
	denier := session.DeniedByAuthorizer
	if outcome == recheckDeniedByRules {
		denier = session.DeniedByRules
	}
	w.core.CountDenial(slot, g.Action, g.Match, g.URI, denier, "")

	if slices.Contains(holdings, session.Holding{Kind: session.PendingRequest}) {
		w.authorization.grants.denyRequests(slot, g)
	}

	q := session.WaitingRequest{Slot: slot, SessionID: w.core.Sessions.BySlot[slot].ID, IsDenied: true}
	for _, x := range slices.Concat(holdings, r.newHoldings(slot, g, holdings)) {
		hasOtherOptions := x.Kind != session.PendingRead &&
			w.authorization.grants.originOf(slot, x).Options != g.Options
		if hasOtherOptions || !w.core.IsSessionOpen(&q) {
			continue
		}

		switch x.Kind {
		case session.HeldSubscription:
			w.recheckSubscription(&q, x.ID)
		case session.HeldRegistration:
			w.recheckRegistration(&q, x.ID)
		case session.HeldTestament:
			w.broker.DiscardTestamentsIf(slot, func(h session.Holding, topic string) bool {
				return h == x && topic == g.URI
			})
		case session.PendingRead:
			w.dealer.FailCall(x.ID, wamp.ErrNotAuthorized, readDeniedText)
		}
	}
}

// newHoldings returns the holdings that have come to depend on a grant since the given ones were
// listed, without a new decision: a pending request may have completed, and a subscriber may have
// begun to read past events.
func (r *grantRechecks) newHoldings(slot uint32, g session.Grant, listed []session.Holding) (found []session.Holding) {
	w := r.worker
	if g.Action == auth.Subscribe {
		index := w.core.Sessions.BySlot[slot].Realm.Cell.Load().Broker
		if e := index.Get(topics.Key{Match: g.Match, Topic: g.URI}); e != nil {
			found = append(found, session.Holding{Kind: session.HeldSubscription, ID: e.ID})
		}

		reads := w.authorization.grants.readsOf(slot)
		for _, id := range slices.Sorted(maps.Keys(reads)) {
			if reads[id] == g.Permission {
				found = append(found, session.Holding{Kind: session.PendingRead, ID: id})
			}
		}
	}

	if g.Action == auth.Register && slices.Contains(listed, session.Holding{Kind: session.PendingRequest}) {
		for _, id := range w.dealer.RegistrationsOf(slot) {
			if w.dealer.PermissionOfRegistration(slot, id) == g.Permission {
				found = append(found, session.Holding{Kind: session.HeldRegistration, ID: id})
			}
		}
	}
	return found
}

// discardDecisions drops the cached and early decisions about the selected users, and makes the
// worker repeat the calls to authorizers that are in flight for them.
func (r *grantRechecks) discardDecisions(selects func(session.User) bool) {
	w := r.worker
	w.authorization.cache.discard(selects)
	r.markOutdated(selects)
	w.inboxes.discardEarlyDecisions(selects)
	for slot, x := range w.callouts.suspendedBySlot {
		if !x.isLogin && selects(w.core.Sessions.BySlot[slot].User()) {
			x.decisionsAreOutdated = true
		}
	}
}
