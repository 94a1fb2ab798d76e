package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscription is the realm, topic and match policy of a subscription id that this worker holds.
type subscription struct {
	realm *route.Realm
	topic string
	match wamp.Match
}

// parseMatch returns the match policy in Options.match, which defaults to exact. It returns false
// for an unknown policy, which is an invalid argument.
func parseMatch(o *codec.Options) (wamp.Match, bool) {
	if o.Has&codec.OptMatch == 0 {
		return wamp.Exact, true
	}
	return wamp.ParseMatch(o.Match)
}

// onSubscribe handles SUBSCRIBE. It responds at once if a session on this worker already holds the
// subscription, and otherwise proposes the subscription to the tables. Either way SUBSCRIBED
// precedes the first EVENT, because the session is added as a subscriber only when SUBSCRIBED is
// sent (PUB-11).
func (w *Worker) onSubscribe(slot uint32, m *codec.Message) {
	s := &w.sessions.sessions[slot]
	match, ok := parseMatch(&m.Options)
	if !ok {
		w.denyRequest(slot, m, wamp.ErrInvalidArgument,
			w.invalidOptionText("options.match is ", m.Options.Match, validMatchPoliciesText))
		return
	}
	if !validURI(m.URI, match, s.realm.StrictURI) {
		w.denyRequest(slot, m, wamp.ErrInvalidURI, invalidURIText(m.URI, match, s.realm.StrictURI))
		return
	}

	if _, permitted := w.authorize(slot, auth.Subscribe, match, m); !permitted {
		return
	}
	origin := w.authorization.rechecks.acceptGrant(slot, auth.Subscribe, match, m)
	w.inboxes.onSubscribe(slot, m)
	if m.Options.Has&codec.OptPresence != 0 && w.subscribePresence(slot, match, m, origin) {
		return
	}
	if match == wamp.Exact && w.subscribeSessionTopic(slot, m) {
		return
	}

	// A client repeats SUBSCRIBE to check its retained values, which must also work at the limit.
	e := s.realm.Cell.Load().Broker.Get(topics.Key{Match: match, Topic: wamp.UnsafeString(m.URI)})
	isHeld := e != nil && w.subscribers.Has(e.ID, broker.Slot(slot))
	if !isHeld && w.subscriptionCount(slot) >= s.role.Subscriptions {
		w.refuseSubscriptionLimit(slot, m)
		return
	}
	barrier, ok := parseBarrierOption(&m.Options)
	if !ok {
		w.denyRequest(slot, m, wamp.ErrInvalidArgument, w.barrierTooLongText(m.Options.Barrier))
		return
	}
	newestIntervalMillis, ok := parseNewestInterval(&m.Options)
	if !ok || (newestIntervalMillis > 0 && m.Options.Keep) {
		w.denyRequest(slot, m, wamp.ErrInvalidArgument, invalidNewestText)
		return
	}

	if isHeld && m.Options.Has&codec.OptMissing != 0 {
		w.retainedValues.onMissing(slot, e, m.Options.Missing)
	}

	// A SUBSCRIBE with get_retained is always proposed to the tables. The cluster loop responds
	// only after it has stored the retained events that this node has already acknowledged, so the
	// subscriber gets those events.
	wantsRetained := m.Options.Has&codec.OptGetRetained != 0 && m.Options.GetRetained
	keep := m.Options.Keep
	q := waitingRequest{
		slot:                 slot,
		sessionID:            s.id,
		requestID:            m.Request,
		role:                 s.role.Role,
		claims:               w.authorization.credentials.claimsOf(slot),
		origin:               origin,
		wantsRetained:        wantsRetained,
		wantsCorrections:     m.Options.Corrections,
		wantsKeep:            keep,
		newestIntervalMillis: newestIntervalMillis,
	}
	realmBarrier := defaultBarrierMillis(s.realm, &m.Options)
	hasBarrier := barrier != 0 || realmBarrier != 0
	q.needsOwnConfirmation = hasBarrier || wantsRetained
	q.startsEarly = keep && m.Options.Early && !hasBarrier
	q.earlyAwaitsNearPeers = usesNearWaits(s.realm, &m.Options)
	// A kept subscription has its own confirmation, and only this node publishes TopicDrain.
	q.awaitsNearPeers = usesNearWaits(s.realm, &m.Options) && !keep && string(m.URI) != wamp.TopicDrain

	t := subscription{s.realm, wamp.UnsafeString(m.URI), match}
	if !w.subscriptionFitsTableBudget(slot, t, e, keep, hasBarrier) {
		w.denyRequest(slot, m, wamp.ErrUnavailable, tablesFullText)
		return
	}

	workerHasSubscribers := !hasBarrier && !wantsRetained && e != nil && e.Workers&w.selfWorkerSet != 0 &&
		w.subscribers.Count(e.ID) > 0
	if workerHasSubscribers && !keep && (w.retainedReplays.find(slot, e.ID) == nil || w.mayAddPendingRequest(slot, 0)) {
		w.addSubscriber(&q, e.ID)
		return
	}

	if !w.mayAddPendingRequest(slot, barrier) {
		w.denyRequest(slot, m, wamp.ErrUnavailable, tooManyPendingText)
		return
	}
	if workerHasSubscribers && w.eventRecovery.keptSubscriptions.refCounts[e.ID] > 0 &&
		w.eventRecovery.keptSubscriptions.pendingResumes == 0 {
		w.addPendingRequest(slot, route.OpSubscribe, 0)
		w.completeSubscribe(&q, e.ID, 0)
		return
	}

	k := proposalKey{realmIndex: s.realm.Index, match: match, uri: wamp.UnsafeString(m.URI)}
	p := w.proposals.joinableProposal(k)
	needsOwnProposal := barrier != 0 || wantsRetained || keep
	if p == nil || needsOwnProposal || p.op.DefaultBarrier != realmBarrier {
		op := route.Op{
			Kind:           route.OpSubscribe,
			Realm:          s.realm.Name,
			Match:          match,
			Barrier:        barrier,
			DefaultBarrier: realmBarrier,
			Keep:           keep,
		}
		op.URI, op.Element = w.internTopic(s.realm, k, e)
		k.uri = op.URI
		p = w.openProposal(s.realm, k, op)
		w.proposeTableChange(p.op, p.proposalID)
	}

	p.waitingRequests = append(p.waitingRequests, q)
	w.addPendingRequest(slot, route.OpSubscribe, barrier)
	if !hasBarrier {
		w.proposals.recordLocalProposal(slot, p.proposalID)
	}
}

// internTopic returns the topic of a SUBSCRIBE as a string that shares its memory with the routing
// tables. If e, the topic's existing table entry, is not nil, the result is e.Topic. Otherwise
// internTopic encodes a new table element, and returns the element and the topic as a substring of
// it.
func (w *Worker) internTopic(realm *route.Realm, k proposalKey, e *topics.Entry) (topic, element string) {
	if e != nil {
		return e.Topic, ""
	}
	w.scratch.elementBuffer = wire.AppendInterest(w.scratch.elementBuffer[:0], realm.Name, k.match, k.uri)
	element = string(w.scratch.elementBuffer)
	return element[len(element)-len(k.uri):], element
}

// addSubscriber adds the session to a subscription, sends SUBSCRIBED and applies the request's
// options. A repeated SUBSCRIBE gets the same response, and the session still gets each event once
// (SUB-02).
func (w *Worker) addSubscriber(q *waitingRequest, id uint64) {
	slot := q.slot
	isFirst, added := w.subscribers.Add(id, broker.Slot(slot))
	if isFirst {
		w.near.responses.onNewInterest(id)
	}
	if q.awaitsNearPeers {
		w.near.responses.holdForSubscription(w.sessions.receivers[slot].conn, id)
	}
	if w.tail.IsActive() {
		t := w.subscriptionsByID.get(id)
		w.tail.onGranted(tail.Subscribe, slot, t.topic, t.match.String())
	}

	isSent := w.respondToSubscribe(slot, id, subscribeResponse{q.requestID, q.wantsRetained, q.isEarlyResponse})

	if added {
		w.authorization.grants.setOrigin(slot, holding{heldSubscription, id}, q.origin)
		w.resourceUsage.tableMemory.add(slot, w.subscriptionsByID.get(id).tableBytes())
		w.updateSubscriberMemoryCharge(slot)
		w.reportSubscriberChange(route.OpSubscribed, slot, id)
		w.eventRecovery.onSubscriberAdded(w.resumableSessionOf(slot), slot, id, q.wantsKeep)
	}

	w.newestSubscriptions.setInterval(slot, id, q.newestIntervalMillis)
	if q.wantsKeep {
		w.markSubscriptionKept(slot, id)
	}
	if q.wantsRetained || q.wantsCorrections {
		w.retainedValues.follow(q, id, added)
	}
	if q.wantsRetained && isSent {
		w.sendOrDeferRetained(slot, id, added)
	}
}

// respondToSubscribe sends SUBSCRIBED, or queues it behind the retained events that the
// subscription is still getting.
func (w *Worker) respondToSubscribe(slot uint32, id uint64, response subscribeResponse) (isSent bool) {
	if replay := w.retainedReplays.find(slot, id); replay != nil {
		replay.repeatedSubscribes = append(replay.repeatedSubscribes, response)
		w.addPendingRequest(slot, route.OpSubscribe, 0)
		return false
	}

	w.sendSubscribeResponse(slot, id, response)
	return true
}

func (w *Worker) sendSubscribeResponse(slot uint32, id uint64, response subscribeResponse) {
	if !response.isEarly {
		w.sendSubscribed(slot, response.requestID, id)
		return
	}

	at := len(w.arena)
	w.arena = codec.AppendEarlySubscribed(w.arena, w.sessions.receivers[slot].serializer, response.requestID, id)
	w.send(slot, at, true)
}

func (w *Worker) sendSubscribed(slot uint32, request, id uint64) {
	at := len(w.arena)
	w.arena = codec.AppendSubscribed(w.arena, w.sessions.receivers[slot].serializer, request, id)
	w.send(slot, at, true)
}

// onSubscribeApplied responds to all SUBSCRIBE requests that waited for the proposal p. If all of
// their sessions have ended, it withdraws the subscription from the tables.
func (w *Worker) onSubscribeApplied(p *proposal, in *Input) {
	if in.Err == "" && w.subscribers.Count(in.ID) == 0 {
		w.subscriptionsByID.put(in.ID,
			subscription{realm: p.realm, topic: p.subscriptionKey.uri, match: p.subscriptionKey.match})
	}

	for i := range p.waitingRequests {
		q := &p.waitingRequests[i]
		w.refuseRevokedSubscribe(q, p.subscriptionKey.match, p.subscriptionKey.uri, p.op.Barrier)
		if !w.isSessionOpen(q) {
			continue
		}
		if in.Err != "" {
			w.removePendingRequest(q.slot, route.OpSubscribe, p.op.Barrier)
			w.denyRequestByID(q.slot, wamp.Subscribe, q.requestID, wamp.UnsafeBytes(p.op.URI), in.Err,
				subscribeErrorText(route.Limit(in.Level)))
		} else {
			w.completeSubscribe(q, in.ID, p.op.Barrier)
			w.inboxes.wake(q.slot)
		}
	}

	if p.history != nil && in.Err == "" {
		w.histories.Bind(p.history, in.ID)
	}

	// The x_keep request has failed, or its session has left.
	if p.op.Keep && (in.Err != "" || w.eventRecovery.keptSubscriptions.refCounts[in.ID] == 0) {
		w.proposeKeptSubscription(route.OpRemoveKeptSubscription,
			subscription{realm: p.realm, topic: p.subscriptionKey.uri, match: p.subscriptionKey.match})
	}

	if in.Err == "" && w.subscribers.Count(in.ID) == 0 {
		w.releaseSubscription(in.ID)
	} else if in.Err != "" {
		w.withdrawInterest(p.subscriptionKey)
	}
}

func subscribeErrorText(reached route.Limit) string {
	if reached == route.LimitBarriers {
		return "too many requests on this node are waiting for other nodes (pending barriers and claims); " +
			"retry without options.x_barrier"
	}
	return ""
}

// withdrawInterest removes this worker's earlier interest in a subscription, if the request that
// was to use it has failed and no other session uses it.
func (w *Worker) withdrawInterest(k proposalKey) {
	realm := w.config.Realms.At(k.realmIndex)
	e := realm.Cell.Load().Broker.Get(topics.Key{Match: k.match, Topic: k.uri})
	if e == nil || e.Workers&w.selfWorkerSet == 0 {
		return
	}

	isInUse := w.isSubscriptionPinned(e.ID) || w.subscribers.Count(e.ID) != 0 || w.proposals.isPending(k)
	if !isInUse {
		w.proposeTableChange(route.Op{Kind: route.OpUnsubscribe, Realm: realm.Name, Match: k.match, URI: k.uri}, 0)
	}
}

// onUnsubscribe removes a subscription that the session itself holds (SUB-05, P16).
func (w *Worker) onUnsubscribe(slot uint32, m *codec.Message) {
	w.tail.beforeUnsubscribe(slot, m.ID, "by the client", "")
	wasLastSubscriber, removed := w.removeSubscriber(slot, m.ID)
	isPing := !removed && w.sessions.isPing(slot, m.ID)
	if isPing {
		w.emitEffect(heartbeatEffect(w.sessions.receivers[slot].conn, m.ID))
	} else if !removed && !w.unsubscribeSessionTopic(slot, m.ID) {
		w.failRequest(slot, wamp.Unsubscribe, m.Request, wamp.ErrNoSuchSubscription,
			w.textWithNumber("this session has no subscription ", int64(m.ID), ""))
		return
	}

	at := len(w.arena)
	w.arena = codec.AppendUnsubscribed(w.arena, w.sessions.receivers[slot].serializer, m.Request)
	w.send(slot, at, true)

	if removed {
		w.reportSubscriberChange(route.OpUnsubscribed, slot, m.ID)
	}
	if wasLastSubscriber {
		w.releaseSubscription(m.ID)
	}
}

// reportSubscriberChange notifies the cluster loop that a session has subscribed or unsubscribed,
// if the realm has subscribers to meta events.
func (w *Worker) reportSubscriberChange(kind route.OpKind, slot uint32, id uint64) {
	s := &w.sessions.sessions[slot]
	if !s.realm.Cell.Load().Watched {
		return
	}
	if t := w.subscriptionsByID.get(id); !wamp.IsReservedURI(wamp.UnsafeBytes(t.topic)) {
		w.notifyTables(route.Op{Kind: kind, Realm: s.realm.Name, Match: t.match, URI: t.topic, Session: s.id})
	}
}

func (w *Worker) onSubscriptionDropped(id uint64, wasLastSubscriber bool) {
	w.reportSubscriberChange(route.OpUnsubscribed, w.callbacks.endingSlot, id)
	w.unmarkSubscriptionKept(w.callbacks.endingSlot, id)
	w.eventRecovery.onSubscriberRemoved(nil, w.callbacks.endingSlot, id)
	if wasLastSubscriber {
		w.releaseSubscription(id)
	}
}

// releaseSubscription notifies the tables that no session on this worker holds the subscription any
// more. It sends nothing while a new SUBSCRIBE to the same subscription is pending, because the
// notification would remove the new subscriber's interest. In that case onSubscribeApplied checks
// again later.
func (w *Worker) releaseSubscription(id uint64) {
	if w.isSubscriptionPinned(id) {
		return // the subscription is still needed, because it is kept or a history records its events
	}

	t := w.subscriptionsByID.get(id)
	w.subscriptionsByID.remove(id)
	if w.proposals.isPending(proposalKey{t.realm.Index, t.match, t.topic}) {
		return
	}
	w.proposeTableChange(route.Op{Kind: route.OpUnsubscribe, Realm: t.realm.Name, Match: t.match, URI: t.topic}, 0)
}
