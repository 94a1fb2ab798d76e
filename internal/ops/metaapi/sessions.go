package metaapi

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"

	"github.com/tinylib/msgp/msgp"
)

// Depending on its directory setting, a node either replicates its sessions to its peers or must be
// queried for them. A cluster has both kinds of nodes while an operator changes that setting. A
// response therefore combines the local directory with the results of the nodes that do not
// replicate.

func mustQueryForSessions(p peer.Info) bool { return p.Directory == peer.DirectoryQueried }

// isDirectoryPartial reports whether the local directory may lack the sessions of a peer to which
// this node routes messages.
func (s *Service) isDirectoryPartial() bool {
	return peer.AnyMatches(s.cluster, func(p peer.Info) bool { return p.Routed() && mustQueryForSessions(p) })
}

func (s *Service) unreplicatedSessions(q *route.Query) tables.PartialResponse {
	return s.directory.Untold(q, peer.AnyMatches(s.cluster, func(p peer.Info) bool { return !mustQueryForSessions(p) }))
}

// handleSessionQuery implements wamp.session.count, list and get.
func (s *Service) handleSessionQuery(q *route.Query, respond func(route.Response)) {
	merged := s.directory.PartialAnswer(q)
	complete := !s.anyPeerMissing()
	reply := func() {
		a := merged.Return(q)
		a.Incomplete = !complete
		respond(a)
	}

	join := machine.NewCompletionGroup(func() {
		if q.Kind != route.QuerySession || !merged.Found || merged.More != "" {
			reply()
			return
		}
		s.fetchConnectionDetails(q, func(details []byte) {
			merged.More = string(details)
			reply()
		})
	})
	defer join.Done()

	if (q.Kind == route.QuerySession && merged.Found) || !s.isDirectoryPartial() {
		return
	}

	join.Add()
	s.requestPeerResults(q, mustQueryForSessions, merged.Add, func(all bool) {
		complete = complete && all
		join.Done()
	})
}

// handleUsersQuery responds to a query for the users that are online, as soon as the directory has
// counted them.
func (s *Service) handleUsersQuery(q *route.Query, respond func(route.Response)) {
	a, counted := s.directory.Users(q)
	if !counted {
		s.executors[0].RunLater(func() { s.handleUsersQuery(q, respond) })
		return
	}

	a.Incomplete = s.config.SessionsNotReplicated || s.anyPeerMissing() || s.isDirectoryPartial()
	respond(a)
}

// fetchConnectionDetails requests a session's transport details from the event loop that serves the
// session. These details are not replicated, to save memory. The done function receives nil if the
// session's node does not respond.
func (s *Service) fetchConnectionDetails(q *route.Query, done func(details []byte)) {
	_, slot, known := s.directory.Who(q.Realm, q.Session)
	if known && slot == 0 {
		s.localConnectionDetails(q.Session, done)
		return
	}

	shouldQueryPeer := mustQueryForSessions
	if known {
		shouldQueryPeer = selectPeerInSlot(slot)
	}

	var details []byte
	peer.Request{
		Kind: wire.RequestConnectionInfo,
		Body: msgp.AppendUint64(nil, q.Session),
		To:   shouldQueryPeer,
	}.Gather(s.cluster, func(response []byte) {
		if len(response) > 0 {
			details = append(details[:0], response...)
		}
	}, func(bool) { done(details) })
}

func (s *Service) serveConnectionDetails(_ string, body []byte, respond func([]byte, bool)) {
	session, _, err := msgp.ReadUint64Bytes(body)
	if err != nil {
		respond(nil, false)
		return
	}
	s.localConnectionDetails(session, func(details []byte) { respond(details, true) })
}

func (s *Service) localConnectionDetails(session uint64, done func(details []byte)) {
	e := s.executorOf(session)
	e.RunLater(func() {
		details := e.ConnectionDetails(session)
		e.RunOnClusterLoopAfterProposals(func() { done(details) })
	})
}
