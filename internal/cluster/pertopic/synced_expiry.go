package pertopic

import (
	"cmp"
	"container/heap"
	"time"
)

// A full budget of synced topics refuses publications, so their expired events cannot wait for the
// periodic scan. They are deleted when they expire. A topic whose events have all expired remains
// for a while to recognize their retries, but only while the budget has space to spare.

// expiryQueue is a heap of synced topics, ordered by Topic.nextExpiryAt. Such topics are in no
// evictionGroup, so it can use their heapIndex.
type expiryQueue struct{ evictionHeap[*Topic] }

func (q *expiryQueue) Less(i, j int) bool {
	return q.evictionHeap[i].nextExpiryAt() < q.evictionHeap[j].nextExpiryAt()
}

// first returns the topic that expires first, or nil.
func (q *expiryQueue) first() *Topic {
	if q.Len() == 0 {
		return nil
	}
	return q.evictionHeap[0]
}

func (q *expiryQueue) contains(t *Topic) bool {
	return t.heapIndex < q.Len() && q.evictionHeap[t.heapIndex] == t
}

// nextExpiryAt returns the wall-clock time from which the first event of t is expired, or else its
// record of a dropped publication. It is 0 if t has neither.
func (t *Topic) nextExpiryAt() int64 {
	switch m := t.dropSummary; {
	case len(t.records) > 0:
		return publishedAt(t.records[0]) + t.limits.MaxAge.Milliseconds() + 1
	case m != nil && len(m.droppedSequences) > 0:
		return m.droppedSequences[0].expiresAt
	}
	return 0
}

// syncedExpiry orders the synced topics by expiry. A cleared topic without events is in neither
// queue.
type syncedExpiry struct{ withEvents, withoutEvents expiryQueue }

// update moves a synced topic to its place after a change.
func (e *syncedExpiry) update(t *Topic) {
	var q *expiryQueue
	switch {
	case len(t.records) > 0 && t.limits.MaxAge != 0:
		q = &e.withEvents
	case len(t.records) == 0 && t.dropSummary != nil && t.dropSummary.clearedAt == 0:
		q = &e.withoutEvents
	}

	if q != nil && q.contains(t) {
		heap.Fix(q, t.heapIndex)
		return
	}

	e.remove(t)
	if q != nil {
		heap.Push(q, t)
	}
}

func (e *syncedExpiry) remove(t *Topic) {
	for _, q := range [...]*expiryQueue{&e.withEvents, &e.withoutEvents} {
		if q.contains(t) {
			heap.Remove(q, t.heapIndex)
		}
	}
}

// emptyTopicToEvict returns a synced topic without events if the budget is close to its reserve,
// and otherwise nil.
func (s *Store) emptyTopicToEvict() *Topic {
	t := s.syncedExpiry.withoutEvents.first()
	b := s.syncedBudget
	if t != nil && b.Limit() > 0 && b.Used() > b.Limit()/3*2 {
		return t
	}
	return nil
}

// expireSyncedTopics frees the memory of expired events in up to maxTopicsPerScan topics.
func (h *Histories) expireSyncedTopics(now int64) {
	for range cmp.Or(h.StepLimit, maxTopicsPerScan) {
		if at := h.syncedExpiryWakeAt(now); at == 0 || at > now {
			return
		}

		h.store.clockLead = h.clock.leadMicros()
		if t := h.store.emptyTopicToEvict(); t != nil {
			h.store.evictFrom(h.host.WallMillis(), t)
			continue
		}

		t := h.store.syncedExpiry.withEvents.first()
		if entry, ok := h.policy.TopicHistories(t.realm.name).Entry(t.name); ok {
			h.store.Configure(t, entry) // a reload may have just raised max_age
		}
		h.store.TrimToLimits(h.host.WallMillis(), t)
	}
}

// syncedExpiryWakeAt returns when expireSyncedTopics is due, or 0.
func (h *Histories) syncedExpiryWakeAt(now int64) int64 {
	if h.store.emptyTopicToEvict() != nil {
		return now
	}

	t := h.store.syncedExpiry.withEvents.first()
	if t == nil {
		return 0
	}

	waitMillis := min(max(t.nextExpiryAt()-h.host.WallMillis(), 0), time.Hour.Milliseconds())
	// This node's clock may be ahead, which only the clocks of its peers can show.
	if waitMillis == 0 && !h.host.KnowsPeerClocks() {
		return 0
	}
	return now + waitMillis*int64(time.Millisecond)
}
