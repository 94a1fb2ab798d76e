package tables

import (
	"weak"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The tables' answers about registrations and subscriptions (advanced/meta_api_registrations.md,
// meta_api_subscriptions.md). Every node knows all registrations with their callees, and all subscriptions.
// Of subscribers it knows only its own.

// Subscription is the subscription of that id in the realm, nil if there is none.
func (t *Tables) Subscription(realm string, id uint64) *broker.Entry {
	r, e := t.realm(realm), t.subs[id]
	if r == nil || e == nil || t.edit[r.Index].Broker.Get(e.Key) != e {
		return nil
	}
	return e
}

// Registration is the registration of that id in the realm, nil if there is none.
func (t *Tables) Registration(realm string, id uint64) *dealer.Registration {
	r, x := t.realm(realm), t.regs[id]
	if r == nil || x == nil || t.edit[r.Index].Dealer.Get(x.Key) != x {
		return nil
	}
	return x
}

// SubscriptionTo is the subscription that q.Match and q.URI name, nil if there is none.
func (t *Tables) SubscriptionTo(q *worker.Ask) *broker.Entry {
	r := t.realm(q.Realm)
	if r == nil {
		return nil
	}
	return t.edit[r.Index].Broker.Get(broker.Key{Match: q.Match, Topic: q.URI})
}

// HasCallee says whether q.Session of this node has registered q.URI.
func (t *Tables) HasCallee(q *worker.Ask) bool {
	r := t.realm(q.Realm)
	return r != nil && t.edit[r.Index].Dealer.Get(dealer.Key{Match: q.Match, Procedure: q.URI}).Callee(0, q.Session) != nil
}

// Answer answers what the tables alone know: all that is asked of registrations, and of subscriptions what
// does not ask for subscribers.
func (t *Tables) Answer(q *worker.Ask) worker.Answer {
	r := t.realm(q.Realm)
	if r == nil {
		return worker.Answer{Err: wamp.ErrNoSuchRealm}
	}
	t.Commit() // a long answer is made on another goroutine, while the edits go on in place
	s := r.Cell.Load()
	switch q.Kind {
	case worker.AskRegistrations:
		all := s.Dealer
		return worker.Answer{Same: keyOf(q, weak.Make(all)), Make: func() worker.Answer {
			var l idLists
			for x := range all.All {
				l.add(x.Match, x.ID)
			}
			return l.answer(q, all.Len())
		}}
	case worker.AskRegistrationLookup:
		return registrationID(q, s.Dealer.Get(dealer.Key{Match: q.Match, Procedure: q.URI}))
	case worker.AskRegistrationMatch:
		return registrationID(q, s.Dealer.Match(wamp.Octets(q.URI)))
	case worker.AskRegistration, worker.AskCallees, worker.AskCalleeCount:
		return t.answerRegistration(q)
	case worker.AskSubscriptions:
		all := s.Broker
		return worker.Answer{Same: keyOf(q, weak.Make(all)), Make: func() worker.Answer {
			var l idLists
			for e := range all.All {
				l.add(e.Match, e.ID)
			}
			return l.answer(q, all.Len())
		}}
	case worker.AskSubscriptionLookup:
		if e := s.Broker.Get(broker.Key{Match: q.Match, Topic: q.URI}); e != nil {
			return q.Return([]any{e.ID}, nil)
		}
		return q.Return([]any{nil}, nil)
	case worker.AskSubscriptionMatch:
		all := s.Broker
		return worker.Answer{Make: func() worker.Answer { return subscriptionMatches(q, all) }}
	}
	return worker.Answer{Err: wamp.ErrNoSuchProcedure}
}

// subscriptionMatches answers with the subscriptions that get what is published to q.URI, null where there is
// none.
func subscriptionMatches(q *worker.Ask, all *broker.Index) worker.Answer {
	found := all.Match(wamp.Octets(q.URI), nil)
	if len(found) == 0 {
		return q.Return([]any{nil}, nil)
	}
	if tooLong(q, len(found)) {
		return worker.Answer{Err: wamp.ErrPayloadSizeExceeded, Text: "the matching subscriptions do not fit in one message"}
	}
	ids := make([]uint64, 0, len(found))
	for _, e := range found {
		ids = append(ids, e.ID)
	}
	return q.Return([]any{ids}, nil)
}

// registrationID answers with the id of r, null where there is none.
func registrationID(q *worker.Ask, r *dealer.Registration) worker.Answer {
	if r == nil {
		return q.Return([]any{nil}, nil)
	}
	return q.Return([]any{r.ID}, nil)
}

func (t *Tables) answerRegistration(q *worker.Ask) worker.Answer {
	r := t.Registration(q.Realm, q.ID)
	if r == nil {
		return worker.Answer{Err: wamp.ErrNoSuchRegistration, Text: q.Missing(wamp.ErrNoSuchRegistration)}
	}
	switch q.Kind {
	case worker.AskRegistration:
		return q.Return([]any{registrationDetails(r)}, nil)
	case worker.AskCalleeCount:
		return q.Return([]any{len(r.Callees)}, nil)
	}
	if tooLong(q, len(r.Callees)) {
		return worker.Answer{Err: wamp.ErrPayloadSizeExceeded, Text: "the list of callees does not fit in one message"}
	}
	return worker.Answer{Make: func() worker.Answer { // a registration never changes: a new one takes its place
		ids := make([]uint64, 0, len(r.Callees))
		for i := range r.Callees {
			ids = append(ids, r.Callees[i].Session)
		}
		return q.Return([]any{ids}, nil)
	}}
}

// ReturnSubscription is the answer to AskSubscription; created is the least of what the nodes have told.
func (t *Tables) ReturnSubscription(q *worker.Ask, created int64) worker.Answer {
	e := t.Subscription(q.Realm, q.ID)
	if e == nil {
		return worker.Answer{Err: wamp.ErrNoSuchSubscription, Text: q.Missing(wamp.ErrNoSuchSubscription)}
	}
	if created == 0 || e.Created < created {
		created = e.Created
	}
	return q.Return([]any{subscriptionDetails(e.ID, created, e.Match, e.Topic)}, nil)
}

func registrationDetails(r *dealer.Registration) codec.Dict {
	return codec.Dict{
		{Key: "id", Value: r.ID}, {Key: "created", Value: codec.TimeText(int64(r.Created >> clockBits))}, {Key: "uri", Value: r.Procedure},
		{Key: "match", Value: r.Match.String()}, {Key: "invoke", Value: r.Invoke.String()},
	}
}

func subscriptionDetails(id uint64, created int64, match wamp.Match, uri string) codec.Dict {
	return codec.Dict{
		{Key: "id", Value: id}, {Key: "created", Value: codec.TimeText(created)}, {Key: "uri", Value: uri}, {Key: "match", Value: match.String()},
	}
}

// idLists are ids by match policy; no list is null.
type idLists [wamp.Wildcard + 1][]uint64

func (l *idLists) add(m wamp.Match, id uint64) { l[m] = append(l[m], id) }

func (l *idLists) answer(q *worker.Ask, total int) worker.Answer {
	if tooLong(q, total) {
		return worker.Answer{Err: wamp.ErrPayloadSizeExceeded, Text: "the list of ids does not fit in one message"}
	}
	var d codec.Dict
	for m := range l {
		ids := l[m]
		if ids == nil {
			ids = []uint64{}
		}
		d = append(d, codec.Pair{Key: wamp.Match(m).String(), Value: ids})
	}
	return q.Return([]any{d}, nil)
}
