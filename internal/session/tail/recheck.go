package tail

import (
	"maps"
	"slices"
)

// The worker that gets a call of kleeblatt.user.recheck records a RecheckRequest, and every worker
// records a Recheck for each of the user's sessions. These records share no id, so the Merger
// matches them by user and time. It counts each session once, so that overlapping rechecks of one
// user get the right count too.

type realmUser struct{ realm, authID string }

// recheckedSessions holds the time of each session's latest Recheck.
type recheckedSessions map[realmUser]map[uint64]int64

func (r recheckedSessions) add(l *Line) {
	user := realmUser{l.Realm, l.AuthID}
	if r[user] == nil {
		r[user] = map[uint64]int64{}
	}
	r[user][l.Session] = l.At
}

func (r recheckedSessions) countSince(user realmUser, since int64) (n uint64) {
	for _, at := range r[user] {
		if at >= since {
			n++
		}
	}
	return n
}

func (r recheckedSessions) forgetBefore(limit int64) {
	maps.DeleteFunc(r, func(_ realmUser, sessions map[uint64]int64) bool {
		maps.DeleteFunc(sessions, func(_ uint64, at int64) bool { return at < limit })
		return len(sessions) == 0
	})
}

// describeRecheckedSessions returns the count for the line of a RecheckRequest.
func (m *Merger) describeRecheckedSessions(l *queuedLine) string {
	// The times of different nodes are estimates, so a session's record may seem to precede the
	// request.
	count := m.rechecked.countSince(realmUser{l.Realm, l.AuthID}, l.At-int64(reorderDelay))
	mayLackRecords := slices.ContainsFunc(slices.Collect(maps.Values(m.nodes)), func(n *nodeState) bool {
		return n.sectionNumbers == nil || n.lastRecheckGapAt > l.At ||
			n.reportedUntil < l.At+int64(reorderDelay)
	})

	switch {
	case mayLackRecords:
		return "at least " + plural(count, "session")
	case count == 0:
		return "0 sessions: no session has this authid"
	}
	return plural(count, "session")
}
