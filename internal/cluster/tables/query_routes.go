package tables

import (
	"weak"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file answers meta procedures about registrations and subscriptions
// (advanced/meta_api_registrations.md, meta_api_subscriptions.md). Every node knows all
// subscriptions, and all registrations with their callees. It knows only its own subscribers.

// Subscription returns the realm's subscription with that id, or nil.
func (t *Tables) Subscription(realm string, id uint64) *topics.Entry {
	r := t.openRealm(realm)
	e := t.subscriptionsByID.Find(id)
	if r == nil || e == nil || t.draftSnapshots[r.Index].Broker.Get((*e).Key) != *e {
		return nil
	}
	return *e
}

// Registration returns the realm's registration with that id, or nil.
func (t *Tables) Registration(realm string, id uint64) *procedures.Registration {
	r := t.openRealm(realm)
	x := t.registrationsByID[id]
	if r == nil || x == nil || t.draftSnapshots[r.Index].Dealer.Get(x.Key) != x {
		return nil
	}
	return x
}

// SubscriptionTo returns the subscription for q.Match and q.URI, or nil.
func (t *Tables) SubscriptionTo(q *route.Query) *topics.Entry {
	r := t.openRealm(q.Realm)
	if r == nil {
		return nil
	}
	return t.draftSnapshots[r.Index].Broker.Get(topics.Key{Match: q.Match, Topic: q.URI})
}

// HasCallee reports whether the local session q.Session has registered q.URI.
func (t *Tables) HasCallee(q *route.Query) bool {
	r := t.openRealm(q.Realm)
	return r != nil &&
		t.draftSnapshots[r.Index].Dealer.Get(procedures.Key{Match: q.Match, Procedure: q.URI}).Callee(0, q.Session) !=
			nil
}

// Answer responds to the queries that need only the tables: all queries about registrations, and
// those about subscriptions that do not involve subscribers.
func (t *Tables) Answer(q *route.Query) route.Response {
	r := t.openRealm(q.Realm)
	if r == nil {
		return route.Response{Err: wamp.ErrNoSuchRealm}
	}

	t.Commit() // a large response is encoded on another goroutine, so it needs an immutable snapshot
	s := r.Cell.Load()
	switch q.Kind {
	case route.QueryRegistrations:
		all := s.Dealer
		return route.Response{Same: responseKeyOf(q, weak.Make(all)), Make: func() route.Response {
			var l idsByMatchPolicy
			for x := range all.All {
				l.add(x.Match, x.ID)
			}
			return l.toResponse(q, all.Len())
		}}
	case route.QueryRegistrationLookup:
		return registrationIDResponse(q, s.Dealer.Get(procedures.Key{Match: q.Match, Procedure: q.URI}))
	case route.QueryRegistrationMatch:
		return registrationIDResponse(q, s.Dealer.Match(wamp.UnsafeBytes(q.URI)))
	case route.QueryRegistration, route.QueryCallees, route.QueryCalleeCount:
		return t.registrationResponse(q)
	case route.QuerySubscriptions:
		all := s.Broker
		return route.Response{Same: responseKeyOf(q, weak.Make(all)), Make: func() route.Response {
			var l idsByMatchPolicy
			for e := range all.All {
				l.add(e.Match, e.ID)
			}
			return l.toResponse(q, all.Len())
		}}
	case route.QuerySubscriptionLookup:
		if e := s.Broker.Get(topics.Key{Match: q.Match, Topic: q.URI}); e != nil {
			return q.Return([]any{e.ID}, nil)
		}
		return q.Return([]any{nil}, nil)
	case route.QuerySubscriptionMatch:
		all := s.Broker
		return route.Response{Make: func() route.Response { return matchingSubscriptionsResponse(q, all) }}
	}
	return route.Response{Err: wamp.ErrNoSuchProcedure}
}

// matchingSubscriptionsResponse returns a response with the ids of the subscriptions that match
// q.URI, or null if none does.
func matchingSubscriptionsResponse(q *route.Query, all *topics.Index) route.Response {
	found := all.Match(wamp.UnsafeBytes(q.URI), nil)
	if len(found) == 0 {
		return q.Return([]any{nil}, nil)
	}
	if idListExceedsMaxBytes(q, len(found)) {
		return route.Response{
			Err:  wamp.ErrPayloadSizeExceeded,
			Text: "the matching subscriptions do not fit in one message",
		}
	}

	ids := make([]uint64, 0, len(found))
	for _, e := range found {
		ids = append(ids, e.ID)
	}
	return q.Return([]any{ids}, nil)
}

// registrationIDResponse returns a response with the id of r, or null if r is nil.
func registrationIDResponse(q *route.Query, r *procedures.Registration) route.Response {
	if r == nil {
		return q.Return([]any{nil}, nil)
	}
	return q.Return([]any{r.ID}, nil)
}

func (t *Tables) registrationResponse(q *route.Query) route.Response {
	r := t.Registration(q.Realm, q.ID)
	if r == nil {
		return route.Response{Err: wamp.ErrNoSuchRegistration, Text: q.Missing(wamp.ErrNoSuchRegistration)}
	}

	switch q.Kind {
	case route.QueryRegistration:
		return q.Return([]any{registrationDetails(r)}, nil)
	case route.QueryCalleeCount:
		return q.Return([]any{len(r.Callees)}, nil)
	}

	if idListExceedsMaxBytes(q, len(r.Callees)) {
		return route.Response{Err: wamp.ErrPayloadSizeExceeded, Text: "the list of callees does not fit in one message"}
	}
	return route.Response{Make: func() route.Response { // r is immutable, so another goroutine may read it
		ids := make([]uint64, 0, len(r.Callees))
		for i := range r.Callees {
			ids = append(ids, r.Callees[i].Session)
		}
		return q.Return([]any{ids}, nil)
	}}
}

// ReturnSubscription returns the response to route.QuerySubscription. The created parameter is the
// earliest creation time that any node has reported for the subscription, or 0.
func (t *Tables) ReturnSubscription(q *route.Query, created int64) route.Response {
	e := t.Subscription(q.Realm, q.ID)
	if e == nil {
		return route.Response{Err: wamp.ErrNoSuchSubscription, Text: q.Missing(wamp.ErrNoSuchSubscription)}
	}
	if created == 0 || e.Created < created {
		created = e.Created
	}
	return q.Return([]any{subscriptionDetails(e.ID, created, e.Match, e.Topic)}, nil)
}

func registrationDetails(r *procedures.Registration) codec.Dict {
	return codec.Dict{
		{Key: "id", Value: r.ID},
		{Key: "created", Value: codec.FormatUnixMillis(int64(r.Created >> hybridClockCounterBits))},
		{Key: "uri", Value: r.Procedure},
		{Key: "match", Value: r.Match.String()},
		{Key: "invoke", Value: r.Invoke.String()},
	}
}

func subscriptionDetails(id uint64, created int64, match wamp.Match, uri string) codec.Dict {
	return codec.Dict{
		{Key: "id", Value: id}, {Key: "created", Value: codec.FormatUnixMillis(created)}, {Key: "uri", Value: uri},
		{Key: "match", Value: match.String()},
	}
}

// idsByMatchPolicy groups ids by match policy. Empty lists are encoded as [], not as null.
type idsByMatchPolicy [wamp.Wildcard + 1][]uint64

func (byPolicy *idsByMatchPolicy) add(m wamp.Match, id uint64) { byPolicy[m] = append(byPolicy[m], id) }

func (byPolicy *idsByMatchPolicy) toResponse(q *route.Query, total int) route.Response {
	if idListExceedsMaxBytes(q, total) {
		return route.Response{Err: wamp.ErrPayloadSizeExceeded, Text: "the list of ids does not fit in one message"}
	}

	var d codec.Dict
	for m := range byPolicy {
		ids := byPolicy[m]
		if ids == nil {
			ids = []uint64{}
		}
		d = append(d, codec.DictEntry{Key: wamp.Match(m).String(), Value: ids})
	}
	return q.Return([]any{d}, nil)
}
