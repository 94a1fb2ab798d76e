package metaapi

import "kleeblatt/internal/route"

// ReadsListsOfPeers reports whether the result of a query depends on this node's copy of its peers'
// sessions, members, subscriptions or registrations. That copy is a network hop behind, so such a
// query should follow Cluster.AwaitNearPeers.
func (s *Service) ReadsListsOfPeers(q *route.Query) bool {
	switch q.Kind {
	case route.QuerySessionCount, route.QuerySessionList, route.QueryOnlineUsers, route.QueryRoomMembers,
		route.QueryRegistrations, route.QueryRegistrationLookup, route.QueryRegistrationMatch,
		route.QueryRegistration, route.QueryCallees, route.QueryCalleeCount,
		route.QuerySubscriptions, route.QuerySubscriptionLookup, route.QuerySubscriptionMatch,
		route.QuerySubscription, route.QuerySubscribers, route.QuerySubscriberCount,
		route.QueryExplain:
		return true
	case route.QuerySession:
		_, slot, isKnown := s.directory.Who(q.Realm, q.Session)
		return !isKnown || slot != 0
	case route.QueryKillSession: // the node of a known session gets the query
		_, _, isKnown := s.directory.Who(q.Realm, q.Session)
		return !isKnown
	}
	return false
}

// AfterNearPeers calls read when the lists of a realm have the changes that the near peers have
// confirmed. That may be before it returns.
func (s *Service) AfterNearPeers(realm string, read func()) {
	if !s.cluster.AwaitNearPeers(realm, read) {
		read()
	}
}
