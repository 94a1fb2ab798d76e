package pertopic

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
)

// Synced topics are in no evictionGroup, and are charged to Store.syncedBudget. That budget is
// enforced before a merge, by refusing publications and pushes. What is loaded from a disk or
// backup is always stored.

// syncedRecordOverheadBytes approximates what an event adds to Topic.memoryBytes besides its frame.
const syncedRecordOverheadBytes = 2 * recordOverheadBytes

// SetSyncedBudget sets the memory budget of the histories with the option disks. It must be called
// before any event is stored.
func (h *Histories) SetSyncedBudget(b *route.RealmBudget) { h.store.syncedBudget = b }

func (t *Topic) isSynced() bool { return t.disks > 0 }

// hasCapacityFor reports whether the budget of the synced topics admits a section. A section that
// adds neither a topic nor an event always fits, so that a full node can still be cleared. Expired
// events do not count, because the next Tick deletes them.
func (h *Histories) hasCapacityFor(s topicSection) bool {
	t := h.store.Get(s.Key)
	growth := 0
	wallMillis := h.host.WallMillis()
	limits, _ := h.policy.TopicHistories(s.Realm).Limits(s.Topic)

	for _, r := range s.records {
		if t != nil {
			if _, found := t.findRecord(r); found {
				continue
			}
		}
		if !IsExpired(r, limits, wallMillis) {
			growth += syncedRecordOverheadBytes + len(r.Frame)
		}
	}

	// A section without events is a clear or an offer, which needs a topic too. One with only
	// expired events does not.
	if t == nil && (growth > 0 || len(s.records) == 0) {
		growth += emptySyncedTopicBytes(s.Key)
	}
	return h.hasCapacityToGrow(s.Realm, growth)
}

func (h *Histories) hasCapacityToGrow(realm string, bytes int) bool {
	if bytes <= 0 {
		return true
	}
	owner := reserve.Owner{Realm: realm, RealmFromTemplate: h.policy.Templated(realm)}
	return h.store.syncedBudget.FitsAccepted(owner, bytes)
}

func emptySyncedTopicBytes(k Key) int {
	return topicOverheadBytes + dropSummaryOverheadBytes + len(k.Topic)
}

// syncedEventBytes returns the capacity that hasCapacityFor requires for all events of the log.
func (l *eventLog) syncedEventBytes() int {
	return l.payloadBytes + len(l.records)*syncedRecordOverheadBytes
}

// EventsOverBudgetUnder returns the number of events in the topics that lose the option disks under
// a new policy, or 0 if they all fit in the budget of the other topics.
func (h *Histories) EventsOverBudgetUnder(p *route.Policy) (events int) {
	bytes := h.store.bytes
	realms := map[*realm]bool{}
	for _, t := range h.store.topicList {
		if !t.isSynced() {
			continue
		}
		entries := p.TopicHistories(t.realm.name)
		if entry, ok := entries.Entry(t.name); !ok || entry.Disks > 0 {
			continue
		}

		events += len(t.records)
		bytes += t.bytes
		if !realms[t.realm] {
			realms[t.realm] = true
			bytes += realmOverheadBytes + allocatedBytes(len(t.realm.name)) + len(entries)*evictionGroupOverheadBytes
		}
	}

	if bytes <= h.store.BudgetBytes {
		return 0
	}
	return events
}

// setDisks applies the option disks of t's configuration entry, and moves t to the budget that
// belongs to it.
func (s *Store) setDisks(t *Topic, entry route.TopicHistory) {
	if int(t.disks) != entry.Disks {
		t.replicaChoiceVersion = 0
	}
	if t.isSynced() == (entry.Disks > 0) {
		t.disks = uint8(entry.Disks)
		return
	}

	switch {
	case t.isSynced():
		s.syncedExpiry.remove(t)
		s.chargeSyncedTopic(t, 0)
		s.addToEvictionGroup(t, entry)
	case t.evictionGroup != nil:
		s.setTopicSize(t, 0)
		s.removeFromEvictionGroup(t)
	default:
		s.chargeClearedTopic(t, 0)
	}

	s.countTopic(t, -1)
	t.disks = uint8(entry.Disks)
	s.countTopic(t, 1)
	s.updateSizeAccounting(t)
}

func (s *Store) chargeSyncedTopic(t *Topic, bytes int) {
	s.syncedBudget.Charge(t.realm.name, bytes-t.bytes)
	t.bytes = bytes
}

// accountSyncedTopic is updateSizeAccounting for a synced topic.
func (s *Store) accountSyncedTopic(t *Topic) {
	s.syncedExpiry.update(t)
	if len(t.records) > 0 || t.dropSummary != nil {
		s.chargeSyncedTopic(t, t.memoryBytes())
		return
	}
	s.chargeSyncedTopic(t, 0)
	s.unlinkTopic(t)
}

// countTopic adds t to the topics of its realm if change is 1, and removes it if change is -1. The
// realm's own memory is charged to each budget in which it has topics.
func (s *Store) countTopic(t *Topic, change int) {
	r := t.realm
	count := &t.realm.evictableTopicCount
	if t.isSynced() {
		count = &r.syncedTopicCount
	}

	// The factor is 1 for the realm's first topic in this budget, -1 for its last one, and
	// otherwise 0.
	growth := (realmOverheadBytes + allocatedBytes(len(r.name))) * (min(*count+change, 1) - min(*count, 1))
	*count += change
	if t.isSynced() {
		s.syncedBudget.Charge(r.name, growth)
	} else {
		s.bytes += growth
	}
}
