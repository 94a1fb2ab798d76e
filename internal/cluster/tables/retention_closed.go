package tables

import "kleeblatt/internal/route"

// Tombstones do not keep a realm open, because they can stay forever, and an open realm counts
// toward limits.realms and has state in every worker. While its realm is closed, a tombstone
// belongs to a placeholder (route.Realms.Placeholder) that only the Retention knows. It is
// replicated, stored and dropped like any other.
//
//	realm is freed                              RealmsFreed ─▶ the tombstones move to a placeholder
//	tombstone arrives for a closed realm        realmFor ─▶ a placeholder
//	event or tombstone arrives in an open one   realmFor ─▶ the tombstones move to the open realm
//	client subscribes                           RestoreTombstones ─▶ the same
//
// A client can open a realm before its tombstones have moved back. Workers do not miss them,
// because the realm has neither an event that they could hide nor a subscriber to notify.

// realmFor returns the realm in which an event or tombstone belongs, with all tombstones of that
// name. An event opens the realm, and a tombstone does not. The result is nil if the name is
// invalid or the realm cannot be opened.
func (ret *Retention) realmFor(name string, isTombstone bool) *route.Realm {
	if !isTombstone && ret.config.Realms.Open(name) == nil {
		return nil
	}
	if r := ret.existingRealm(name); r != nil {
		return r
	}
	return ret.config.Realms.Placeholder(name)
}

// existingRealm is like realmFor, but returns nil for a closed realm without tombstones.
func (ret *Retention) existingRealm(name string) *route.Realm {
	r := ret.config.Realms.Get(name)
	held := ret.tombstoneUsage.realms[name]
	switch {
	case r != nil && !r.Freed():
		if held != nil && held.realm != r {
			ret.moveTombstones(held, r)
		}
		return r
	case held != nil:
		return held.realm
	}
	return nil
}

// RestoreTombstones returns the tombstones of a realm that has been opened again to the workers.
func (ret *Retention) RestoreTombstones(name string) { ret.existingRealm(name) }

// RealmsFreed keeps the tombstones of realms that have just been freed.
func (ret *Retention) RealmsFreed(freed []*route.Realm) {
	for _, r := range freed {
		if held := ret.tombstoneUsage.realms[r.Name]; held != nil && held.realm == r {
			ret.moveTombstones(held, ret.config.Realms.Placeholder(r.Name))
		}
	}
}

// renewPlaceholders applies a reloaded configuration to the tombstones of closed realms.
func (ret *Retention) renewPlaceholders() {
	renewed := map[*route.Realm]bool{}
	for _, k := range ret.entryList {
		if !k.realm.Opened() && !renewed[k.realm] {
			ret.moveTombstones(ret.tombstoneUsage.realms[k.realm.Name], ret.config.Realms.Placeholder(k.realm.Name))
			renewed[k.realm] = true
		}
	}
}

// moveTombstones moves the tombstones of a realm without events to another instance of that realm,
// which is empty.
func (ret *Retention) moveTombstones(held *realmTombstones, to *route.Realm) {
	to.SetRetained(held.realm.Retained())
	held.realm.SetRetained(nil)
	held.realm = to

	for _, k := range held.evictionQueue.entries {
		k.realm = to
		ret.tombstoneUsage.inClosedRealms.remove(k)
		ret.indexIfRealmIsClosed(k)
	}
}

// indexIfRealmIsClosed lets other realms evict a tombstone, if its realm is closed and it is not
// from Clear.
func (ret *Retention) indexIfRealmIsClosed(k *retainedEntry) {
	if !k.realm.Opened() && !isClearTombstone(k.event) {
		ret.tombstoneUsage.inClosedRealms.add(k)
	}
}
