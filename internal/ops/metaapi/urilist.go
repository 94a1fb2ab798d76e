package metaapi

import (
	"cmp"
	"slices"
	"strings"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// foundURI is a topic, procedure or pattern that a search has found.
type foundURI struct {
	realm, uri string
	match      wamp.Match
	callees    int
}

func compareFoundURIs(a, b foundURI) int {
	return cmp.Or(strings.Compare(a.uri, b.uri), strings.Compare(a.realm, b.realm), cmp.Compare(a.match, b.match))
}

// ListURIs implements admin.Cluster. It searches immutable snapshots outside the cluster loop.
func (a ClusterAdmin) ListURIs(q admin.URIQuery) (list admin.URIList, err error) {
	realms, err := awaitOnClusterLoop(a, func(s *Service, done func([]*route.Realm)) {
		done(slices.Clone(s.config.Realms.All()))
	})
	if err != nil {
		return list, err
	}

	first := firstItems[foundURI]{limit: q.Limit, compare: compareFoundURIs}
	words := strings.Fields(strings.ToLower(q.Search))
	add := func(f foundURI) {
		isMissing := func(word string) bool {
			return !strings.Contains(strings.ToLower(f.uri), word) && !strings.Contains(strings.ToLower(f.realm), word)
		}
		if !slices.ContainsFunc(words, isMissing) {
			first.add(f)
		}
	}
	for _, r := range realms {
		switch {
		case !r.Served() || (q.Realm != "" && r.Name != q.Realm):
			continue
		case q.WantsProcedures:
			visitProcedures(r, add)
		default:
			visitTopics(r, add)
		}
	}

	found, hasMore := first.sorted()
	list.HasMore = hasMore
	for _, f := range found {
		list.URIs = append(list.URIs,
			admin.ListedURI{Realm: f.realm, URI: f.uri, Match: f.match.String(), Receivers: f.callees})
	}
	if q.WantsProcedures {
		return list, nil
	}

	return awaitOnClusterLoop(a, func(s *Service, done func(admin.URIList)) {
		s.countSubscribers(found, func(i, count int) { list.URIs[i].Receivers = count }, func() { done(list) })
	})
}

func visitProcedures(r *route.Realm, visit func(foundURI)) {
	for x := range r.Cell.Load().Dealer.All {
		visit(foundURI{realm: r.Name, uri: x.Procedure, match: x.Match, callees: len(x.Callees)})
	}
	for _, p := range r.CurrentHTTPProcedures() {
		visit(foundURI{realm: r.Name, uri: p.Procedure, match: p.Match})
	}
}

func visitTopics(r *route.Realm, visit func(foundURI)) {
	for e := range r.Cell.Load().Broker.All {
		visit(foundURI{realm: r.Name, uri: e.Topic, match: e.Match})
	}
	for topic := range r.Retained().Topics {
		visit(foundURI{realm: r.Name, uri: topic, match: wamp.Exact})
	}
}

// countSubscribers passes each subscribed topic's index and its subscribers on all nodes to each.
func (s *Service) countSubscribers(topics []foundURI, each func(index, count int), done func()) {
	join := machine.NewCompletionGroup(done)
	for i, t := range topics {
		q := &route.Query{
			Kind:       route.QuerySubscriberCount,
			Serializer: wamp.JSON,
			Realm:      t.realm,
			URI:        t.uri,
			Match:      t.match,
		}
		e := s.tables.SubscriptionTo(q)
		if e == nil {
			continue
		}

		join.Add()
		s.gatherPartialResults(q, selectPeersInSlots(e.Nodes), func(merged *tables.PartialResponse, _ bool) {
			each(i, int(merged.Count))
			join.Done()
		})
	}
	join.Done()
}
