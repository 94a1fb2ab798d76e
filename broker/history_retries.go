package broker

import (
	"math"
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
)

// maxAwaitedRetryEntries limits the subscriptions and sequences in a worker's awaitedRetries.
// Beyond it, a result of kleeblatt.session.last has the notice unreachable.
const maxAwaitedRetryEntries = 1 << 20

// awaitedRetries lets a subscription that is not kept accept the retries that its result of
// kleeblatt.session.last has lacked. They belong to sequences that were orphaned at that time (see
// eventstore.LossSerial), so the worker takes them for duplicates.
type awaitedRetries struct {
	bySlot     map[uint32]map[uint64]*coveredSequences // by subscription id
	entryCount int
}

// coveredSequences describes what a subscriber has of the sequences that were orphaned when it got
// its past.
type coveredSequences struct {
	loss   eventstore.LossSerial
	latest []wire.PublicationKey // at most one for each sequence, sorted
	// lacksDeliveries is set if the table was too full to record a delivery. The subscriber then
	// accepts only first retries.
	lacksDeliveries bool
}

// add records a result. covered returns its latest publication of each sequence, sorted. add
// returns false if the table is full.
func (a *awaitedRetries) add(
	store *eventstore.Store,
	slot uint32,
	id uint64,
	covered func() []wire.PublicationKey,
) bool {
	loss, hasHadOrphans := store.LatestLoss()
	if !hasHadOrphans {
		return true
	}

	c := &coveredSequences{loss: loss}
	for _, k := range covered() {
		if store.IsOrphanedSince(k.Sequence, loss) {
			c.latest = append(c.latest, k)
		}
	}
	if a.entryCount+len(c.latest) >= maxAwaitedRetryEntries {
		return false
	}

	a.remove(slot, id)
	if a.bySlot == nil {
		a.bySlot = map[uint32]map[uint64]*coveredSequences{}
	}
	if a.bySlot[slot] == nil {
		a.bySlot[slot] = map[uint64]*coveredSequences{}
	}
	a.bySlot[slot][id] = c
	a.entryCount += 1 + len(c.latest)
	return true
}

func (a *awaitedRetries) remove(slot uint32, id uint64) {
	if c := a.bySlot[slot][id]; c != nil {
		a.entryCount -= 1 + len(c.latest)
		delete(a.bySlot[slot], id)
	}
}

func (a *awaitedRetries) dropSession(slot uint32) {
	for id := range a.bySlot[slot] {
		a.remove(slot, id)
	}
	delete(a.bySlot, slot)
}

// awaitedAfter returns the number above which a subscriber lacks the publications of an orphaned
// sequence. For other sequences, it returns the maximum value.
func (a *awaitedRetries) awaitedAfter(store *eventstore.Store, slot uint32, id, sequence uint64) uint64 {
	c := a.bySlot[slot][id]
	if c == nil || !store.IsOrphanedSince(sequence, c.loss) {
		return math.MaxUint64
	}
	if i, found := c.indexOf(sequence); found {
		return c.latest[i].N
	}
	return 0
}

// has reports whether a subscriber lacks a publication that the worker may take for a duplicate.
func (a *awaitedRetries) has(
	store *eventstore.Store,
	slot uint32,
	id uint64,
	f *wire.Frame,
	arrival eventstore.Arrival,
) bool {
	if f.Flags&wire.FlagRecordedInHistory == 0 ||
		f.OriginalKey().N <= a.awaitedAfter(store, slot, id, f.Once.Sequence) {
		return false
	}
	return !arrival.IsSecondRetry || !a.bySlot[slot][id].lacksDeliveries
}

// recordDelivery records a publication for which has was true.
func (a *awaitedRetries) recordDelivery(slot uint32, id uint64, f *wire.Frame) {
	c := a.bySlot[slot][id]
	if i, found := c.indexOf(f.Once.Sequence); found {
		c.latest[i] = f.OriginalKey()
	} else if a.entryCount < maxAwaitedRetryEntries {
		c.latest = slices.Insert(c.latest, i, f.OriginalKey())
		a.entryCount++
	} else {
		c.lacksDeliveries = true
	}
}

func (c *coveredSequences) indexOf(sequence uint64) (i int, found bool) {
	i, _ = slices.BinarySearchFunc(c.latest, wire.PublicationKey{Sequence: sequence}, wire.PublicationKey.Compare)
	return i, i < len(c.latest) && c.latest[i].Sequence == sequence
}
