package eventstore

import (
	"cmp"

	"kleeblatt/internal/route/wire"
)

const (
	// minSetsForFloorFilter is the number of subscribers with floors from which a worker has a
	// floorFilter.
	minSetsForFloorFilter = 64
	floorFilterSlots      = 4096
)

// floorFilter shows that a publication is above the floors of all subscribers, as nearly every one
// is. That saves a search, and its cache misses, for each viewer of a large room.
type floorFilter struct {
	// slots holds an upper bound of the floors whose ids have the same remainder.
	slots [floorFilterSlots]floorBound

	// The floor ids of the latest publication, which are the same for all its subscribers.
	latest                      subscriptionSequence
	latestID, latestInheritedID uint64
}

type floorBound struct {
	upTo      uint64
	expiresAt int64 // when the last of its sets expires
}

// updateFilter covers a set that has changed.
func (fl *Floors) updateFilter(x *floorSet) {
	if fl.filter != nil {
		fl.addToFilter(x)
		return
	}

	if len(fl.bySubscriber) >= cmp.Or(fl.store.config.StepLimit, minSetsForFloorFilter) {
		fl.filter = new(floorFilter)
		for e := fl.inExpiryOrder.Front(); e != nil; e = e.Next() {
			fl.addToFilter(e.Value.(*floorSet))
		}
	}
}

func (fl *Floors) addToFilter(x *floorSet) {
	raise := func(id, upTo uint64) {
		b := &fl.filter.slots[id%floorFilterSlots]
		if b.expiresAt <= fl.store.now {
			b.upTo = 0
		}
		*b = floorBound{max(b.upTo, upTo), max(b.expiresAt, x.expiresAt)}
	}

	for _, f := range x.floors {
		raise(f.id, f.upTo)
	}
	for _, e := range x.returned {
		if e.Sequence != 0 {
			raise(fl.idOf(x.Subscription, e.Sequence, false), e.N)
		}
	}
}

// isAboveAllFloors reports whether a publication is certainly hidden from none of a subscription's
// subscribers.
func (fl *Floors) isAboveAllFloors(subscription uint64, f *wire.Frame) bool {
	t := fl.filter
	if t == nil {
		return false
	}
	k := f.Key()
	if k.Sequence == 0 || f.IsHeldCopy() {
		return false
	}

	if current := (subscriptionSequence{subscription, k.Sequence}); current != t.latest {
		t.latest = current
		t.latestID = fl.idOf(subscription, k.Sequence, false)
		t.latestInheritedID = fl.idOf(subscription, k.Sequence, true)
	}
	return k.N > max(t.slots[t.latestID%floorFilterSlots].upTo, t.slots[t.latestInheritedID%floorFilterSlots].upTo)
}
