package eventstore

import (
	"cmp"
	"container/list"
	"slices"

	"kleeblatt/internal/route/wire"
)

// A subscription can get events that its session's reader never sees: in a result of
// kleeblatt.session.last, and live, before it becomes kept. Floors keep the retries and delayed
// copies of those events from following them.
//
//  1. A result gives a kept subscription a floor in each publisher sequence, at the sequence's
//     latest event in the result. The subscription gets nothing at or below it. The result is the
//     end of the history, so a lower event is in the result or precedes it. If that is uncertain,
//     because the result is incomplete or has skipped a replay, a gap notice replaces the event.
//  2. An ordinary subscription only skips the events of the result themselves. It has no gap
//     notices, and an earlier handler that shares it may still need the lower events. Events
//     without x_once are skipped in the same way, and a kept subscription also skips their source's
//     earlier events (floors_past.go).
//  3. A subscription that becomes kept inherits floors for the events that it has had
//     (floors_inherit.go).
//  4. The floors of recent events travel in the position (floors_position.go, floors_age.go).
//
// A floor belongs to one subscription, because a sequence spans topics: its lower events on other
// topics may be in transit.

const (
	// maxFloors limits the floors and returned events of a worker. The subscriptions with the
	// oldest results lose theirs first. They can then get a retry twice, or after newer events.
	maxFloors = 1 << 20
	// maxEarlierFloors limits what a subscription remembers of its earlier results, and thus the
	// work for each result.
	maxEarlierFloors = 4096
	// floorSetOverhead is about the memory of an empty floorSet, in floors.
	floorSetOverhead = 4
)

// Subscriber identifies one session's subscription.
type Subscriber struct {
	Subscription uint64
	SessionSlot  uint32
}

// floor hides the numbers in (after, upTo] of one sequence.
type floor struct {
	id          uint64 // see Floors.idOf
	after, upTo uint64 // after is 0 unless the floor is inherited
	eventAt     int64  // when the event upTo was published
	isInherited bool
	reportsLoss bool // a handler may lack the hidden events
}

type returnedEvent struct {
	wire.PublicationKey
	eventAt int64
}

// floorSet holds what one subscriber must not get.
type floorSet struct {
	Subscriber
	floors               []floor         // sorted by id
	returned             []returnedEvent // sorted by key; see rule 2
	returnedMayHaveHoles bool
	hasInherited         bool
	expiresAt            int64
	size                 int           // its part of Floors.size
	element              *list.Element // in Floors.inExpiryOrder
}

// Floors holds the floors of a worker's subscribers.
type Floors struct {
	store         *Store
	bySubscriber  map[Subscriber]*floorSet
	inExpiryOrder list.List
	size          int
	filter        *floorFilter // nil while there are few sets
	deliveries    ordinaryDeliveries
	nextSampleAt  int64 // see sampleFeedProgress
}

// Floors returns the worker's floors.
func (s *Store) Floors() *Floors { return &s.floors }

// IsEmpty reports whether no subscriber has any state.
func (fl *Floors) IsEmpty() bool { return fl.size == 0 && len(fl.deliveries.serialAtStart) == 0 }

// idOf returns the id of a floor. It hides the sequence from the client, and differs from the
// sequence's pseudonym because a subscription id is never 0.
func (fl *Floors) idOf(subscription, sequence uint64, isInherited bool) uint64 {
	word := hashDomainPseudonym | subscription
	if isInherited {
		word |= 1 << 61
	}
	return sipHash([2]uint64{sequence, fl.store.publicationIDKey}, word)
}

// floorOver returns the floor of the given kind that hides a publication, or nil.
func (fl *Floors) floorOver(x *floorSet, k wire.PublicationKey, isInherited bool) *floor {
	if len(x.floors) == 0 || k.Sequence == 0 || (isInherited && !x.hasInherited) {
		return nil
	}

	id := fl.idOf(x.Subscription, k.Sequence, isInherited)
	i, found := slices.BinarySearchFunc(x.floors, id, func(f floor, id uint64) int { return cmp.Compare(f.id, id) })
	if !found || k.N <= x.floors[i].after || k.N > x.floors[i].upTo {
		return nil
	}
	return &x.floors[i]
}

func (fs *floorSet) searchReturned(k wire.PublicationKey) (index int, found bool) {
	return slices.BinarySearchFunc(fs.returned, k, returnedEvent.Compare)
}

// Covers reports whether the subscriber will not get a publication as a live event.
func (fl *Floors) Covers(to Subscriber, k wire.PublicationKey) bool {
	x := fl.bySubscriber[to]
	if x == nil {
		return false
	}
	_, wasReturned := x.searchReturned(k)
	return wasReturned || fl.floorOver(x, k, false) != nil || fl.floorOver(x, k, true) != nil
}

// Hides reports whether the subscriber must not get a publication.
func (fl *Floors) Hides(to Subscriber, f *wire.Frame) bool {
	if fl.size == 0 {
		return false
	}
	isHidden, _ := fl.check(to, f)
	return isHidden
}

func (fl *Floors) check(to Subscriber, f *wire.Frame) (isHidden, mayBeLost bool) {
	if fl.isAboveAllFloors(to.Subscription, f) {
		return false, false
	}

	x := fl.bySubscriber[to]
	if x == nil {
		return false, false
	}

	// A held copy is hidden if the result had its original, or only later events.
	k := f.OriginalKey()
	i, found := x.searchReturned(k)
	if found || (f.IsHeldCopy() && i < len(x.returned) && x.returned[i].Sequence == k.Sequence) {
		return true, false
	}

	if past := fl.floorOver(x, k, false); past != nil {
		return true, past.reportsLoss && k.N < past.upTo
	}

	// The original of a held copy was not delivered live to the copy's recipients, so the copy's
	// own number counts here.
	if inherited := fl.floorOver(x, f.Key(), true); inherited != nil {
		return true, inherited.reportsLoss
	}
	return false, false
}

// SkipsHiddenEvent is the variant of Floors.Hides for an event that AdmitEvent has accepted. It
// sends the gap notice, if one is needed.
func (r *SessionReader) SkipsHiddenEvent(f *wire.Frame, id uint64) bool {
	return r.store.floors.size > 0 && r.skipIfHidden(f, id)
}

func (r *SessionReader) skipIfHidden(f *wire.Frame, id uint64) bool {
	isHidden, mayBeLost := r.store.floors.check(r.subscriber(id), f)
	current := &r.store.currentDelivery
	if !isHidden && current.replayCursor != nil && !f.IsHeldCopy() {
		isHidden, mayBeLost = r.store.floors.checkSource(r.subscriber(id), f)
	}

	if mayBeLost && current.sourceFeed != nil {
		r.addGap(GapOutOfOrder, current.sourceFeed.node.Name, id)
	}
	if isHidden {
		r.RecordSkippedEvent()
	}

	return isHidden
}

func (r *SessionReader) subscriber(id uint64) Subscriber { return Subscriber{id, r.SessionSlot} }

// beginUpdate returns a subscriber's set, to which the caller can append floors until it calls
// finishUpdate.
func (fl *Floors) beginUpdate(to Subscriber) *floorSet {
	x := fl.bySubscriber[to]
	if x == nil {
		if fl.bySubscriber == nil {
			fl.bySubscriber = map[Subscriber]*floorSet{}
		}
		x = &floorSet{Subscriber: to}
		x.element = fl.inExpiryOrder.PushBack(x)
		fl.bySubscriber[to] = x
	}

	if len(x.floors) > maxEarlierFloors {
		slices.SortFunc(x.floors, compareByRecency)
		x.floors = x.floors[:maxEarlierFloors]
	}
	if len(x.returned) > maxEarlierFloors {
		slices.SortStableFunc(x.returned, func(a, b returnedEvent) int { return cmp.Compare(a.eventAt, b.eventAt) })
		x.returned = slices.Delete(x.returned, 0, len(x.returned)-maxEarlierFloors)
		slices.SortFunc(x.returned, func(a, b returnedEvent) int { return a.Compare(b.PublicationKey) })
	}

	return x
}

// compareByRecency orders the floor with the latest event first.
func compareByRecency(a, b floor) int {
	return cmp.Or(cmp.Compare(b.eventAt, a.eventAt), cmp.Compare(a.id, b.id))
}

// finishUpdate merges the floors with equal ids, and restarts the set's lifetime.
func (fl *Floors) finishUpdate(x *floorSet) {
	slices.SortFunc(x.floors, func(a, b floor) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(b.upTo, a.upTo))
	})

	merged := x.floors[:0]
	for _, f := range x.floors {
		x.hasInherited = x.hasInherited || f.isInherited
		if n := len(merged); n > 0 && merged[n-1].id == f.id {
			merged[n-1].reportsLoss = merged[n-1].reportsLoss || f.reportsLoss
		} else {
			merged = append(merged, f)
		}
	}
	x.floors = merged

	x.expiresAt = fl.store.now + onceSequenceRetention
	fl.inExpiryOrder.MoveToBack(x.element)

	fl.size -= x.size
	x.size = floorSetOverhead + len(x.floors) + len(x.returned)
	fl.size += x.size

	fl.updateFilter(x)
	fl.removeOldest()
	fl.store.ensureHousekeepingScheduled()
}

// removeOldest removes the sets that have expired or exceed maxFloors.
func (fl *Floors) removeOldest() {
	for fl.size > 0 {
		x := fl.inExpiryOrder.Front().Value.(*floorSet)
		if fl.store.now < x.expiresAt && fl.size <= maxFloors {
			return
		}
		fl.removeSet(x)
	}
}

func (fl *Floors) removeSet(x *floorSet) {
	fl.size -= x.size
	fl.inExpiryOrder.Remove(x.element)
	delete(fl.bySubscriber, x.Subscriber)
	if len(fl.bySubscriber) == 0 {
		fl.filter = nil
	}
}

// RemoveSubscriber forgets a subscription that has ended.
func (fl *Floors) RemoveSubscriber(to Subscriber) {
	delete(fl.deliveries.serialAtStart, to)
	if x := fl.bySubscriber[to]; x != nil {
		fl.removeSet(x)
	}
}
