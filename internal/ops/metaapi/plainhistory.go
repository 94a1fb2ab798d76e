package metaapi

import (
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// A read of a history without per_topic fetches all its events from its replicas, whatever the
// query selects. A node therefore runs one fetch for each history at a time. The queries that
// arrive meanwhile share the next fetch, so each of them gets the events that were recorded before
// its call.

// plainHistoryKey identifies a history without per_topic.
type plainHistoryKey struct {
	realm          string
	subscriptionID uint64
}

type plainHistoryQuery struct {
	query   *route.Query
	respond func(route.Response)
}

// readPlainHistory responds to a query for a history without per_topic.
func (s *Service) readPlainHistory(q *route.Query, respond func(route.Response)) {
	key := plainHistoryKey{q.Realm, q.ID}
	waiting, isFetching := s.queriesAwaitingFetch[key]
	s.queriesAwaitingFetch[key] = append(waiting, plainHistoryQuery{q, respond})
	if !isFetching {
		s.fetchPlainHistory(key)
	}
}

// fetchPlainHistory starts a fetch for the queries that wait for a history, if there are any.
func (s *Service) fetchPlainHistory(key plainHistoryKey) {
	queries := s.queriesAwaitingFetch[key]
	delete(s.queriesAwaitingFetch, key)
	if len(queries) == 0 {
		return
	}

	h := history.ConfigForQuery(s.config.Realms, queries[0].query)
	if h == nil { // a reload has removed the history
		for _, x := range queries {
			s.handleGetEvents(x.query, x.respond)
		}
		return
	}

	s.queriesAwaitingFetch[key] = nil
	s.cluster.ReadHistory(key.realm, h, func(events []*topics.HistoryEvent, complete bool) {
		for _, x := range queries {
			a := history.Respond(x.query, h, events)
			a.Incomplete = !complete || s.anyPeerMissing()
			x.respond(a)
		}
		s.fetchPlainHistory(key)
	})
}
