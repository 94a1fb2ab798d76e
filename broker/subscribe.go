package broker

import (
	"kleeblatt/broker/history"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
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

// OnSubscribe handles SUBSCRIBE. It responds at once if a session on this worker already holds the
// subscription, and otherwise proposes the subscription to the tables. Either way SUBSCRIBED
// precedes the first EVENT, because the session is added as a subscriber only when SUBSCRIBED is
// sent (PUB-11).
func (b *Broker) OnSubscribe(slot uint32, m *codec.Message) {
	s := &b.core.Sessions.BySlot[slot]
	match, ok := session.ParseMatch(&m.Options)
	if !ok {
		b.core.DenyRequest(slot, m, wamp.ErrInvalidArgument,
			b.core.InvalidOptionText("options.match is ", m.Options.Match, session.ValidMatchPoliciesText))
		return
	}
	if !session.ValidURI(m.URI, match, s.Realm.StrictURI) {
		b.core.DenyRequest(slot, m, wamp.ErrInvalidURI, session.InvalidURIText(m.URI, match, s.Realm.StrictURI))
		return
	}

	if _, permitted := b.host.Authorize(slot, auth.Subscribe, match, m); !permitted {
		return
	}
	origin := b.host.AcceptGrant(slot, auth.Subscribe, match, m)
	s.OnSubscribe(m)
	if m.Options.Has&codec.OptPresence != 0 && b.presence.subscribePresence(slot, match, m, origin) {
		return
	}
	if match == wamp.Exact && b.subscribeSessionTopic(slot, m) {
		return
	}

	// A client repeats SUBSCRIBE to check its retained values, which must also work at the limit.
	e := s.Realm.Cell.Load().Broker.Get(topics.Key{Match: match, Topic: wamp.UnsafeString(m.URI)})
	isHeld := e != nil && b.subscribers.Has(e.ID, Slot(slot))
	if !isHeld && b.subscriptionCount(slot) >= s.Role.Subscriptions {
		b.refuseSubscriptionLimit(slot, m)
		return
	}
	barrier, ok := session.ParseBarrierOption(&m.Options)
	if !ok {
		b.core.DenyRequest(slot, m, wamp.ErrInvalidArgument, b.core.BarrierTooLongText(m.Options.Barrier))
		return
	}
	newestIntervalMillis, ok := parseNewestInterval(&m.Options)
	if !ok || (newestIntervalMillis > 0 && m.Options.Keep) {
		b.core.DenyRequest(slot, m, wamp.ErrInvalidArgument, session.InvalidNewestText)
		return
	}

	if isHeld && m.Options.Has&codec.OptMissing != 0 {
		b.retainedValues.onMissing(slot, e, m.Options.Missing)
	}

	// A SUBSCRIBE with get_retained is always proposed to the tables. The cluster loop responds
	// only after it has stored the retained events that this node has already acknowledged, so the
	// subscriber gets those events.
	wantsRetained := m.Options.Has&codec.OptGetRetained != 0 && m.Options.GetRetained
	keep := m.Options.Keep
	q := session.WaitingRequest{
		Slot:                 slot,
		SessionID:            s.ID,
		RequestID:            m.Request,
		Role:                 s.Role.Role,
		Claims:               b.core.Credentials.ClaimsOf(slot),
		Origin:               origin,
		WantsRetained:        wantsRetained,
		WantsCorrections:     m.Options.Corrections,
		WantsKeep:            keep,
		NewestIntervalMillis: newestIntervalMillis,
	}
	realmBarrier := session.DefaultBarrierMillis(s.Realm, &m.Options)
	hasBarrier := barrier != 0 || realmBarrier != 0
	q.NeedsOwnConfirmation = hasBarrier || wantsRetained
	q.StartsEarly = keep && m.Options.Early && !hasBarrier
	q.EarlyAwaitsNearPeers = session.UsesNearWaits(s.Realm, &m.Options)
	// A kept subscription has its own confirmation, and only this node publishes TopicDrain.
	q.AwaitsNearPeers = session.UsesNearWaits(s.Realm, &m.Options) && !keep && string(m.URI) != wamp.TopicDrain

	t := subscription{s.Realm, wamp.UnsafeString(m.URI), match}
	if !b.subscriptionFitsTableBudget(slot, t, e, keep, hasBarrier) {
		b.core.DenyRequest(slot, m, wamp.ErrUnavailable, session.TablesFullText)
		return
	}

	workerHasSubscribers := !hasBarrier && !wantsRetained && e != nil && e.Workers&b.core.SelfWorkerSet != 0 &&
		b.subscribers.Count(e.ID) > 0
	if workerHasSubscribers && !keep &&
		(b.retainedReplays.find(slot, e.ID) == nil || b.core.MayAddPendingRequest(slot, 0)) {
		b.addSubscriber(&q, e.ID)
		return
	}

	if !b.core.MayAddPendingRequest(slot, barrier) {
		b.core.DenyRequest(slot, m, wamp.ErrUnavailable, session.TooManyPendingText)
		return
	}
	if workerHasSubscribers && b.eventRecovery.keptSubscriptions.refCounts[e.ID] > 0 &&
		b.eventRecovery.keptSubscriptions.pendingResumes == 0 {
		b.core.AddPendingRequest(slot, route.OpSubscribe, 0)
		b.completeSubscribe(&q, e.ID, 0)
		return
	}

	k := session.ProposalKey{RealmIndex: s.Realm.Index, Match: match, URI: wamp.UnsafeString(m.URI)}
	p := b.core.Proposals.JoinableProposal(k)
	needsOwnProposal := barrier != 0 || wantsRetained || keep
	if p == nil || needsOwnProposal || p.Op.DefaultBarrier != realmBarrier {
		op := route.Op{
			Kind:           route.OpSubscribe,
			Realm:          s.Realm.Name,
			Match:          match,
			Barrier:        barrier,
			DefaultBarrier: realmBarrier,
			Keep:           keep,
		}
		op.URI, op.Element = b.internTopic(s.Realm, k, e)
		k.URI = op.URI
		p = b.core.OpenProposal(s.Realm, k, op)
		b.core.ProposeTableChange(p.Op, p.ProposalID)
	}

	p.WaitingRequests = append(p.WaitingRequests, q)
	b.core.AddPendingRequest(slot, route.OpSubscribe, barrier)
	if !hasBarrier {
		b.core.Proposals.RecordLocalProposal(slot, p.ProposalID)
	}
}

// internTopic returns the topic of a SUBSCRIBE as a string that shares its memory with the routing
// tables. If e, the topic's existing table entry, is not nil, the result is e.Topic. Otherwise
// internTopic encodes a new table element, and returns the element and the topic as a substring of
// it.
func (b *Broker) internTopic(realm *route.Realm, k session.ProposalKey, e *topics.Entry) (topic, element string) {
	if e != nil {
		return e.Topic, ""
	}
	b.core.Scratch.ElementBuffer = wire.AppendInterest(b.core.Scratch.ElementBuffer[:0], realm.Name, k.Match, k.URI)
	element = string(b.core.Scratch.ElementBuffer)
	return element[len(element)-len(k.URI):], element
}

// addSubscriber adds the session to a subscription, sends SUBSCRIBED and applies the request's
// options. A repeated SUBSCRIBE gets the same response, and the session still gets each event once
// (SUB-02).
func (b *Broker) addSubscriber(q *session.WaitingRequest, id uint64) {
	slot := q.Slot
	isFirst, added := b.subscribers.Add(id, Slot(slot))
	if isFirst {
		b.core.Near.Responses.OnNewInterest(id)
	}
	if q.AwaitsNearPeers {
		b.core.Near.Responses.HoldForSubscription(b.core.Sessions.Receivers[slot].Conn, id)
	}
	if b.core.Tail.IsActive() {
		t := b.subscriptionsByID.get(id)
		b.core.Tail.OnGranted(tail.Subscribe, slot, t.topic, t.match.String())
	}

	isSent := b.respondToSubscribe(slot, id, subscribeResponse{q.RequestID, q.WantsRetained, q.IsEarlyResponse})

	if added {
		b.host.RecordGrant(slot, session.Holding{Kind: session.HeldSubscription, ID: id}, q.Origin)
		b.core.ResourceUsage.TableMemory.Add(slot, b.subscriptionsByID.get(id).tableBytes())
		b.UpdateSubscriberMemoryCharge(slot)
		b.reportSubscriberChange(route.OpSubscribed, slot, id)
		b.eventRecovery.onSubscriberAdded(b.core.Now, b.resumableSessionOf(slot), slot, id, q.WantsKeep)
	}

	b.newestSubscriptions.setInterval(slot, id, q.NewestIntervalMillis)
	if q.WantsKeep {
		b.eventRecovery.keptSubscriptions.markSubscriptionKept(slot, id)
	}
	if q.WantsRetained || q.WantsCorrections {
		b.recordPastRead(slot, id)
		b.retainedValues.follow(q, id, added)
	}
	if q.WantsRetained && isSent {
		b.sendOrDeferRetained(slot, id, added)
	}
}

// respondToSubscribe sends SUBSCRIBED, or queues it behind the retained events that the
// subscription is still getting.
func (b *Broker) respondToSubscribe(slot uint32, id uint64, response subscribeResponse) (isSent bool) {
	if replay := b.retainedReplays.find(slot, id); replay != nil {
		replay.repeatedSubscribes = append(replay.repeatedSubscribes, response)
		b.core.AddPendingRequest(slot, route.OpSubscribe, 0)
		return false
	}

	b.sendSubscribeResponse(slot, id, response)
	return true
}

func (b *Broker) sendSubscribeResponse(slot uint32, id uint64, response subscribeResponse) {
	if !response.isEarly {
		b.sendSubscribed(slot, response.requestID, id)
		return
	}

	at := len(b.core.Arena)
	b.core.Arena = codec.AppendEarlySubscribed(b.core.Arena, b.core.Sessions.Receivers[slot].Serializer,
		response.requestID, id)
	b.core.Send(slot, at, true)
}

func (b *Broker) sendSubscribed(slot uint32, request, id uint64) {
	at := len(b.core.Arena)
	b.core.Arena = codec.AppendSubscribed(b.core.Arena, b.core.Sessions.Receivers[slot].Serializer, request, id)
	b.core.Send(slot, at, true)
}

// onSubscribeApplied responds to all SUBSCRIBE requests that waited for the proposal p. If all of
// their sessions have ended, it withdraws the subscription from the tables.
func (b *Broker) onSubscribeApplied(p *session.Proposal, id uint64, err string, reached route.Limit) {
	if err == "" && b.subscribers.Count(id) == 0 {
		b.subscriptionsByID.put(id,
			subscription{realm: p.Realm, topic: p.SubscriptionKey.URI, match: p.SubscriptionKey.Match})
	}

	for i := range p.WaitingRequests {
		q := &p.WaitingRequests[i]
		b.host.RefuseRevokedSubscribe(q, p.SubscriptionKey.Match, p.SubscriptionKey.URI, p.Op.Barrier)
		if !b.core.IsSessionOpen(q) {
			continue
		}
		if err != "" {
			b.core.RemovePendingRequest(q.Slot, route.OpSubscribe, p.Op.Barrier)
			b.core.DenyRequestByID(q.Slot, wamp.Subscribe, q.RequestID, wamp.UnsafeBytes(p.Op.URI), err,
				subscribeErrorText(reached))
		} else {
			b.completeSubscribe(q, id, p.Op.Barrier)
			b.core.WakeInbox(q.Slot)
		}
	}

	if log, ok := p.Context.(*history.Log); ok && err == "" {
		b.histories.Bind(log, id)
	}

	// The x_keep request has failed, or its session has left.
	if p.Op.Keep && (err != "" || b.eventRecovery.keptSubscriptions.refCounts[id] == 0) {
		b.proposeKeptSubscription(route.OpRemoveKeptSubscription,
			subscription{realm: p.Realm, topic: p.SubscriptionKey.URI, match: p.SubscriptionKey.Match})
	}

	if err == "" && b.subscribers.Count(id) == 0 {
		b.releaseSubscription(id)
	} else if err != "" {
		b.withdrawInterest(p.SubscriptionKey)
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
func (b *Broker) withdrawInterest(k session.ProposalKey) {
	realm := b.core.Config.Realms.At(k.RealmIndex)
	e := realm.Cell.Load().Broker.Get(topics.Key{Match: k.Match, Topic: k.URI})
	if e == nil || e.Workers&b.core.SelfWorkerSet == 0 {
		return
	}

	isInUse := b.isSubscriptionPinned(e.ID) || b.subscribers.Count(e.ID) != 0 || b.core.Proposals.IsPending(k)
	if !isInUse {
		b.core.ProposeTableChange(route.Op{Kind: route.OpUnsubscribe, Realm: realm.Name, Match: k.Match, URI: k.URI}, 0)
	}
}

// OnUnsubscribe removes a subscription that the session itself holds (SUB-05, P16).
func (b *Broker) OnUnsubscribe(slot uint32, m *codec.Message) {
	b.tailUnsubscribe(slot, m.ID, "by the client", "")

	// The kept subscriptions of a client share one order, in which no event comes twice.
	if !b.isKept(slot, m.ID) {
		b.testaments.copies.forgetDeliveries(sessionSubscription{b.core.Sessions.BySlot[slot].ID, m.ID})
	}

	wasLastSubscriber, removed := b.removeSubscriber(slot, m.ID)
	isPing := !removed && b.core.Sessions.IsPing(slot, m.ID)
	if isPing {
		b.core.EmitEffect(session.HeartbeatEffect(b.core.Sessions.Receivers[slot].Conn, m.ID))
	} else if !removed && !b.unsubscribeSessionTopic(slot, m.ID) {
		b.core.FailRequest(slot, wamp.Unsubscribe, m.Request, wamp.ErrNoSuchSubscription,
			b.core.TextWithNumber("this session has no subscription ", int64(m.ID), ""))
		return
	}

	at := len(b.core.Arena)
	b.core.Arena = codec.AppendUnsubscribed(b.core.Arena, b.core.Sessions.Receivers[slot].Serializer, m.Request)
	b.core.Send(slot, at, true)

	if removed {
		b.reportSubscriberChange(route.OpUnsubscribed, slot, m.ID)
	}
	if wasLastSubscriber {
		b.releaseSubscription(m.ID)
	}
}

// reportSubscriberChange notifies the cluster loop that a session has subscribed or unsubscribed,
// if the realm has subscribers to meta events.
func (b *Broker) reportSubscriberChange(kind route.OpKind, slot uint32, id uint64) {
	s := &b.core.Sessions.BySlot[slot]
	if !s.Realm.Cell.Load().Watched {
		return
	}
	if t := b.subscriptionsByID.get(id); !wamp.IsReservedURI(wamp.UnsafeBytes(t.topic)) {
		b.core.NotifyTables(route.Op{Kind: kind, Realm: s.Realm.Name, Match: t.match, URI: t.topic, Session: s.ID})
	}
}

func (b *Broker) onSubscriptionDropped(id uint64, wasLastSubscriber bool) {
	b.reportSubscriberChange(route.OpUnsubscribed, b.endingSlot, id)
	b.eventRecovery.keptSubscriptions.unmarkSubscriptionKept(b.endingSlot, id)
	b.eventRecovery.onSubscriberRemoved(nil, b.endingSlot, id)
	if wasLastSubscriber {
		b.releaseSubscription(id)
	}
}

// releaseSubscription notifies the tables that no session on this worker holds the subscription any
// more. It sends nothing while a new SUBSCRIBE to the same subscription is pending, because the
// notification would remove the new subscriber's interest. In that case onSubscribeApplied checks
// again later.
func (b *Broker) releaseSubscription(id uint64) {
	if b.isSubscriptionPinned(id) {
		return // the subscription is still needed, because it is kept or a history records its events
	}

	t := b.subscriptionsByID.get(id)
	b.subscriptionsByID.remove(id)
	if b.core.Proposals.IsPending(session.ProposalKey{RealmIndex: t.realm.Index, Match: t.match, URI: t.topic}) {
		return
	}
	b.core.ProposeTableChange(route.Op{Kind: route.OpUnsubscribe, Realm: t.realm.Name, Match: t.match, URI: t.topic}, 0)
}
