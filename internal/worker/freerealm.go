package worker

import (
	"maps"
	"math"
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/wamp"
)

// A templated realm is freed when nothing refers to it. The cluster loop decides that. Workers pin a realm for as long
// as they have something there that the cluster loop may not know of yet: a session, from WELCOME until the directory
// has its end, or a proposal in flight. A freed realm cannot be pinned, and the next HELLO opens a new one.

// freed is Realm.pins of a realm that was freed.
const freed = math.MinInt64

// Templated reports whether the realm was created from a template.
func (r *Realm) Templated() bool { return r.templated }

// Freed reports whether the realm is closed. It stays in Realms.All until another realm takes its index.
func (r *Realm) Freed() bool { return r.pins.Load() == freed }

// Unused reports whether the realm is a templated one without pins, table elements and retained events.
func (r *Realm) Unused() bool {
	return r.templated && r.pins.Load() == 0 && r.tableBytes.Load() == 0 && r.Retained().Len() == 0
}

func (r *Realm) pin() bool {
	for {
		n := r.pins.Load()
		if n == freed {
			return false
		}
		if r.pins.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Unpin releases the pin of a session whose end the directory has processed.
func (r *Realm) Unpin() { r.pins.Add(-1) }

// Templated returns how many templated realms are open, and how many the clients of this node may open.
func (r *Realms) Templated() (open, limit int) {
	set := r.set.Load()
	return len(set.list) - len(set.free) - r.configured, r.max - r.configured
}

// Free closes those of the realms that are still not pinned, and returns them. Only the cluster loop may call it, and it
// has to give every worker InRealmsFreed afterwards.
func (r *Realms) Free(unused []*Realm) []*Realm {
	unused = slices.DeleteFunc(unused, func(x *Realm) bool { return !x.pins.CompareAndSwap(0, freed) })
	for len(unused) > 0 {
		if set := r.set.Load(); r.set.CompareAndSwap(set, set.without(unused)) {
			break
		}
	}
	return unused
}

// without returns the set in which the indexes of the realms are free.
func (s *realmSet) without(realms []*Realm) *realmSet {
	out := &realmSet{list: s.list, free: slices.Clip(s.free), byName: s.byName}
	for i := range out.byName {
		out.byName[i] = maps.Clone(out.byName[i])
	}
	for _, x := range realms {
		out.free = append(out.free, x.Index)
		if shard := *out.shard(wamp.Octets(x.Name)); shard[x.Name] == x { // a new realm may have the name already
			delete(shard, x.Name)
		}
	}
	return out
}

// onRealmsFreed drops what the worker has cached for the realms.
func (w *Worker) onRealmsFreed(realms []*Realm) {
	for _, r := range realms {
		if r.Index < RealmsCounted {
			w.stats.Realms[r.Index] = RealmStats{}
		}
	}
	clear(w.quotas) // sessions keep theirs
	var idle []uint32
	for r, slot := range w.inquiries.internal {
		if r.Freed() && w.caller.Pending(dealer.Slot(slot)) == 0 {
			delete(w.inquiries.internal, r)
			idle = append(idle, slot)
		}
	}
	slices.Sort(idle)
	for _, slot := range idle {
		w.sessions[slot], w.receivers[slot] = session{}, receiver{}
		w.free = append(w.free, slot)
	}
}
