package eventstore

import (
	"cmp"
	"maps"
	"slices"
)

// maxFloorsInPosition limits the floors in a position. Without its floor, a resumed subscriber can
// get a retry twice, or after newer events.
const maxFloorsInPosition = 64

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

func (e *messageEncoder) writeFloors(floors []travelingFloor, now int64) {
	e.writeCount(len(floors))
	for _, f := range floors {
		e.writeID(f.subscription)
		e.writeID(f.id)
		e.writeUint(f.after)
		e.writeUint(f.upTo)
		e.writeAge(f.eventAt, now)
		e.writeFlags(f.isInherited, f.reportsLoss)
	}
}

func (d *messageDecoder) readFloors(now int64) []travelingFloor {
	floors := make([]travelingFloor, d.readUintUpTo(maxFloorsInPosition))
	for i := range floors {
		f := &floors[i]
		f.subscription = d.readID()
		f.id = d.readID()
		f.after = d.readUint()
		f.upTo = d.readUint()
		f.eventAt = d.readTime(now)
		d.readFlags(&f.isInherited, &f.reportsLoss)
	}
	return floors
}

// restoreFloors gives the floors of a position to the resumed subscriptions.
func (r *SessionReader) restoreFloors(p *Position) {
	bySubscription := map[uint64][]floor{}
	for i, f := range p.floors {
		if !r.HasSubscription(f.subscription) {
			continue
		}

		if len(bySubscription) == 0 { // usually one subscription has all the remaining floors
			bySubscription[f.subscription] = make([]floor, 0, len(p.floors)-i)
		}
		bySubscription[f.subscription] = append(bySubscription[f.subscription], f.floor)
	}

	t := &r.store.floors
	for _, sub := range slices.Sorted(maps.Keys(bySubscription)) {
		x := t.beginUpdate(r.subscriber(sub))
		x.floors = append(x.floors, bySubscription[sub]...)
		t.finishUpdate(x)
		r.updateTravelingFloors(x)
	}
}
