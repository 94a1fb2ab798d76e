package metaapi

import (
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// removeCallee implements wamp.registration.remove_callee. The callee's session may be on any node,
// so the request is forwarded to that node.
func (s *Service) removeCallee(q *route.Query, respond func(route.Response)) {
	r := s.tables.Registration(q.Realm, q.ID)
	if r == nil {
		respond(route.Response{Err: wamp.ErrNoSuchRegistration})
		return
	}

	var nodes topics.NodeSet
	isCallee := false
	for i := range r.Callees {
		if c := &r.Callees[i]; c.Session == q.Session {
			isCallee = true
			if c.Node != 0 {
				nodes.Add(c.Node)
			}
		}
	}
	if !isCallee {
		respond(route.Response{Err: wamp.ErrNoSuchSession, Text: "the session does not hold this registration"})
		return
	}

	q.URI = r.Procedure
	q.Match = r.Match
	s.gatherPartialResults(q, selectPeersInSlots(nodes), func(merged *tables.PartialResponse, complete bool) {
		if !merged.Found && !complete {
			respond(nodeUnavailableResponse)
		} else {
			respond(merged.Return(q))
		}
	})
}

// removeLocalCallee revokes a registration of a session on this node. It proposes the change on
// behalf of the session's worker, so that the revocation is applied after the session's earlier
// changes.
func (s *Service) removeLocalCallee(q *route.Query, done func(tables.PartialResponse)) {
	// A takeover names no registration id. The tables revoke its predecessor themselves later.
	if q.ID == 0 && s.tables.KeepsReplacedCallees(s.cluster.Now()) {
		done(tables.PartialResponse{})
		return
	}

	found := s.tables.HasCallee(q)
	if found {
		op := route.Op{
			Kind:    route.OpRevokeRegistration,
			Realm:   q.Realm,
			Match:   q.Match,
			URI:     q.URI,
			Session: q.Session,
			Reason:  q.Reason,
		}
		s.cluster.Propose(uint8(session.IndexOfSessionOwner(q.Session, len(s.executors))), op, 0)
	}
	done(tables.PartialResponse{Found: found})
}
