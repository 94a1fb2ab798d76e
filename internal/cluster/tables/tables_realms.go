package tables

import (
	"slices"

	"kleeblatt/internal/route"
)

// FreeRealms frees those of the unused realms (route.Realm.Unused) that have no entries in the
// tables or the directory, and returns them. Their indexes can be reused at once. The caller must
// have committed the tables.
func (t *Tables) FreeRealms(d *Directory, unused []*route.Realm) []*route.Realm {
	t.addNewRealms()
	d.addNewRealms()

	// Entries of unreachable nodes are not charged to a realm. A realm can therefore count as
	// unused although it still has such entries in the index or the directory. Those realms must
	// not be freed.
	unused = slices.DeleteFunc(unused, func(r *route.Realm) bool {
		s := &t.draftSnapshots[r.Index]
		l := &d.sessionsByRealm[r.Index]
		return s.Broker.Len()+s.Dealer.Len()+s.Vacated.Len()+l.byID.len()+len(l.clientDetailsByID) > 0
	})
	if len(unused) == 0 {
		return nil
	}

	busy := make([]bool, len(t.draftSnapshots))
	t.markRealmsInUse(busy)
	d.markRealmsInUse(busy)
	freed := t.realms.Free(slices.DeleteFunc(unused, func(r *route.Realm) bool { return busy[r.Index] }))

	for _, r := range freed {
		d.sessionsByRealm[r.Index] = newRealmSessions()
		if a := t.metaEvents; a != nil {
			*a.realmState(r.Index) = realmMetaEvents{}
			for i := range a.nodes {
				delete(a.nodes[i].untrackedRealms, r.Index)
			}
		}
	}
	return freed
}

// markRealmsInUse sets busy[i] for each realm index i that a pending change, claim, conflict or
// other state of the tables still refers to.
func (t *Tables) markRealmsInUse(busy []bool) {
	markRealmsOfKeys(busy, t.changesInFlight)
	markRealmsOfKeys(busy, t.remoteClaims)

	for k := range t.shardHashByCallee {
		busy[k.key.realmIndex] = true
	}
	for k := range t.takeoverRights {
		busy[k.key.realmIndex] = true
	}
	for _, a := range t.delayedResponses {
		busy[a.key.realmIndex] = true
	}
	for _, v := range t.losingConflicts {
		busy[v.key.realmIndex] = true
	}

	if a := t.metaEvents; a != nil {
		markRealmsOfKeys(busy, a.unreportedRemovalCounts)
		markRealmsOfKeys(busy, a.unreportedCalleeCounts)
	}
}

func markRealmsOfKeys[V any](busy []bool, m map[tableKey]V) {
	for k := range m {
		busy[k.realmIndex] = true
	}
}

func (d *Directory) markRealmsInUse(busy []bool) {
	for _, item := range d.metaEventQueue.events[d.metaEventQueue.headIndex:] {
		busy[item.realmIndex] = true
	}
	for i := range d.sessionsByNode {
		for _, j := range d.sessionsByNode[i].joinsDeferredUntilSynced {
			busy[j.key.realmIndex] = true
		}
	}
}
