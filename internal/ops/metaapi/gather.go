package metaapi

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// gatherPartialResults runs a query on this node and on the selected peers, and passes their merged
// results to done. complete is true if all those peers have responded.
func (s *Service) gatherPartialResults(
	q *route.Query,
	selectPeer func(peer.Info) bool,
	done func(merged *tables.PartialResponse, complete bool),
) {
	var merged tables.PartialResponse
	var complete bool
	join := machine.NewCompletionGroup(func() { done(&merged, complete) })

	join.Add()
	s.runQueryLocally(q, func(p tables.PartialResponse) {
		merged.Add(&p)
		join.Done()
	})

	s.requestPeerResults(q, selectPeer, merged.Add, func(all bool) {
		complete = all
		join.Done()
	})
}

// requestPeerResults sends a query to the selected peers. It calls the function "each" with every
// peer's partial result, and finally calls done.
func (s *Service) requestPeerResults(
	q *route.Query,
	selectPeer func(peer.Info) bool,
	each func(*tables.PartialResponse),
	done func(complete bool),
) {
	allDecoded := true
	peer.Request{
		Kind: wire.RequestPartialQueryResult,
		Body: route.AppendQuery(nil, q),
		To:   selectPeer,
	}.Gather(s.cluster, func(response []byte) {
		if p, err := tables.ParsePartialResponse(response); err == nil {
			each(&p)
		} else {
			allDecoded = false
		}
	}, func(complete bool) { done(complete && allDecoded) })
}

func (s *Service) servePartialResult(_ string, body []byte, respond func([]byte, bool)) {
	q, err := route.ParseQuery(body)
	if err != nil {
		respond(nil, false)
		return
	}
	s.runQueryLocally(q, func(p tables.PartialResponse) { respond(tables.AppendPartialResponse(nil, &p), true) })
}

// runQueryLocally computes this node's partial result for a query. If the query is an action, such
// as killing sessions, it performs the action on this node.
func (s *Service) runQueryLocally(q *route.Query, done func(tables.PartialResponse)) {
	switch q.Kind {
	case route.QuerySessionCount, route.QuerySessionList, route.QuerySession:
		done(s.unreplicatedSessions(q))
	case route.QueryKillSession, route.QueryKillAuthID, route.QueryKillAuthRole, route.QueryKillAll:
		s.killLocalSessions(q, done)
	case route.QuerySuppressLeaveEvents:
		s.directory.Silence(q, s.cluster.Now()+int64(leaveEventSuppressionDuration))
		done(tables.PartialResponse{})
	case route.QuerySubscription, route.QuerySubscribers, route.QuerySubscriberCount:
		s.localSubscribers(q, done)
	case route.QueryRemoveSubscriber:
		s.removeLocalSubscriber(q, done)
	case route.QueryRemoveCallee:
		s.removeLocalCallee(q, done)
	case route.QueryForgetNode:
		done(tables.PartialResponse{Found: s.cluster.Forget(q.Name)})
	default:
		done(tables.PartialResponse{})
	}
}

func selectPeerInSlot(slot route.NodeSlot) func(peer.Info) bool {
	return func(p peer.Info) bool { return p.Slot != 0 && p.Slot == slot }
}

func selectPeersInSlots(slots topics.NodeSet) func(peer.Info) bool {
	return func(p peer.Info) bool { return p.Slot != 0 && slots.Has(uint8(p.Slot)) }
}

// ListResponseEncoder encodes the meta API responses that can be large, such as lists of sessions.
// To keep that work off the cluster loop, the loop only supplies a function that builds the
// response (route.Response.Make), and one background goroutine calls Encode. The encoder caches the
// last response, because programs that start together send the same query. The zero value is ready
// to use.
type ListResponseEncoder struct{ cachedResponse route.Response }

// Encode builds and encodes the response a, or returns the cached response if it has the same
// content.
func (l *ListResponseEncoder) Encode(a route.Response) route.Response {
	if a.Same != nil && a.Same == l.cachedResponse.Same {
		cached := l.cachedResponse
		cached.Incomplete = a.Incomplete
		return cached
	}

	encoded := a.Made()
	encoded.Same = a.Same

	l.cachedResponse = route.Response{}
	if a.Same != nil {
		l.cachedResponse = encoded
	}
	return encoded
}
