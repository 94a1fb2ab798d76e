package worker

import (
	"slices"

	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/eventstore"
)

// maxAwaitedRetryEntries limits the subscriptions and streams in a worker's awaitedRetries.
const maxAwaitedRetryEntries = 1 << 20

// awaitedRetries lets a subscription that is not kept accept the retries that its result of kleeblatt.session.last has lacked.
// They belong to streams that were orphaned at that time (see eventstore.LossSerial), so the worker takes them for duplicates.
type awaitedRetries struct {
	bySlot     map[uint32]map[uint64]*coveredStreams // by subscription id
	entryCount int
}

// coveredStreams describes what a subscriber has of the streams that were orphaned when it got its past.
type coveredStreams struct {
	loss   eventstore.LossSerial
	latest []wire.PublicationKey // at most one for each stream, sorted
}

// add records a result. covered returns its latest publication of each stream, sorted. add returns false if the table is full.
func (a *awaitedRetries) add(store *eventstore.Store, slot uint32, id uint64, covered func() []wire.PublicationKey) bool {
	loss, hasHadOrphans := store.LatestLoss()
	if !hasHadOrphans {
		return true
	}
	c := &coveredStreams{loss: loss}
	for _, k := range covered() {
		if store.IsOrphanedSince(k.Stream, loss) {
			c.latest = append(c.latest, k)
		}
	}
	if a.entryCount+len(c.latest) >= maxAwaitedRetryEntries {
		return false
	}
	a.remove(slot, id)
	if a.bySlot == nil {
		a.bySlot = map[uint32]map[uint64]*coveredStreams{}
	}
	if a.bySlot[slot] == nil {
		a.bySlot[slot] = map[uint64]*coveredStreams{}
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

// has reports whether a subscriber lacks a publication that the worker takes for a duplicate.
func (a *awaitedRetries) has(store *eventstore.Store, slot uint32, id uint64, f *wire.Frame) bool {
	c := a.bySlot[slot][id]
	if c == nil || f.Flags&wire.FlagRecordedInHistory == 0 || !store.IsOrphanedSince(f.Once.Stream, c.loss) {
		return false
	}
	i, found := c.indexOf(f.Once.Stream)
	return !found || c.latest[i].N < originalKey(f).N
}

// recordDelivery records a publication for which has was true.
func (a *awaitedRetries) recordDelivery(slot uint32, id uint64, f *wire.Frame) {
	c := a.bySlot[slot][id]
	if i, found := c.indexOf(f.Once.Stream); found {
		c.latest[i] = originalKey(f)
	} else if a.entryCount < maxAwaitedRetryEntries {
		c.latest = slices.Insert(c.latest, i, originalKey(f))
		a.entryCount++
	}
}

func (c *coveredStreams) indexOf(stream uint64) (i int, found bool) {
	i, _ = slices.BinarySearchFunc(c.latest, wire.PublicationKey{Stream: stream}, wire.PublicationKey.Compare)
	return i, i < len(c.latest) && c.latest[i].Stream == stream
}

// originalKey returns the key under which a history stores a publication or its held copy.
func originalKey(f *wire.Frame) wire.PublicationKey {
	if wire.IsHeldCopy(f) {
		return wire.ReleaseOf(f).UpTo
	}
	return f.Key()
}
