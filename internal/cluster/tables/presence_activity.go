package tables

// VisitUserActivity reports the sessions of some users in all realms. It calls visit with 0 for a
// user who has an open session, and with the id of the last session for one in the grace period.
// Like Directory.Users, it starts counting the users, so the first calls may miss some.
func (d *Directory) VisitUserActivity(authIDs map[string]bool, visit func(authID string, endedSession uint64)) {
	for realm := range d.sessionsByRealm {
		// A realm without users is left alone, so that it can be freed.
		s := &d.sessionsByRealm[realm]
		if s.byID.len() == 0 && (s.users == nil || len(s.users.graceEntryByAuthID) == 0) {
			continue
		}

		u := d.ensureUsersCounted(realm)
		u.listRequested = true
		visitCommonKeys(authIDs, u.sessionCountByAuthID, func(name string) { visit(name, 0) })
		visitCommonKeys(authIDs, u.graceEntryByAuthID, func(name string) {
			visit(name, u.graceEntryByAuthID[name].Value.(*userInGracePeriod).lastSession)
		})
	}
}

// visitCommonKeys takes time in proportion to the smaller map.
func visitCommonKeys[A, B any](a map[string]A, b map[string]B, visit func(string)) {
	if len(a) > len(b) {
		visitCommonKeys(b, a, visit)
		return
	}

	for key := range a {
		if _, found := b[key]; found {
			visit(key)
		}
	}
}
