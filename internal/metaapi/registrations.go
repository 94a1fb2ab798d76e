package metaapi

import (
	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// removeCallee takes a registration from a session on any node. The other registration procedures need only the tables.
func (s *Service) removeCallee(q *route.Query, answer func(route.Response)) {
	r := s.tables.Registration(q.Realm, q.ID)
	if r == nil {
		answer(route.Response{Err: wamp.ErrNoSuchRegistration})
		return
	}
	var nodes broker.NodeSet
	held := false
	for i := range r.Callees {
		if c := &r.Callees[i]; c.Session == q.Session {
			if held = true; c.Node != 0 {
				nodes.Add(c.Node)
			}
		}
	}
	if !held {
		answer(route.Response{Err: wamp.ErrNoSuchSession, Text: "the session does not hold this registration"})
		return
	}
	q.URI, q.Match = r.Procedure, r.Match
	s.gather(q, inSlots(nodes), func(sum *tables.PartialAnswer, complete bool) {
		if !sum.Found && !complete {
			answer(nodeUnavailable)
		} else {
			answer(sum.Return(q))
		}
	})
}

// removeLocalCallee revokes the registration behind the session's changes that are in flight.
func (s *Service) removeLocalCallee(q *route.Query, done func(tables.PartialAnswer)) {
	found := s.tables.HasCallee(q)
	if found {
		op := route.Op{Kind: route.OpRevoke, Realm: q.Realm, Match: q.Match, URI: q.URI, Session: q.Session, Reason: q.Reason}
		s.cluster.Propose(uint8(worker.IndexOf(q.Session, len(s.executors))), op, 0)
	}
	done(tables.PartialAnswer{Found: found})
}
