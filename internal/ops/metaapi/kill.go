package metaapi

import (
	"fmt"
	"strings"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const (
	// killBatchSize is how many sessions a worker ends in one loop iteration. Ending a session
	// takes tens of microseconds.
	killBatchSize = 256
	// leaveEventSuppressionDuration is how long wamp.session.kill_all suppresses the realm's
	// on_leave events. It covers the request to suppress the events, the request to kill the
	// sessions, and one second for the changes to reach all nodes. Each node ends the suppression
	// with its own timer, because the caller may be gone by then.
	leaveEventSuppressionDuration = 2*peer.RequestTimeout + time.Second
)

var nodeUnavailableResponse = route.Response{Err: wamp.ErrUnavailable, Text: "the session's node is not responding"}

// killMatchingSessions ends the sessions that q selects, on any node, and responds when those
// sessions have ended.
func (s *Service) killMatchingSessions(q *route.Query, respond func(route.Response)) {
	switch q.Kind {
	case route.QueryKillSession:
		if _, slot, known := s.directory.Who(q.Realm, q.Session); known {
			s.killSessionsOnNodes(selectPeerInSlot(slot), q, respond)
		} else if s.isDirectoryPartial() {
			s.killSessionsOnNodes(peer.SelectAll, q, respond)
		} else {
			respond(route.Response{Err: wamp.ErrNoSuchSession})
		}
	// All nodes must suppress on_leave events before any session is killed. Otherwise a node could
	// learn that a remote session has ended before it receives the kill request, and would publish
	// the event.
	case route.QueryKillAll:
		suppressQuery := *q
		suppressQuery.Kind = route.QuerySuppressLeaveEvents
		s.gatherPartialResults(&suppressQuery, peer.SelectAll, func(*tables.PartialResponse, bool) {
			s.killSessionsOnNodes(peer.SelectAll, q, respond)
		})
	default:
		s.killSessionsOnNodes(peer.SelectAll, q, respond)
	}
}

func (s *Service) killSessionsOnNodes(nodes func(peer.Info) bool, q *route.Query, respond func(route.Response)) {
	s.gatherPartialResults(q, nodes, func(merged *tables.PartialResponse, complete bool) {
		a := merged.Return(q)
		if q.Kind == route.QueryKillSession && !merged.Found && !complete {
			a = nodeUnavailableResponse
		}
		a.Incomplete = !complete || (q.Kind != route.QueryKillSession && s.anyPeerMissing())
		respond(a)
	})
}

// killLocalSessions ends the sessions of this node that q selects. It first discards the cached
// decisions about their users, so that a client that reconnects at once is authorized again.
func (s *Service) killLocalSessions(q *route.Query, done func(tables.PartialResponse)) {
	kill := func() { s.endLocalSessions(q, done) }
	switch q.Kind {
	case route.QueryKillAuthID:
		s.cluster.DiscardLocalDecisions(q.Realm, q.Name, "", kill)
	case route.QueryKillAuthRole:
		s.cluster.DiscardLocalDecisions(q.Realm, "", q.Name, kill)
	case route.QueryKillAll:
		s.cluster.DiscardLocalDecisions(q.Realm, "", "", kill)
	default: // the other nodes do not get this query, or cannot tell the session's user
		if user, node, isKnown := s.directory.Who(q.Realm, q.Session); isKnown && node == 0 {
			s.cluster.DiscardDecisions(q.Realm, user.AuthID, kill)
		} else {
			kill()
		}
	}
}

func (s *Service) endLocalSessions(q *route.Query, done func(tables.PartialResponse)) {
	ids := s.directory.Doomed(q)
	caller, _, _ := s.directory.Who(q.Realm, q.Caller) // the caller is unknown if its node does not replicate sessions
	in := worker.Input{
		Kind: worker.InKill, Err: q.Reason, Text: q.Message, On: q.Kind == route.QueryKillAll,
		By: strings.TrimSpace(fmt.Sprintf("%s (session %d)", caller.AuthID, q.Caller)),
	}

	byWorker := make([][]uint64, len(s.executors))
	for _, id := range ids {
		i := session.IndexOfSessionOwner(id, len(byWorker))
		byWorker[i] = append(byWorker[i], id)
	}

	join := machine.NewCompletionGroup(func() { done(tables.PartialResponse{IDs: ids, Found: len(ids) > 0}) })
	for i, ids := range byWorker {
		if len(ids) > 0 {
			join.Add()
			killSessions(s.executors[i], ids, in, join.Done)
		}
	}
	join.Done()
}

// killSessions ends the given sessions of one worker in batches, and calls done on the cluster loop
// when those sessions have been removed from the directory.
func killSessions(e Executor, ids []uint64, in worker.Input, done func()) {
	e.RunLater(func() {
		n := min(len(ids), killBatchSize)
		for _, id := range ids[:n] {
			in.Session = id
			e.Step(in)
		}

		if n < len(ids) {
			killSessions(e, ids[n:], in, done)
		} else {
			e.RunOnClusterLoopAfterProposals(done)
		}
	})
}
