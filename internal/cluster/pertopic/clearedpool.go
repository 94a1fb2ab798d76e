package pertopic

import "kleeblatt/internal/base/reserve"

// A cleared topic without events is never evicted, because an old disk could then bring its events
// back. Such topics therefore have a memory limit of their own. Each constant divides
// Store.BudgetBytes to give such a limit.
const (
	// clearedTopicBudgetDivisor sets the memory for cleared topics beyond which Clear fails.
	clearedTopicBudgetDivisor = 8
	// inheritedClearedTopicBudgetDivisor limits the cleared logs that a node accepts from its
	// peers, which can be more after a scale-down.
	inheritedClearedTopicBudgetDivisor = 2
)

// hasCapacityToClear reports whether the memory limit for cleared topics leaves space to clear this
// one.
func (s *Store) hasCapacityToClear(k Key, templated bool) bool {
	// Clearing a topic again only moves its timestamp.
	if t := s.Get(k); t != nil && t.bounds().clearedAt != 0 {
		return true
	}

	pool := s.clearedTopicPool
	pool.Rule = reserve.Rule{Limit: int64(s.BudgetBytes / clearedTopicBudgetDivisor)}
	return pool.Fits(reserve.Owner{Realm: k.Realm, RealmFromTemplate: templated},
		int64(topicOverheadBytes+dropSummaryOverheadBytes+len(k.Topic)))
}

// preservesEmptyTopic reports whether a topic that has a dropSummary but no events stays in the
// store.
func (s *Store) preservesEmptyTopic(t *Topic) bool {
	if t.bounds().clearedAt == 0 {
		return len(t.dropSummary.droppedSequences) > 0
	}

	// A topic outside the eviction groups is synced, or is charged to the pool already.
	if t.evictionGroup == nil || s.clearedTopicPool.Used() < int64(s.BudgetBytes/inheritedClearedTopicBudgetDivisor) {
		return true
	}

	s.evictedEventCount++
	return false
}

// chargeClearedTopic sets the size of a topic without events, and charges the difference to the
// memory for cleared topics.
func (s *Store) chargeClearedTopic(t *Topic, bytes int) {
	growth := bytes - t.bytes
	if growth != 0 {
		t.bytes = bytes
		s.bytes += growth
		s.clearedTopicPool.Charge(reserve.Owner{Realm: t.realm.name}, int64(growth))
	}
}
