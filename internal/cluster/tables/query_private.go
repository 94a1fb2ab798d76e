package tables

import "kleeblatt/internal/route"

// Untold returns this node's partial response to a peer's query about sessions. The response covers
// only the sessions that this node does not replicate (the setting "directory: query"), because the
// peer knows all others. If somePeersReplicate is true, the directory holds remote sessions too,
// and must be scanned for the local ones.
func (d *Directory) Untold(q *route.Query, somePeersReplicate bool) (p PartialResponse) {
	r := d.openRealm(q.Realm)
	if !d.localOnly || r == nil {
		return p
	}

	l := &d.sessionsByRealm[r.Index]
	if q.Kind == route.QuerySession {
		if x, known := l.byID.lookup(q.Session); known && x.state == sessionUnreplicated {
			p.Found = true
			p.Element = x.element
		}
		return p
	}

	if somePeersReplicate {
		own := realmSessions{sessionsByRole: map[string]roleSessions{}}
		for id, x := range l.byID.all {
			if x.state == sessionUnreplicated {
				own.addVisibleSession(id, roleOf(x.element))
			}
		}
		l = &own
	}

	switch q.Kind {
	case route.QuerySessionCount:
		p.Count = uint64(l.countMatchingSessions(q))
	case route.QuerySessionList:
		p.IDs = l.listMatchingSessions(q)
	}
	return p
}
