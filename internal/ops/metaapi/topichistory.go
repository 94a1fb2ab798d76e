package metaapi

import (
	"errors"

	"kleeblatt/broker/history"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

const historyReadLimitText = "the node has reached its limit of waiting history reads; " +
	"open fewer topics at a time, and retry"

// hasTopicHistory reports whether the subscription of a query is an exact one whose topic has a
// history of its own.
func (s *Service) hasTopicHistory(q *route.Query) bool {
	e := s.tables.Subscription(q.Realm, q.ID)
	if e == nil || e.Match != wamp.Exact {
		return false
	}
	_, ok := s.config.Realms.Policy().TopicHistories(q.Realm).Limits(e.Topic)
	return ok
}

// handleTopicHistoryQuery reads the per-topic history of one topic, for
// wamp.subscription.get_events or kleeblatt.session.last. Only subscribers may read it. The worker
// sets q.URI only if the caller is subscribed, so an empty URI means that the caller is not
// authorized.
func (s *Service) handleTopicHistoryQuery(q *route.Query, respond func(route.Response)) {
	if q.URI == "" {
		respond(route.Response{
			Err:  wamp.ErrNotAuthorized,
			Text: "only subscribers can read a history with per_topic; subscribe first",
		})
		return
	}

	s.runAfterWorkersFlush(func() {
		s.cluster.ReadTopicHistory(q.Realm, q.URI, q.Owner.User, func(r pertopic.Result) {
			a := route.Response{Records: r.Records, Truncation: r.Truncation, WallMillis: r.WallMillis}
			switch {
			case r.Refused:
				a = route.Response{Err: wamp.ErrUnavailable, Text: historyReadLimitText}
			case !r.Available:
				a = route.Response{
					Err:  wamp.ErrUnavailable,
					Text: "the nodes that keep the history of " + wamp.Quoted(q.URI) + " are unreachable; retry later",
				}
			case q.Kind == route.QueryHistoryEvents:
				a = history.RespondWithRecords(q, r.Records, r.Truncation)
			}

			a.Incomplete = !r.Complete
			respond(a)
		})
	})
}

// clearHistory implements kleeblatt.history.clear.
func (s *Service) clearHistory(q *route.Query, respond func(route.Response)) {
	s.runAfterWorkersFlush(func() {
		s.cluster.ClearTopicHistory(q.Realm, q.URI, q.Owner.User, func(err error) {
			if err == nil {
				s.config.Log("cleared a history",
					"realm", q.Realm, "topic", q.URI, "authid", q.History.AuthID, "session", q.Caller)
				respond(q.Return(nil, nil))
				return
			}

			uri := wamp.ErrUnavailable
			if errors.Is(err, pertopic.ErrNoHistory) {
				uri = wamp.ErrNoHistory
			}
			respond(route.Response{
				Err:  uri,
				Text: "cannot clear the history of " + wamp.Quoted(q.URI) + ": " + err.Error(),
			})
		})
	})
}

// runAfterWorkersFlush runs f on the cluster loop, once that loop has received every publication
// that the workers have accepted so far.
func (s *Service) runAfterWorkersFlush(f func()) {
	join := machine.NewCompletionGroup(f)
	for _, e := range s.executors {
		join.Add()
		e.RunLater(func() { e.RunOnClusterLoopAfterProposals(join.Done) })
	}
	join.Done()
}
