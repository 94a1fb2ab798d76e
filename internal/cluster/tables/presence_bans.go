package tables

import (
	"cmp"
	"maps"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A user normally stays online for a grace period after its session ends, but not if the session
// was revoked. The session's node ends the session and sends a note
// (wire.EncodeSessionRevokedNote), so that the other nodes skip the grace period too. When a user
// is banned, each node also ends the user's running grace periods. It stops counting the user's
// sessions on unreachable nodes, because those nodes cannot report the revocation.

// BannedUsersByRealm is a set of authids by realm.
type BannedUsersByRealm map[string]map[string]bool

// proposeSessionRevoked marks a local session as revoked, and notifies the peers with an element
// that it adds to the local set and removes at once.
func (d *Directory) proposeSessionRevoked(r *route.Realm, session uint64, out []Effect) []Effect {
	d.markSessionRevoked(sessionKey{r.Index, session})
	if d.localOnly {
		return out
	}

	note := wire.EncodeSessionRevokedNote(r.Name, session)
	return append(out,
		Effect{Kind: TxPropose, Token: directoryProposalBit, Op: SetChange{Add: true, Element: note}},
		Effect{Kind: TxPropose, Token: directoryProposalBit, Op: SetChange{Element: note}})
}

// RemoteRevoked handles the element with which a peer reports that one of its sessions has been
// revoked.
func (d *Directory) RemoteRevoked(node route.NodeSlot, element string) {
	e, err := wire.ParseElement(element)
	if err != nil {
		return
	}
	if r := d.openRealm(e.Realm); r != nil && d.sessionsByRealm[r.Index].byID.get(e.Session).node == node {
		d.markSessionRevoked(sessionKey{r.Index, e.Session})
	}
}

// markSessionRevoked marks a session as revoked, so that it no longer makes its user count as
// online.
func (d *Directory) markSessionRevoked(k sessionKey) {
	l := &d.sessionsByRealm[k.realmIndex]
	x, known := l.byID.lookup(k.session)
	if !known || !x.isVisible() || l.revokedSessionIDs[k.session] {
		return
	}

	d.updateUserPresence(k, x.element, userRevoked)
	if l.revokedSessionIDs == nil {
		l.revokedSessionIDs = map[uint64]bool{}
	}
	l.revokedSessionIDs[k.session] = true
}

// Ban takes banned users offline unless they have a session on a reachable node. It also discards
// the testaments of their sessions on unreachable nodes, except for those that are to be retained.
func (d *Directory) Ban(bans BannedUsersByRealm, unreachable topics.NodeSet) {
	var withSessions topics.NodeSet
	for node := range unreachable.Each {
		if d.sessionsByNode[node].visibleSessionCount > 0 {
			withSessions.Add(node)
		}
	}

	for _, realm := range slices.Sorted(maps.Keys(bans)) {
		r := d.realms.Get(realm)
		if r == nil || r.Index >= len(d.sessionsByRealm) {
			continue
		}
		if !withSessions.Empty() {
			d.banSessions(r.Index, bans[realm], withSessions)
		}
		d.endGracePeriods(r.Index, bans[realm])
	}
}

func (d *Directory) banSessions(realm int, authIDs map[string]bool, nodes topics.NodeSet) {
	l := &d.sessionsByRealm[realm]
	var ids []uint64
	for id, x := range l.byID.all {
		if nodes.Has(uint8(x.node)) && !l.revokedSessionIDs[id] && authIDs[authIDOf(x.element)] {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	for _, id := range ids {
		d.markSessionRevoked(sessionKey{realm, id})
	}
	if len(ids) == 0 {
		return
	}

	for node := range nodes.Each {
		for id, x := range d.sessionsByNode[node].testaments {
			e, _ := wire.ParseElement(x.element)
			if _, banned := slices.BinarySearch(ids, e.Session); banned && !hasRetainFlag(e.Frame) {
				d.forgetTestament(route.NodeSlot(node), id)
			}
		}
	}
}

// Ban ends those topic memberships of banned users that are in their grace period or belong to an
// unreachable node. It scans all topics that have members.
func (rs *Rooms) Ban(bans BannedUsersByRealm, unreachable topics.NodeSet, now int64) {
	isAwayOrUnreachable := func(s *storedMembership) bool {
		return s.isInGracePeriod() || unreachable.Has(uint8(s.node))
	}

	var ended []membership
	for _, r := range rs.rooms {
		banned := bans[r.key.realm]
		collect := func(m membership) bool {
			if _, ok := banned[m.AuthID]; ok && isAwayOrUnreachable(&m.storedMembership) {
				ended = append(ended, m)
			}
			return true
		}

		if len(banned) < len(r.memberships.memberships) {
			for name := range banned {
				r.memberships.forEachOfUser(name, collect)
			}
			continue
		}

		for i := range r.memberships.memberships {
			if s := &r.memberships.memberships[i]; isAwayOrUnreachable(s) {
				collect(s.parse())
			}
		}
	}

	slices.SortFunc(ended, func(a, b membership) int { return cmp.Compare(a.element, b.element) })
	for _, m := range ended {
		rs.dropWithLeaveMarker(rs.rooms[roomKey{m.Realm, m.Topic}], &m, now)
	}
}

// commonKeys returns the sorted keys that two maps share. It iterates over the smaller map.
func commonKeys[A, B any](a map[string]A, b map[string]B) (keys []string) {
	if len(a) > len(b) {
		return commonKeys(b, a)
	}

	for k := range a {
		if _, shared := b[k]; shared {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys
}
