package metaapi

import (
	"kleeblatt/broker/history"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// handleSubscriberQuery implements the procedures about the sessions that hold a subscription. It
// queries only the nodes that have subscribers.
func (s *Service) handleSubscriberQuery(q *route.Query, respond func(route.Response)) {
	e := s.tables.Subscription(q.Realm, q.ID)
	if e == nil {
		respond(route.Response{Err: wamp.ErrNoSuchSubscription})
		return
	}

	// The query sent to peers names the subscription by URI. Subscription ids are hashes, and after
	// a hash collision the same subscription can have different ids on different nodes.
	q.URI = e.Topic
	q.Match = e.Match
	nodes := e.Nodes
	if _, slot, known := s.directory.Who(q.Realm, q.Session); known && q.Kind == route.QueryRemoveSubscriber {
		nodes = topics.NodeSet{}
		if slot != 0 {
			nodes.Add(uint8(slot))
		}
	}

	s.gatherPartialResults(q, selectPeersInSlots(nodes), func(merged *tables.PartialResponse, complete bool) {
		var a route.Response
		if q.Kind == route.QuerySubscription {
			a = s.tables.ReturnSubscription(q, merged.Created)
		} else {
			a = merged.Return(q)
		}
		a.Incomplete = !complete || s.anyPeerMissing()
		respond(a)
	})
}

func (s *Service) localSubscribers(q *route.Query, done func(tables.PartialResponse)) {
	entry := s.tables.SubscriptionTo(q)
	if entry == nil {
		done(tables.PartialResponse{})
		return
	}

	id := entry.ID
	part := tables.PartialResponse{Found: entry.Workers != 0, Created: entry.Created}
	join := machine.NewCompletionGroup(func() { done(part) })
	for i, e := range s.executors {
		if q.Kind == route.QuerySubscription || !entry.Workers.Has(i) {
			continue
		}

		join.Add()
		e.RunLater(func() {
			count := e.Worker().CountSubscribers(id)
			ids := []uint64(nil)
			if q.Kind == route.QuerySubscribers {
				ids = e.Worker().AppendSubscribers(nil, id)
			}

			e.RunOnClusterLoopAfterProposals(func() {
				part.Count = part.Count + uint64(count)
				part.IDs = append(part.IDs, ids...)
				join.Done()
			})
		})
	}

	join.Done()
}

func (s *Service) removeLocalSubscriber(q *route.Query, done func(tables.PartialResponse)) {
	entry := s.tables.SubscriptionTo(q)
	if entry == nil {
		done(tables.PartialResponse{})
		return
	}

	id := entry.ID
	e := s.executorOf(q.Session)
	e.RunLater(func() {
		found := e.Worker().Holds(q.Session, id)
		if found {
			e.Step(worker.Input{Kind: worker.InUnsubscribe, Session: q.Session, ID: id, Err: q.Reason})
		}
		e.RunOnClusterLoopAfterProposals(func() { done(tables.PartialResponse{Found: found}) })
	})
}

// handleGetEvents implements wamp.subscription.get_events.
func (s *Service) handleGetEvents(q *route.Query, respond func(route.Response)) {
	switch {
	case history.ConfigForQuery(s.config.Realms, q) != nil:
		s.readPlainHistory(q, respond)
	case s.hasTopicHistory(q):
		s.handleTopicHistoryQuery(q, respond)
	case s.tables.Subscription(q.Realm, q.ID) == nil:
		respond(route.Response{Err: wamp.ErrNoSuchSubscription})
	case q.CrossbarEvents:
		respond(route.Response{
			Err:  wamp.ErrHistoryUnavailable,
			Text: "this subscription has no history; add its topic to the setting history",
		})
	default:
		respond(history.Respond(q, &route.HistoryConfig{}, nil))
	}
}
