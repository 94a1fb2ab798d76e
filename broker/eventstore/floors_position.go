package eventstore

import (
	"cmp"
	"maps"
	"slices"
)

// Release 0.7 rejects a position with new fields, but passes on the sequences that it does not
// know. A floor is therefore written as a sequence:
//
//	id                    floor.id
//	highestDeliveredSeq   floor.upTo
//	skippedAfter          floorMarker and the subscription id
//	skippedUpTo           floor.after, shifted left by floorFlagBits, and the flags
//	lastUsedAt            floor.eventAt
const (
	floorMarker          = 1 << 55 // above all sequence numbers and subscription ids
	floorFlagReportsLoss = 1 << 0
	floorFlagInherited   = 1 << 1
	floorFlagBits        = 2

	// maxFloorsInPosition limits the floors in a position. Without its floor, a resumed subscriber
	// can get a retry twice, or after newer events.
	maxFloorsInPosition = 64
)

// travelingFloors caches the floors that a reader's positions carry, so that a position need not
// visit all floors.
type travelingFloors struct {
	list        []travelingFloor // the latest first
	needsRefill bool             // the list may lack floors that would fit
}

type travelingFloor struct {
	floor
	subscription uint64
}

// updateTravelingFloors applies a change of x. It reports whether positions may carry any of its
// floors.
func (r *SessionReader) updateTravelingFloors(x *floorSet) bool {
	isOwn := func(f travelingFloor) bool { return f.subscription == x.Subscription }
	var all []travelingFloor
	if r.floors != nil {
		r.floors.list = slices.DeleteFunc(r.floors.list, isOwn)
		all = r.floors.list
	}

	otherCount := len(all)
	for i, f := range x.floors {
		isDisplaced := otherCount == maxFloorsInPosition && compareByRecency(f, all[otherCount-1].floor) > 0
		if !isDisplaced && r.store.now-f.eventAt < floorTravelTime {
			all = slices.Grow(all, min(len(x.floors)-i, maxFloorsInPosition))
			all = append(all, travelingFloor{f, x.Subscription})
		}
	}

	if len(all) == otherCount {
		return false
	}

	slices.SortFunc(all, func(a, b travelingFloor) int { return compareByRecency(a.floor, b.floor) })
	if len(all) > maxFloorsInPosition {
		all = slices.Clone(all[:maxFloorsInPosition])
	}

	r.floors = cmp.Or(r.floors, new(travelingFloors))
	r.floors.list = all
	return true
}

func (r *SessionReader) removeTravelingFloors(id uint64) {
	if t := r.floors; t != nil {
		wasFull := len(t.list) == maxFloorsInPosition
		t.list = slices.DeleteFunc(t.list, func(f travelingFloor) bool { return f.subscription == id })
		t.needsRefill = t.needsRefill || (wasFull && len(t.list) < maxFloorsInPosition)
	}
}

// floorsForPosition returns up to limit floors of recent events, the latest first.
func (r *SessionReader) floorsForPosition(limit int) []travelingFloor {
	t := r.floors
	if t == nil {
		return nil
	}

	if t.needsRefill {
		t.needsRefill = false
		for _, sub := range r.subscriptions {
			if x := r.store.floors.bySubscriber[r.subscriber(sub.id)]; x != nil {
				r.updateTravelingFloors(x)
			}
		}
	}

	t.list = slices.DeleteFunc(t.list, func(f travelingFloor) bool { return r.store.now-f.eventAt >= floorTravelTime })
	if len(t.list) == 0 {
		r.floors = nil
	}
	return t.list[:min(len(t.list), limit)]
}

func (f travelingFloor) asSequence() sequenceEntry {
	x := sequenceEntry{
		id:                  f.id,
		highestDeliveredSeq: f.upTo,
		skippedAfter:        floorMarker | f.subscription,
		skippedUpTo:         f.after << floorFlagBits,
		lastUsedAt:          f.eventAt,
	}
	if f.reportsLoss {
		x.skippedUpTo |= floorFlagReportsLoss
	}
	if f.isInherited {
		x.skippedUpTo |= floorFlagInherited
	}
	return x
}

// restoreFloors moves the floors out of a position's sequences, and gives them to the resumed
// subscriptions.
func (r *SessionReader) restoreFloors(p *Position) {
	bySubscription := map[uint64][]floor{}
	sequences := p.onceSequences[:0]
	for i, x := range p.onceSequences {
		if x.skippedAfter&floorMarker == 0 {
			sequences = append(sequences, x)
			continue
		}

		if sub := x.skippedAfter &^ floorMarker; r.HasSubscription(sub) {
			if len(bySubscription) == 0 { // usually one subscription has all the remaining entries
				bySubscription[sub] = make([]floor, 0, len(p.onceSequences)-i)
			}
			bySubscription[sub] = append(bySubscription[sub], floor{
				id:          x.id,
				after:       x.skippedUpTo >> floorFlagBits,
				upTo:        x.highestDeliveredSeq,
				eventAt:     x.lastUsedAt,
				isInherited: x.skippedUpTo&floorFlagInherited != 0,
				reportsLoss: x.skippedUpTo&floorFlagReportsLoss != 0,
			})
		}
	}
	p.onceSequences = sequences

	t := &r.store.floors
	for _, sub := range slices.Sorted(maps.Keys(bySubscription)) {
		x := t.beginUpdate(r.subscriber(sub))
		x.floors = append(x.floors, bySubscription[sub]...)
		t.finishUpdate(x)
		r.updateTravelingFloors(x)
	}
}
