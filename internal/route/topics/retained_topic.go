package topics

import (
	"bytes"
	"cmp"
	"strings"

	"kleeblatt/internal/wamp"
)

// TopicEvents holds the retained events and tombstones of one topic: the latest one for each
// filter. A topic can have one for each user, so an edit or a search takes logarithmic time.
//
// A TopicEvents is immutable. It is never empty, but nil stands for a topic without events.
type TopicEvents struct {
	latest *RetainedEvent
	index  *eventIndex // nil if latest is the only event
}

// eventIndex holds the events of a topic in three orders.
type eventIndex struct {
	byAge       *tree[*RetainedEvent] // the oldest first
	byFilter    *tree[*RetainedEvent] // the tombstones first, and each kind by its encoded filter
	byRecipient *tree[addressedEvent] // by recipient, and for each the latest first

	count, unaddressedCount, bytes int
}

// addressedEvent lists an event under a recipient: a session id, the hash of an authid, or
// anyRecipient.
type addressedEvent struct {
	recipient uint64
	event     *RetainedEvent
}

const (
	// anyRecipient lists the events that have no short list of eligible sessions or authids.
	anyRecipient = 0
	// maxIndexedRecipients limits the memory of an event's entries in eventIndex.byRecipient.
	maxIndexedRecipients = 16
	// shortKeyBytes is the size of an encoded filter that is compared without an allocation.
	shortKeyBytes = 128
)

// Len returns the number of events, including tombstones.
func (t *TopicEvents) Len() int {
	switch {
	case t == nil:
		return 0
	case t.index == nil:
		return 1
	}
	return t.index.count
}

// Bytes returns the approximate memory usage of the events.
func (t *TopicEvents) Bytes() int {
	switch {
	case t == nil:
		return 0
	case t.index == nil:
		return t.latest.Size()
	}
	return t.index.bytes
}

// SearchCost estimates how many events [TopicEvents.Find] has to examine at most.
func (t *TopicEvents) SearchCost() int {
	if t == nil || t.index == nil {
		return 1
	}
	return 1 + t.index.unaddressedCount
}

// Latest returns the latest event or tombstone, or nil.
func (t *TopicEvents) Latest() *RetainedEvent {
	if t == nil {
		return nil
	}
	return t.latest
}

// HasValue reports whether the topic has an event other than a tombstone.
func (t *TopicEvents) HasValue() bool { return t != nil && !t.nextToEvict().Void }

// nextToEvict returns the event whose encoded filter sorts last. It returns a tombstone only if all
// events are tombstones.
func (t *TopicEvents) nextToEvict() *RetainedEvent {
	if t.index == nil {
		return t.latest
	}
	return t.index.byFilter.last()
}

// LatestFirst iterates over the events, from the latest to the oldest.
func (t *TopicEvents) LatestFirst(yield func(*RetainedEvent) bool) {
	if t != nil && t.index != nil {
		t.index.byAge.descend(yield)
	} else if t != nil {
		yield(t.latest)
	}
}

// OldestFirst iterates over the events, from the oldest to the latest.
func (t *TopicEvents) OldestFirst(yield func(*RetainedEvent) bool) {
	if t != nil && t.index != nil {
		t.index.byAge.ascend(yield)
	} else if t != nil {
		yield(t.latest)
	}
}

// Get returns the event whose filter equals f, or nil.
func (t *TopicEvents) Get(f *Filter) *RetainedEvent {
	if t == nil {
		return nil
	}

	var scratch [shortKeyBytes]byte
	key := f.appendCanonicalKey(scratch[:0])
	if t.index == nil {
		if compareFilters(key, t.latest) != 0 {
			return nil
		}
		return t.latest
	}

	for _, isVoid := range [...]bool{false, true} {
		if e := t.index.byFilter.get(func(x *RetainedEvent) int { return compareSlots(isVoid, key, x) }); e != nil {
			return e
		}
	}
	return nil
}

// LatestFor returns the latest event that admits the given subscriber. It returns nil if there is
// none, or if that event is a tombstone.
func (t *TopicEvents) LatestFor(session uint64, authID, authRole string) *RetainedEvent {
	e := t.Find(session, nil, authID, func(e *RetainedEvent) bool { return e.Admits(session, authID, authRole) })
	if e == nil || e.Void {
		return nil
	}
	return e
}

// Find returns the latest event or tombstone for which admits returns true, or nil. It may skip the
// events whose lists of eligible recipients rule out a subscriber with these ids.
// earlierRecipients has its earlier session ids, and the Hash of each earlier authid.
func (t *TopicEvents) Find(
	session uint64,
	earlierRecipients []uint64,
	authID string,
	admits func(*RetainedEvent) bool,
) (found *RetainedEvent) {
	switch {
	case t == nil:
		return nil
	case admits(t.latest):
		return t.latest
	case t.index == nil:
		return nil
	}

	search := func(recipient uint64) {
		from := func(x addressedEvent) int { return cmp.Compare(recipient, x.recipient) }
		t.index.byRecipient.ascendFrom(from, func(x addressedEvent) bool {
			if x.recipient != recipient || (found != nil && compareAges(x.event, found) <= 0) {
				return false
			}
			if !admits(x.event) {
				return true
			}

			found = x.event
			return false
		})
	}

	search(session)
	for _, id := range earlierRecipients {
		search(id)
	}
	search(Hash(authID))
	search(anyRecipient)
	return found
}

// with returns the events with e added. None of them may have the filter of e.
func (t *TopicEvents) with(e *RetainedEvent) *TopicEvents {
	if t == nil {
		return &TopicEvents{latest: e}
	}

	index := new(eventIndex)
	if t.index == nil {
		index.edit(t.latest, 1)
	} else {
		*index = *t.index
	}

	index.edit(e, 1)
	return &TopicEvents{index.byAge.last(), index}
}

// without returns the events without e, which must be one of them.
func (t *TopicEvents) without(e *RetainedEvent) *TopicEvents {
	if t.index == nil {
		return nil
	}

	index := new(*t.index)
	index.edit(e, -1)
	if index.count == 1 {
		return &TopicEvents{latest: index.byAge.last()}
	}
	return &TopicEvents{index.byAge.last(), index}
}

// edit adds e to the index if sign is 1, and removes it if sign is -1.
func (ix *eventIndex) edit(e *RetainedEvent, sign int) {
	ix.count += sign
	ix.bytes += sign * e.Size()

	var scratch [shortKeyBytes]byte
	key := e.Filter.appendCanonicalKey(scratch[:0])
	ix.byFilter = edited(ix.byFilter, e, sign, func(x *RetainedEvent) int { return compareSlots(e.Void, key, x) })
	ix.byAge = edited(ix.byAge, e, sign, func(x *RetainedEvent) int { return compareAges(e, x) })

	editRecipient := func(recipient uint64) {
		ix.byRecipient = edited(ix.byRecipient, addressedEvent{recipient, e}, sign, func(x addressedEvent) int {
			if recipient != x.recipient {
				return cmp.Compare(recipient, x.recipient)
			}
			return compareAges(x.event, e)
		})
	}

	switch f := &e.Filter; {
	case f.Has&HasEligible != 0 && len(f.Eligible) <= maxIndexedRecipients:
		for _, id := range f.Eligible {
			editRecipient(id)
		}
	case f.Has&HasEligibleAuthID != 0 && len(f.EligibleAuthID) <= maxIndexedRecipients:
		for _, authID := range f.EligibleAuthID {
			editRecipient(Hash(wamp.UnsafeString(authID)))
		}
	default:
		ix.unaddressedCount += sign
		editRecipient(anyRecipient)
	}
}

func edited[T any](t *tree[T], value T, sign int, compare func(T) int) *tree[T] {
	if sign < 0 {
		return t.without(compare)
	}
	return t.with(value, compare)
}

// compareAges orders events like [RetainedEvent.Newer], and those of equal age by their filters.
func compareAges(a, b *RetainedEvent) int {
	if a.Clock != b.Clock {
		return cmp.Compare(a.Clock, b.Clock)
	}
	if order := strings.Compare(a.Node, b.Node); order != 0 || a == b {
		return order
	}
	return compareFilters(a.Filter.appendCanonicalKey(nil), b)
}

// compareSlots compares a position in eventIndex.byFilter with that of x.
func compareSlots(isVoid bool, key []byte, x *RetainedEvent) int {
	switch {
	case isVoid == x.Void:
		return compareFilters(key, x)
	case isVoid:
		return -1
	}
	return 1
}

// compareFilters compares an encoded filter with that of x.
func compareFilters(key []byte, x *RetainedEvent) int {
	var scratch [shortKeyBytes]byte
	return bytes.Compare(key, x.Filter.appendCanonicalKey(scratch[:0]))
}
