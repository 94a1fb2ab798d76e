package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// subscription is what a subscription id stands for on this worker, where at least one session holds it.
type subscription struct {
	realm *route.Realm
	topic string
	match wamp.Match
}

// parseMatch reads Options.match; absent means exact (A-08: an unknown one is an invalid argument).
func parseMatch(o *codec.Options) (wamp.Match, bool) {
	if o.Has&codec.OptMatch == 0 {
		return wamp.Exact, true
	}
	return wamp.ParseMatch(o.Match)
}

// onSubscribe answers at once if a session on this worker already holds the subscription, and asks the tables
// otherwise. Either way SUBSCRIBED precedes the first EVENT, because the session is a receiver only from then
// on (PUB-11).
func (w *Worker) onSubscribe(slot uint32, m *codec.Message) {
	s := &w.slots.sessions[slot]
	match, ok := parseMatch(&m.Options)
	if !ok {
		w.deny(slot, m, wamp.ErrInvalidArgument, w.isNot("options.match is ", m.Options.Match, matchChoice))
		return
	}
	if !validURI(m.URI, match, s.realm.StrictURI) {
		w.deny(slot, m, wamp.ErrInvalidURI, whyInvalid(m.URI, match, s.realm.StrictURI))
		return
	}
	if _, may := w.authorized(slot, auth.Subscribe, match, m); !may {
		return
	}
	if m.Options.Has&codec.OptPresence != 0 && w.subscribePresence(slot, match, m) {
		return
	}
	if match == wamp.Exact && w.subscribeSessionTopic(slot, m) {
		return
	}
	if w.subscriptionCount(slot) >= s.role.Subscriptions {
		w.refuseSubscriptionLimit(slot, m)
		return
	}
	barrier, ok := parseBarrier(&m.Options)
	if !ok {
		w.deny(slot, m, wamp.ErrInvalidArgument, w.tooLate(m.Options.Barrier))
		return
	}
	newest, ok := parseNewest(&m.Options)
	if !ok || newest > 0 && m.Options.Keep {
		w.deny(slot, m, wamp.ErrInvalidArgument, noNewest)
		return
	}
	e := s.realm.Cell.Load().Broker.Get(broker.Key{Match: match, Topic: wamp.Text(m.URI)})
	// A SUBSCRIBE that wants retained events always asks the tables, whose answer comes behind the events
	// that this node has acknowledged before.
	retained := m.Options.Has&codec.OptGetRetained != 0 && m.Options.GetRetained
	keep := m.Options.Keep
	q := waiter{slot: slot, session: s.id, request: m.Request, role: s.role.Role, claims: w.claimsOf(slot), retained: retained, keep: keep, newest: newest}
	if !w.maySubscribe(slot, subscription{s.realm, wamp.Text(m.URI), match}, e, keep, barrier != 0) {
		w.deny(slot, m, wamp.ErrUnavailable, tablesFullText)
		return
	}
	held := barrier == 0 && !retained && e != nil && e.Workers&w.me != 0 && w.local.Count(e.ID) > 0
	if held && !keep && (w.replays.find(slot, e.ID) == nil || w.mayWait(slot, 0)) {
		w.subscribedWith(&q, e.ID)
		return
	}
	if !w.mayWait(slot, barrier) {
		w.deny(slot, m, wamp.ErrUnavailable, unansweredText)
		return
	}
	if held && w.recovery.keeping.count[e.ID] > 0 && w.recovery.keeping.unapplied == 0 {
		w.await(slot, route.OpSubscribe, 0)
		w.grant(&q, e.ID, 0)
		return
	}
	k := proposalKey{realm: s.realm.Index, match: match, uri: wamp.Text(m.URI)}
	p := w.proposals.subscription(k)
	if p == nil || barrier != 0 || retained || keep {
		op := route.Op{Kind: route.OpSubscribe, Realm: s.realm.Name, Match: match, Barrier: barrier, Keep: keep}
		op.URI, op.Element = w.ownTopic(s.realm, k, e)
		k.uri = op.URI
		p = w.openProposal(s.realm, k, op)
		w.propose(p.op, p.token)
	}
	p.waiting = append(p.waiting, q)
	w.await(slot, route.OpSubscribe, barrier)
}

// ownTopic returns a copy of a request's topic that shares its memory with the tables. That is the topic of the index entry e,
// or without one the end of a new table element, which it returns too.
func (w *Worker) ownTopic(realm *route.Realm, k proposalKey, e *broker.Entry) (topic, element string) {
	if e != nil {
		return e.Topic, ""
	}
	w.scratch.element = wire.AppendInterest(w.scratch.element[:0], realm.Name, k.match, k.uri)
	element = string(w.scratch.element)
	return element[len(element)-len(k.uri):], element
}

// subscribedWith makes the session a receiver, tells it, and applies the options of its request. A session that
// subscribed before gets the same answer and stays one receiver (SUB-02).
func (w *Worker) subscribedWith(q *waiter, id uint64) {
	slot := q.slot
	_, added := w.local.Add(id, broker.Slot(slot))
	running := w.replays.find(slot, id)
	if running == nil {
		w.sendSubscribed(slot, q.request, id)
	} else {
		running.repeats = append(running.repeats, repeatedSubscribe{q.request, q.retained})
		w.await(slot, route.OpSubscribe, 0)
	}
	if added {
		w.usage.tables.add(slot, w.topics.get(id).cost())
		w.chargeSubscribers(slot)
		w.tellSubscriber(route.OpSubscribed, slot, id)
	}
	w.choose(slot, id, q.newest)
	if q.keep {
		w.keepTopic(slot, id)
	}
	if q.retained && running == nil {
		w.replayOrDefer(slot, id, added)
	}
}

func (w *Worker) sendSubscribed(slot uint32, request, id uint64) {
	at := len(w.arena)
	w.arena = codec.AppendSubscribed(w.arena, w.slots.receivers[slot].serializer, request, id)
	w.send(slot, at, true)
}

// onSubscribeApplied answers all that waited for the subscription. If none of them is left, it is withdrawn.
func (w *Worker) onSubscribeApplied(p *proposal, in *Input) {
	if in.Err == "" && w.local.Count(in.ID) == 0 {
		w.topics.put(in.ID, subscription{realm: p.realm, topic: p.key.uri, match: p.key.match})
	}
	for i := range p.waiting {
		q := &p.waiting[i]
		if w.refuseRevoked(q, p.key.match, p.key.uri, p.op.Barrier); !w.stillThere(q) {
			continue
		}
		if in.Err != "" {
			w.awaited(q.slot, route.OpSubscribe, p.op.Barrier)
			w.denyNamed(q.slot, wamp.Subscribe, q.request, wamp.Octets(p.op.URI), in.Err, whyNotSubscribed(route.Limit(in.Level)))
		} else {
			w.grant(q, in.ID, p.op.Barrier)
		}
	}
	if p.history != nil && in.Err == "" {
		w.histories.Bind(p.history, in.ID)
	}
	if p.op.Keep && (in.Err != "" || w.recovery.keeping.count[in.ID] == 0) { // who wanted it has gone
		w.proposeKeep(route.OpUnkeep, subscription{realm: p.realm, topic: p.key.uri, match: p.key.match})
	}
	if in.Err == "" && w.local.Count(in.ID) == 0 {
		w.unsubscribed(in.ID)
	} else if in.Err != "" {
		w.withdraw(p.key)
	}
}

func whyNotSubscribed(reached route.Limit) string {
	if reached == route.LimitBarriers {
		return "too many requests on this node are waiting for other nodes (pending barriers and claims); retry without options.x_barrier"
	}
	return ""
}

// withdraw reverses an earlier proposal, if the subscription that was to use it has failed and no other
// session uses it.
func (w *Worker) withdraw(k proposalKey) {
	realm := w.config.Realms.At(k.realm)
	e := realm.Cell.Load().Broker.Get(broker.Key{Match: k.match, Topic: k.uri})
	if e != nil && e.Workers&w.me != 0 && !w.keeps(e.ID) && w.local.Count(e.ID) == 0 && !w.proposals.waits(k) {
		w.propose(route.Op{Kind: route.OpUnsubscribe, Realm: realm.Name, Match: k.match, URI: k.uri}, 0)
	}
}

// onUnsubscribe takes a subscription that the session itself holds (SUB-05, P16).
func (w *Worker) onUnsubscribe(slot uint32, m *codec.Message) {
	last, removed := w.unsubscribedBy(slot, m.ID)
	if !removed && !w.unsubscribeSessionTopic(slot, m.ID) {
		w.fail(slot, wamp.Unsubscribe, m.Request, wamp.ErrNoSuchSubscription, w.sayNumber("this session has no subscription ", int64(m.ID), ""))
		return
	}
	at := len(w.arena)
	w.arena = codec.AppendUnsubscribed(w.arena, w.slots.receivers[slot].serializer, m.Request)
	w.send(slot, at, true)
	if removed {
		w.tellSubscriber(route.OpUnsubscribed, slot, m.ID)
	}
	if last {
		w.unsubscribed(m.ID)
	}
}

// tellSubscriber tells the owner of the tables, while there are listeners, which session has subscribed or
// unsubscribed.
func (w *Worker) tellSubscriber(kind route.OpKind, slot uint32, id uint64) {
	s := &w.slots.sessions[slot]
	if !s.realm.Cell.Load().Watched {
		return
	}
	if t := w.topics.get(id); !wamp.Reserved(wamp.Octets(t.topic)) {
		w.proposeSession(route.Op{Kind: kind, Realm: s.realm.Name, Match: t.match, URI: t.topic, Session: s.id})
	}
}

func (w *Worker) unsubscribedGone(id uint64, last bool) {
	w.tellSubscriber(route.OpUnsubscribed, w.callbacks.endingSlot, id)
	w.unkeepTopic(w.callbacks.endingSlot, id)
	if last {
		w.unsubscribed(id)
	}
}

// unsubscribed tells the tables that no session on this worker holds the subscription any more. If a session
// waits for the same subscription, it tells nothing, because the tables would take it from that one. The
// answer then shows whether any is left.
func (w *Worker) unsubscribed(id uint64) {
	if w.keeps(id) {
		return // its events are kept here
	}
	t := w.topics.get(id)
	w.topics.remove(id)
	if w.proposals.waits(proposalKey{t.realm.Index, t.match, t.topic}) {
		return
	}
	w.propose(route.Op{Kind: route.OpUnsubscribe, Realm: t.realm.Name, Match: t.match, URI: t.topic}, 0)
}
